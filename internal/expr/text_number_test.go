package expr_test

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/expr"
)

const csvRecord = `{"amount":"10.50","qty":"4","debt":"-2.5","padded":" 7 ","empty":"","n":3,"name":"Ines","day":"2024-03-01"}`

// All fields of CSV are texts.
func TestArithmeticTakesNumbersFromTexts(t *testing.T) {
	t.Parallel()
	for expression, want := range map[string]string{
		"amount * 2": "21", "amount * qty": "42", "amount - qty": "6.5", "amount / qty": "2.625", "qty % 3": "1", "-amount": "-10.5",
		"amount + 1": "11.5", "n + qty": "7", "qty + qty * 2": "12", "padded * 2": "14", "meta.count * 2": "12",
		"abs(debt)": "2.5", "floor(amount)": "10", "ceil(amount)": "11", "round(amount)": "11",
		"amount > 9": "true", "qty <= n": "false", "amount * 2 > qty": "true", `amount > 100 ? "big" : "small"`: `"small"`,
		`day >= "2024-02-29"`: "true", `name < "Anna"`: "false", `upper(name) > "A"`: "true",

		"amount + qty": `"10.504"`, "qty == 4": "false", "n + 1 == qty": "false",
		"name * 2": "needs a number", "empty * 2": "needs a number", "name + 1": "needs two numbers or two texts",
		"amount > qty": "convert it with number()", "empty < qty": "convert it with number()",
	} {
		for _, prefix := range []string{"", "v = 0; "} { // a variable needs a program
			x, err := expr.CompileExpression(prefix + expression)
			if err != nil {
				t.Fatal(err)
			}

			got, err := x.Append(nil, []byte(csvRecord), one(csvRecord, "count", "6"), 0)
			if err == nil && string(got) != want || err != nil && (!strings.Contains(want, " ") || !strings.Contains(err.Error(), want)) {
				t.Errorf("%s%s: got %s, %v, want %s", prefix, expression, got, err, want)
			}
		}
	}
}

func TestFilterCalculatesWithTextsWithoutAllocating(t *testing.T) {
	filter, err := expr.CompileFilter(`amount * qty - 1 > 40 and day >= "2024-02-29"`)
	if err != nil {
		t.Fatal(err)
	}

	batch := one(csvRecord)
	allocations := testing.AllocsPerRun(100, func() {
		if keep, err := filter.Match(batch, 0); !keep || err != nil {
			t.Fatal(keep, err)
		}
	})
	if allocations > 0 {
		t.Errorf("%v allocations", allocations)
	}
}

func TestAFilterSaysIfItComparesTextWithANumber(t *testing.T) {
	t.Parallel()
	const record = `{"code":"10","debt":"-1","n":10,"name":"Ines","codes":["10"],"items":[{"qty":"10"}]}`
	for expression, want := range map[string]string{
		"code not in [10]": "true, warned", "code in [10, 20]": "false, warned", "debt != -1": "true, warned", "-1 == debt": "false, warned",
		"code == n": "false, warned", `n == "10"`: "false, warned", `n in ["10"]`: "false, warned", "code == n + 0": "false, warned",
		"code in [n]": "false, warned", "10 in codes": "false, warned", "contains(codes, 10)": "false, warned", "meta.count in [6]": "false, warned",
		`(code ?? "") != 10`: "true, warned", "some(items, #.qty == 10)": "false, warned", "code in [1..20] or none > 1": "false, warned",
		"code not in [1..20]": "error, warned",

		"code != 10": "false", "debt < -0.5": "true", "number(code) not in [10]": "false", "code > 0 and code in [10]": "true",
		`code in ["10", 10]`: "true", `code in ["20"]`: "false", "name != -1": "true", `n == "many"`: "false", "n in [1]": "false", "none in [1]": "false",
	} {
		filter, err := expr.CompileFilter(expression)
		if err != nil {
			t.Fatal(err)
		}

		var log strings.Builder
		filter.WarnTo(slog.New(slog.NewTextHandler(&log, nil)))
		_, _ = filter.Match(one(record, "count", "6"), 0)
		matches, err := filter.Match(one(record, "count", "6"), 0)

		got := strconv.FormatBool(matches)
		if err != nil {
			got = "error"
		}

		if got += strings.Repeat(", warned", strings.Count(log.String(), "number()")); got != want {
			t.Errorf("%s: got %s, want %s: %s", expression, got, want, &log)
		}
	}
}
