package edit_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

func TestACopyInAScriptKeepsTheTypeOfItsColumn(t *testing.T) {
	t.Parallel()
	table := &message.Table{System: message.SystemPostgres, Columns: []message.Column{{Name: "b", Type: message.TypeBytes}, {Name: "j", Type: message.TypeJSON}}}
	for line, want := range map[string]string{
		`return {"b2": r["b"], "j2": r["j"], "made": str(12)}`:  "[b2 bytes j2 json]",
		`r["b"], r["j"] = r["j"], r["b"];return msg`:            "[b json j bytes]",
		`return msg.copy(payload={"x": r["j"]})`:                "[x json]",
		`return msg.copy(payload={"b": r["j"]}).payload | {}`:   "[b json]",
		`msg.text = '{"b":"1"}';return {"x": msg.payload["b"]}`: "[]",
	} {
		b := batchOf(`{"b":"\\\\x00ff","j":"12"}`)
		b.Describe(table, message.OpInsert)
		open(t, scriptStep("r = msg.payload", line)).run(b)
		equal(t, line, fmt.Sprint(lists.Map(b.Row(0).Table.Columns, func(c message.Column) string { return c.Name + " " + c.Type.String() })), want)
	}
}

func TestAScriptGetsDecimalColumnsAsNumbers(t *testing.T) {
	t.Parallel()
	b := batchOf(`{"a":"100","b":"19.50","nan":"NaN","code":"7"}`)
	b.Describe(&message.Table{Columns: []message.Column{
		{Name: "a", Type: message.TypeDecimal}, {Name: "b", Type: message.TypeDecimal}, {Name: "nan", Type: message.TypeDecimal}, {Name: "code", Type: message.TypeText},
	}}, message.OpInsert)

	step := scriptStep("r = msg.payload", `r["x"] = [r["a"] + r["b"], r["a"] > r["b"], r["b"], number(r["b"]), type(r["nan"]), r["code"] + "1"]`, "return msg")
	equal(t, "payload", open(t, step).result(b), `{"a":"100","b":"19.50","nan":"NaN","code":"7","x":[119.50,true,"19.50",19.50,"string","71"]}`)
	equal(t, "columns", len(b.Row(0).Table.Columns), 4)
}

func TestAScriptKnowsTheTypesInsideAColumn(t *testing.T) {
	t.Parallel()
	price := message.Column{Name: "p", Type: message.TypeDecimal, Size: 8}
	item := message.Column{Type: message.TypeJSON, Nested: &message.Nested{Fields: []message.Column{price, {Name: "b", Type: message.TypeBytes}}}}
	table := &message.Table{Columns: []message.Column{
		price, {Name: "grid", Type: message.TypeArray, Element: &price},
		{Name: "l", Type: message.TypeJSON, Nested: &message.Nested{Kind: message.NestedList, Element: &item}},
	}}

	for line, want := range map[string]string{
		`return r["l"][:1]`: `{"p":"9.50","b":"AP8="} [p decimal b bytes]`,
		`return {"sum": r["l"][0]["p"] + r["l"][1]["p"], "most": max(r["grid"][0])}`: `{"sum":20.00,"most":"10"} [most decimal]`,
		`return {"first": r["l"][0]}`:                    `{"first":{"p":"9.50","b":"AP8="}} [first json]`,
		`r["l"][0]["n"] = 1;return {"first": r["l"][0]}`: `{"first":{"p":"9.50","b":"AP8=","n":1}} []`,
		`return {"p": r["p"] * 0.9}`:                     `{"p":9.000} [p decimal]`,
	} {
		b := batchOf(`{"p":"10.00","grid":[["9","10"]],"l":[{"p":"9.50","b":"AP8="},{"p":"10.50","b":""}]}`)
		b.Describe(table, message.OpInsert)
		payload := open(t, scriptStep("r = msg.payload", line)).result(b)
		equal(t, line, fmt.Sprint(payload, " ", lists.Map(b.Row(0).Table.Columns, func(c message.Column) string { return c.Name + " " + c.Type.String() })), want)
	}
}

func TestAScriptReadsAPointThatCannotSeparateThousands(t *testing.T) {
	t.Parallel()
	b := batchOf(`{"a":"3.50"}`)
	b.Describe(&message.Table{Rest: &message.Column{Spelling: message.SpellingCell, Notation: &message.Notation{DecimalComma: true}}}, message.OpInsert)
	equal(t, "payload", open(t, scriptStep(`return {"a": number(msg.payload["a"])}`)).result(b), `{"a":3.50}`)
}

func TestAScriptDoesNotMisreadPointsInAFileWithDecimalCommas(t *testing.T) {
	t.Parallel()
	table := &message.Table{Rest: &message.Column{Spelling: message.SpellingCell, Notation: &message.Notation{DecimalComma: true}}}
	for line, want := range map[string]string{
		`return msg`:                                     `{"a":"1.250","b":"1,125"}`,
		`r["c"] = r["b"];return msg`:                     `{"a":"1.250","b":"1,125","c":"1,125"}`,
		`return {"x": r["a"]}`:                           `{"x":"1.250"}`,
		`return {"x": number(r["b"].replace(",", "."))}`: `{"x":1.125}`,
		`return {"x": r["b"].replace(",", ".")}`:         "would separate thousands",
		`return {"x": "%.3f" % 1.25}`:                    "would separate thousands",
		`return {"x": number(r["a"].replace(",", "."))}`: "from a file with decimal commas",
		`return {"x": round(r["a"], 2)}`:                 "if its point separates thousands",
		`return {"x": json(r["a"])}`:                     "if its point separates thousands",
		`return {"x": number(r["b"])}`:                   "from a file with decimal commas",
	} {
		b := batchOf(`{"a":"1.250","b":"1,125"}`)
		b.Describe(table, message.OpInsert)
		if got := open(t, scriptStep("r = msg.payload", line)).result(b); !strings.Contains(got, want) {
			t.Errorf("%s gave %s", line, got)
		}
	}
}
