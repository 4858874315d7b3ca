package expr

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mqbridge/mqb/message"
)

func evaluateText(t *testing.T, expression, payload string) (string, error) {
	t.Helper()
	compiled, err := CompileExpression(expression)
	if err != nil {
		t.Fatalf("%s: %v", expression, err)
	}

	batch := message.NewBatch()
	batch.Append([]byte(payload), 0, 1)
	result, err := compiled.Append(nil, batch.Payload(0), batch, 0)

	return string(result), err
}

func TestEachFunctionHasAnExampleThatGivesItsResult(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // the day doesn't change
		documented := 0
		for _, section := range sections {
			for _, d := range section.definitions {
				documented++
				if call := regexp.MustCompile(`(^|[^.\w])` + regexp.QuoteMeta(d.callName()+"(")); !call.MatchString(d.example) || d.returns == "" {
					t.Errorf("%s needs a description, and an example that calls it", d.callName())
				} else if got, err := evaluateText(t, d.example, examplePayload); err != nil || got != d.result {
					t.Errorf("%s: got %s, %v, want %s", d.example, got, err, d.result)
				}
			}
		}

		if callable := len(functions) + len(predicates) + len(dateMethods); callable != documented {
			t.Errorf("%d names can be called, but %d are documented", callable, documented)
		}
	})
}

var (
	unreadableDates = []string{`{"at": "31.12.1990"}`, `{"at": "2023-02-29"}`, `{"at": 1e20}`, `{"at": true}`}
	absentDates     = []string{`{"at": ""}`, `{"at": null}`, `{}`}
)

func TestAnyUseOfAnUnreadableDateIsAnError(t *testing.T) {
	t.Parallel()
	uses := []string{
		`d(at)`, `{a: [d(at, "Asia/Tokyo")]}`, `a.b = d(at)`, `map([at], {a: d(#)})`, `merge([$root, {at: d(at)}])`, `d(at) ?? "none"`, `true and d(at)`,
		`string(d(at))`, "`on ${d(at)}`", `concat(d(at))`, `"on " + d(at)`, `upper(d(at))`, `d(at)[0:3]`, `bool(d(at))`, `year(d(at))`, `{[d(at)]: 1}`,
		`d(at) < d()`, `d() > at`, `d(at) == d(at)`, `d(at) != "2024-01-01"`, `d(at) in [d("2024")..d()]`, `d() in [d(at)..d()]`, `d() in [d(at)]`,
		`max([d(at), d()])`, `min([d(at), d()]).year()`, `contains([d(at)], d())`, `d().diff(at)`, `d().isAfter(at)`, `d().isSame(d(at), "day")`,
		`d(at).add("1d").format()`, `d(at).isToday()`,
	}
	for _, d := range dateDefinitions {
		if strings.HasPrefix(d.example, "d(at)") {
			uses = append(uses, d.example)
		}
	}

	for _, expression := range uses {
		if _, err := evaluateText(t, expression, examplePayload); err != nil {
			t.Errorf("%s of a date: %v", expression, err)
		}

		for _, payload := range unreadableDates {
			if got, err := evaluateText(t, expression, payload); err == nil || !strings.Contains(err.Error(), "needs a date") || !regexp.MustCompile(`\bat\b`).MatchString(err.Error()) {
				t.Errorf("%s of %s: got %s, %v", expression, payload, got, err)
			}
		}
	}
}

func TestAnUnreadableDateCanBeTested(t *testing.T) {
	t.Parallel()
	for expression, want := range map[string]string{
		`d(at).isValid() ? d(at) : null`:               "null",
		`d(at).isValid() and d(at).year() > 2000`:      "false",
		`d(d(at)).tz("UTC").add("1d").isValid()`:       "false",
		`born = d(at); born.isValid() ? born : "no"`:   `"no"`,
		`filter(map([at, "2024"], d(#)), #.isValid())`: `["2024-01-01T00:00:00Z"]`,
	} {
		for _, payload := range slices.Concat(unreadableDates, absentDates) {
			if got, err := evaluateText(t, expression, payload); err != nil || got != want {
				t.Errorf("%s of %s: got %s, %v", expression, payload, got, err)
			}
		}
	}
}

func TestAnAbsentDateIsNotABadRecord(t *testing.T) {
	t.Parallel()
	for expression, want := range map[string]string{
		// The first release gave the same results.
		`d(at).year() ?? 0`: "0", `d(at, "Japan").set("day", 1).add("1d").isToday()`: "null", `d(at).diff("2024")`: "null", `d().diff(at)`: "null",
		`d(at).isBefore("2024")`: "false", `d().isAfter(at)`: "false", `d("2024") > d(at)`: "true", `d(at) == "0001-01-01"`: "false",
		`max([d(at), d("2024")]).year()`: "2024", `d(at) in [d("2024")..d()]`: "false",
		// It gave the text "Invalid date".
		`{a: [d(at)]}`: `{"a":[null]}`, `d(at).tz("UTC").format("%Y")`: "null", `at != null ? d(at) : null`: "null", `upper(d(at) ?? "none")`: `"NONE"`,
	} {
		for _, payload := range absentDates {
			if got, err := evaluateText(t, expression, payload); err != nil || got != want {
				t.Errorf("%s of %s: got %s, %v", expression, payload, got, err)
			}
		}
	}

	for _, expression := range []string{`string(d(at))`, "`on ${d(at)}`", `"on " + d(at)`, `upper(d(at))`, `d(at)[0:3]`, `year(d(at))`, `{[d(at)]: 1}`} {
		if got, err := evaluateText(t, expression, `{}`); err == nil {
			t.Errorf("%s: got %s", expression, got)
		}
	}
}

func TestAFieldMayNameTheZoneOfTheCurrentTime(t *testing.T) {
	t.Parallel()
	if got, err := evaluateText(t, `d(zone).format("%z")`, `{"zone": "Asia/Tokyo"}`); got != `"+0900"` {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestAFilterRefusesOnlyUnreadableDates(t *testing.T) {
	t.Parallel()
	filter, err := CompileFilter(`deleted == null and not d(expires).isBefore("2000-01-01")`)
	if err != nil {
		t.Fatal(err)
	}

	for payload, want := range map[string]struct{ keeps, isBad bool }{
		`{}`: {keeps: true}, `{"expires": ""}`: {keeps: true}, `{"expires": "1999"}`: {}, `{"expires": "31.12.2020"}`: {isBad: true},
	} {
		batch := message.NewBatch()
		batch.Append([]byte(payload), 0, 1)
		if keeps, err := filter.Match(batch, 0); keeps != want.keeps || (err != nil) != want.isBad {
			t.Errorf("%s: got %v, %v", payload, keeps, err)
		}
	}
}
