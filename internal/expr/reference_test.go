package expr

import (
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/message"
)

func exampleBatch() *message.Batch {
	_, payload, _ := strings.Cut(syntaxPage, "```json\n")
	payload, _, _ = strings.Cut(payload, "\n")

	batch := message.NewBatch()
	batch.Append([]byte(payload), 0, 1)
	batch.SetKey([]byte("k7"))
	batch.AddText("kind", "order")

	return batch
}

func TestEachExampleOfTheSyntaxGivesItsResult(t *testing.T) {
	t.Parallel()
	batch := exampleBatch()
	rows := regexp.MustCompile("(?m)^\\| .* \\| `(?:` )?(.*?)(?: `)?` \\| (?:`(.*)`|a bad record) \\|$").FindAllStringSubmatch(syntaxPage, -1)
	if want := strings.Count(syntaxPage, "\n| ") - strings.Count(syntaxPage, "\n|---"); len(rows) != want || want == 0 {
		t.Fatalf("%d of %d rows have an example", len(rows), want)
	}

	for _, row := range rows {
		compiled, err := CompileExpression(row[1])
		if err != nil {
			t.Fatalf("%s: %v", row[1], err)
		}

		if got, err := compiled.Append(nil, batch.Payload(0), batch, 0); (err != nil) != (row[2] == "") || err == nil && string(got) != row[2] {
			t.Errorf("%s: got %s, %v, want %s", row[1], got, err, row[2])
		}
	}
}

func TestTheConditionsOfTheSyntaxPageMatchAsItSays(t *testing.T) {
	t.Parallel()
	for condition, want := range map[string]bool{
		`fee > 1`: true, `fee == 1.5`: true, `fee in [1.5]`: false, `number(fee) in [1.5]`: true, `discount + qty > 0`: false, `items > 1`: false,
	} {
		filter, err := CompileFilter(condition)
		if err != nil {
			t.Fatal(err)
		}

		if got, err := filter.Match(exampleBatch(), 0); got != want || err != nil {
			t.Errorf("%s: got %v, %v", condition, got, err)
		}
	}
}
