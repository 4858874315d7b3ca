package catalog

import (
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/testkit"
)

var parseNow = time.Date(2026, 3, 10, 12, 0, 0, 500, time.FixedZone("", 3600))

func TestParseTime(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"2026-03-01T14:30:00+01:00":  "2026-03-01T13:30:00Z",
		"2026-03-01t14:30:00.25z":    "2026-03-01T14:30:00.25Z",
		"2026-03-01 14:30":           "2026-03-01T14:30:00Z",
		"2026-03-01T14:30-02:00":     "2026-03-01T16:30:00Z",
		"2026-03-01":                 "2026-03-01T00:00:00Z",
		"now":                        "2026-03-10T11:00:00Z",
		"90m":                        "2026-03-10T09:30:00Z",
		"-1.5h":                      "2026-03-10T09:30:00Z",
		"2d12h ago":                  "2026-03-07T23:00:00Z",
		"":                           "",
		"0":                          "", // an offset
		"20260301":                   "",
		"earliest":                   "",
		"2026-02-30":                 "",
		"0001-01-01":                 "",
		"+2h":                        "",
		"5ms":                        "",
		"99999d99999999999999999h":   "",
		"9999-12-31T23:59:59-01:00":  "",
		"2026-03-01T14:30:00 Berlin": "",
	} {
		got := ""
		if parsed, err := ParseTime(text, parseNow); err == nil {
			got = FormatTime(parsed)
		}

		if got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func FuzzParseTime(f *testing.F) {
	for _, seed := range []string{"2026-03-01T14:30:00.5+01:00", "2026-03-01", "1d2h3m4s ago"} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, text string) {
		parsed, err := ParseTime(text, parseNow)
		if err != nil {
			return
		}

		if again, err := ParseTime(FormatTime(parsed), time.Time{}); err != nil || !again.Equal(parsed) || parsed.IsZero() {
			t.Errorf("%q is %v, and then %v, %v", text, parsed, again, err)
		}
	})
}

func TestParseTimeReadsEachSpelling(t *testing.T) {
	t.Parallel()
	for text, want := range testkit.TimeSpellings {
		if got, err := ParseTime(text, parseNow); err != nil || FormatTime(got) != want {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}
}
