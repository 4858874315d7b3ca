package edit_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/message"
)

func TestParseTurnsTextIntoFields(t *testing.T) {
	t.Parallel()
	const levels = `parse: {pattern: '^(?<level>[A-Z]+)(?: \[(?<thread>\w*)\])? (?<message>.*)'}`
	check(t, nil, []example{
		{levels, "\ufeffWARN [] a \"b\"\r\n", `{"level":"WARN","thread":"","message":"a \"b\""}`},
		{levels, "ERROR 007\n\tat main", `{"level":"ERROR","thread":null,"message":"007\n\tat main"}`},
		{levels, "s3cret", "bad: parse: the payload doesn't match the pattern"},
		{levels, "INFO s3cret\xff", "bad: is not UTF-8"},
		{`parse: {pattern: 'a(?<n>\d)|b(?<n>\d)'}`, "x b2", `{"n":"2"}`},
		{`parse: value`, "21.50\n", `{"value":21.50}`},
		{`parse: value`, "12345678901234567890123", `{"value":12345678901234567890123}`},
		{`parse: value`, " ON ", `{"value":"ON"}`},
		{`parse: value`, "007", `{"value":"007"}`},
		{`parse: value`, "", `{"value":null}`},
		{`parse: {format: value, into: a.b}`, "{\"c\":\n 1}", `{"a":{"b":{"c":1}}}`},
		{`parse: {format: logfmt, into: log}`, "a=1", `{"log":{"a":"1"}}`},
	})
}

func TestParseAddsToARecord(t *testing.T) {
	t.Parallel()
	const pair = `parse: {from: m, pattern: '(?<a>\d)-(?<b>\d)'}`
	check(t, nil, []example{
		{pair, `{"a": 0, "m": "1\u002d2"}`, `{"m":"1\u002d2","a":"1","b":"2"}`},
		{pair, `{"m":null}`, `{"m":null,"a":null,"b":null}`},
		{pair, `{"m":"s3cret"}`, "bad: field m doesn't match the pattern"},
		{pair, `{"n":1}`, "bad: field m is missing"},
		{pair, `[1]`, "bad: not an object"},
		{`parse: {field: u.m, format: logfmt}`, `{"u":{"m":"x.y=1"}}`, `{"u":{"m":"x.y=1"},"x.y":"1"}`},
		{`parse: {from: m, format: logfmt}`, `{"m":null}`, `{"m":null}`},
		{`parse: {from: m, format: value, into: m}`, `{"m":"1.50"}`, `{"m":1.50}`},
	})

	b := batchOf("21.5")
	b.PutMeta(0, "topic", []byte("sensors/kitchen/temp"))
	got := open(t, `parse: value; parse: {from: "${metadata:topic}", pattern: '/(?<room>.+)/(?<sensor>.+)'}`).result(b)
	equal(t, "a topic", got, `{"value":21.5,"room":"kitchen","sensor":"temp"}`)
}

func TestParseGivesColumnsTheirTypes(t *testing.T) {
	t.Parallel()
	b := batchOf(`::1 - - [10/Oct/2026:13:55:36 +0200] "-" 400 -`)
	equal(t, "bad records", len(open(t, "parse: common").run(b)), 0)

	table := b.Row(0).Table
	for name, want := range map[string]message.Type{"time": message.TypeInstant, "status": message.TypeInt, "bytes": message.TypeInt, "path": message.TypeText} {
		equal(t, name, table.Columns[table.Index(name)].Type, want)
	}
}

func TestParseLeavesOutTheFieldsOfAnUnchangedColumn(t *testing.T) {
	t.Parallel()
	b := batchOf(`{"id":1}`)
	b.Describe(&message.Table{System: message.SystemPostgres, Key: []int{0}, Columns: []message.Column{{Name: "id"}, {Name: "m"}}}, message.OpUpdate)
	b.NoteUnchanged(1)

	equal(t, "the update", open(t, `parse: {from: m, pattern: '(?<a>.)'}`).result(b), `{"id":1}`)
}

func TestParseRefusesWrongSettings(t *testing.T) {
	t.Parallel()
	for step, want := range map[string]string{
		`parse: {}`:    "needs either format or pattern",
		`parse: nginx`: "combined, common, logfmt or value",
		`parse: {format: value, pattern: '(?<a>.)'}`: "needs either",
		`parse: {pattern: '%{IP:client}'}`:           "has no named group",
		`parse: {pattern: '(?<a>'}`:                  "missing closing )",
		`parse: {format: value, into: a.*}`:          "can't have *",
	} {
		if _, err := decode(step); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", step, err, want)
		}
	}
}

func TestStepsThatNeedFieldsLeadToParse(t *testing.T) {
	t.Parallel()
	const hint = "bad: add the step parse"
	check(t, nil, []example{{`drop: a`, "level=info", hint}, {`set: {a: 1}`, "21.5", hint}, {`set_key: a`, "ON", hint}, {`split: a`, "ON", hint}})
}
