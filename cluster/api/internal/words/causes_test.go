package words

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/cause"
)

func TestEachKindHasWholeSentences(t *testing.T) {
	for kind := range wordsByKind {
		for _, why := range []cause.Cause{{Kind: kind}, {Kind: kind, Side: cause.Output, Leg: "archive", Object: "table orders"}} {
			sentence, next := DescribeCause("shop", why)
			for _, text := range []string{sentence, next} {
				if text != Capitalize(text) || !strings.HasSuffix(text, ".") || strings.Contains(text, "  ") || strings.Contains(text, "ROUTE") || strings.Count(text, "`")%2 != 0 {
					t.Errorf("%+v: %q", why, text)
				}
			}
		}
	}
}

func TestTheHintOfAConnectorBecomesTheNextStep(t *testing.T) {
	for hint, want := range map[string]string{
		"to continue, run mqbctl checkpoint reset shop; the output lacks rows": "To continue, run `mqbctl checkpoint reset shop`; the output lacks rows.",
		"run mqbctl sync recopy SOURCE TARGET --all":                           "Run `mqbctl sync recopy SOURCE TARGET --all`.",
		"mqbctl sync finish creates those of the source":                       "`mqbctl sync finish` creates those of the source.",
		"then run mqbctl checkpoint reset ROUTE: it is needed":                 "Then run `mqbctl checkpoint reset shop`: it is needed.",
		"max_record_bytes is too low":                                          "max_record_bytes is too low.",
	} {
		if _, next := DescribeCause("shop", cause.Cause{Kind: cause.Gap, Hint: hint}); next != want {
			t.Errorf("got %q, want %q", next, want)
		}
	}
}
