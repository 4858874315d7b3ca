package expr_test

import (
	"encoding/json"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mqbridge/mqb/internal/expr"
)

// recorded calls test with each line of a file that testdata/record.py wrote: an
// expression and what mq-bridge 1.2.0 makes of testdata/record.json with it.
func recorded(t *testing.T, name string, test func(payload, expression, want string)) {
	t.Helper()
	payload, err := os.ReadFile("testdata/record.json")
	if err != nil {
		t.Fatal(err)
	}

	lines, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}

	for line := range strings.Lines(string(lines)) {
		expression, want, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		test(string(payload), expression, want)
	}
}

// otherwise lists the expressions whose result differs from mq-bridge's, with the reason.
var otherwise = map[string]string{
	// mq-bridge gets these results wrong.
	`startOf(d, "quarter")`:                             "an error there",
	`endOf(d, "year")`:                                  "two days early there in a leap year",
	`d("2024-02-29").sub(1, "year").format("%Y-%m-%d")`: "an invalid date there",
	"string(2^0.5)":                                     "its last two digits are wrong there",
	"string(-0)":                                        "0 has no sign",
	`meta.mq_bridge.original_format == "raw"`:           "names of metadata may hold dots here",

	"$.n": "$. begins a path here too",

	// mq-bridge refuses these.
	`date("2024-01-01T10:00")`: "all functions read the same times", `date("2024-01-01 10:00")`: "all functions read the same times",
	`s < "B"`: "texts have an order", "s < s": "texts have an order", "s >= s": "texts have an order", `s > "A"`: "texts have an order",
	"t > -1": "t holds a number", "t + 1 > 3": "t holds a number", "t > n": "t holds a number", "t % 2 == 0": "t holds a number",
}

// numericTexts finds the fields of record.json that are texts with a number.
var numericTexts = regexp.MustCompile(`\b(t|id)\b`)

// unreadableDates finds the values that the recorded expressions use as dates, although they are none.
var unreadableDates = regexp.MustCompile(`\((bad|"x")[,)]`)

// convertsText reports whether an expression has its result because a text counts as its number.
func convertsText(payload, expression string, result []byte) bool {
	converted := numericTexts.ReplaceAllString(expression, "number($1)")
	x, err := expr.CompileExpression("{r: " + converted + "}")
	if err != nil || converted == expression {
		return false
	}

	want, err := x.Append(nil, []byte(payload), one(payload), 0)
	return err == nil && string(want) == string(result)
}

// REFUSED is an expression that mq-bridge does not start with. Some of them work here.
func TestExpressionsGiveWhatMQBridgeGives(t *testing.T) {
	t.Parallel()
	test := func(payload, expression, want string) {
		if want == "REFUSED" || otherwise[expression] != "" {
			return
		}

		var got []byte
		x, err := expr.CompileExpression("{r: " + expression + "}")
		if err == nil {
			got, err = x.Append(nil, []byte(payload), one(payload, "mq_bridge.original_format", "raw"), 0)
		}

		// mq-bridge makes a text, null or false of a date that it can't read.
		if err != nil && strings.Contains(err.Error(), ".isValid())") && (strings.Contains(want, "Invalid date") || unreadableDates.MatchString(expression)) {
			return
		}

		if err != nil || want == "ERROR" {
			if want != "ERROR" || err == nil && !convertsText(payload, expression, got) {
				t.Errorf("%s: got %s, %v, want %s", expression, got, err, want)
			}

			return
		}

		var result struct{ R any }
		var expected any
		if err := json.Unmarshal(got, &result); err != nil {
			t.Errorf("%s: %s: %v", expression, got, err)
		}

		if err := json.Unmarshal([]byte(want), &expected); err != nil {
			t.Fatal(err)
		}

		if !reflect.DeepEqual(result.R, expected) {
			t.Errorf("%s: got %s, want %s", expression, got, want)
		}
	}

	recorded(t, "expressions.tsv", test)
	recorded(t, "combinations.tsv", test) // each function and operator with values of each kind
	recorded(t, "generated.tsv", test)    // testdata/generate.py 2 1500
}

func TestFiltersKeepWhatMQBridgeKeeps(t *testing.T) {
	t.Parallel()
	recorded(t, "filters.tsv", func(payload, expression, want string) {
		if want == "REFUSED" || otherwise[expression] != "" {
			return
		}

		keep := false
		f, err := expr.CompileFilter(expression)
		if err == nil {
			keep, err = f.Match(one(payload, "mq_bridge.original_format", "raw"), 0)
		}

		// An error here is also an error in mq-bridge, where the message goes nowhere.
		if keep != (want == "keep") {
			t.Errorf("%s: got %v, %v, want %s", expression, keep, err, want)
		}
	})
}

func TestDatesAreComparedWithToday(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // today is 1 January 2000
		x, err := expr.CompileExpression(`[d("1999-12-31").isYesterday(), d("2000-01-01").isToday(), d("2000-01-02").isTomorrow(), d("2001-01-01").isToday()]`)
		if err != nil {
			t.Fatal(err)
		}

		if got, err := x.Append(nil, []byte("{}"), one("{}"), 0); string(got) != "[true,true,true,false]" {
			t.Errorf("got %s, %v", got, err)
		}
	})
}
