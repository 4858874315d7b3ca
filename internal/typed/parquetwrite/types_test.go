package parquetwrite

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

type tables = []*message.Table

var (
	intArray = tableOf(message.Column{Type: message.TypeArray, Element: &message.Column{Type: message.TypeInt, Size: 32}})
	intMap   = tableOf(message.Column{Type: message.TypeJSON, Nested: &message.Nested{
		Kind: message.NestedMap, Key: &message.Column{Type: message.TypeInt, Size: 32}, Element: &message.Column{Type: message.TypeBool},
	}})
	linkedList = func() *message.Table {
		nested := &message.Nested{}
		nested.Fields = []message.Column{{Name: "next", Type: message.TypeJSON, Nested: nested}}

		return tableOf(message.Column{Type: message.TypeJSON, Nested: nested})
	}()
)

// typeExamples have values of the field a, whose records use the tables in turn. back is what a reader gets,
// if that is not the same text.
var typeExamples = []struct {
	tables            tables
	values, typ, back string
}{
	{tables{nil}, `1 -9223372036854775808 null`, "int64", ""},
	{tables{nil}, `1 9223372036854775808`, "decimal(19,0)", `"1" "9223372036854775808"`},
	{tables{nil}, `1 0.30000000000000004 1e-7`, "double", `1.0 0.30000000000000004 1e-7`},
	{tables{nil}, `9007199254740993 0.5`, "decimal(18,1)", `"9007199254740993.0" "0.5"`},
	{tables{nil}, `"1" "2024-01-31" ""`, "string", ""},
	{tables{nil}, `null`, "null", ""},
	{tables{nil}, `{}`, "json", ""},
	{tables{nil}, `{} {"b":[]} {"b":[[true],null]}`, "struct<b: list<list<boolean>>>", `{"b":null} {"b":[]} {"b":[[true],null]}`},
	{tables{nil}, `[1,"a",{"b":2}]`, "list<json>", ""},
	{tables{nil}, `{"b":1,"\u0062":null}`, "struct<b: int64>", `{"b":null}`},

	{tables{cells}, `"1" "" "9007199254740993"`, "int64", `1 null 9007199254740993`},
	{tables{cells}, `"1" "007"`, "string", ""},
	{tables{cells}, `"+4930123"`, "string", ""},
	{tables{cells}, `"12E3"`, "string", ""},
	{tables{cells}, `"1.50" "2.25"`, "decimal(18,2)", ""},
	{tables{cells}, `"1" "1.50"`, "decimal(18,2)", `"1.00" "1.50"`},
	{tables{cells}, `"1.10" "1.1"`, "string", ""},
	{tables{cells}, `"1.50" "-0.00"`, "string", ""},
	{tables{cells}, `"1.0" "2.25" "1e-7" "NaN"`, "double", `1.0 2.25 1e-7 "NaN"`},
	{tables{cells}, `"1.5" "2.25" "9007199254740993"`, "string", ""},
	{tables{cells}, `"true" "false"`, "boolean", `true false`},
	{tables{cells}, `"NO" ""`, "string", `"NO" null`},
	{tables{cells}, `"2024-02-29"`, "date", ""},
	{tables{cells}, `"2023-02-29"`, "string", ""},
	{tables{cells}, `"2024-01-31T12:00:00Z"`, "timestamptz(us)", ""},
	{tables{cells}, `"2024-01-31T12:00:00+02:00"`, "string", ""},
	{tables{cells}, `"2024-01-31T12:00:00.123456789"`, "timestamp(ns)", ""},
	{tables{cells}, `"9999-12-31T00:00:00" "2024-01-31T12:00:00.123456789"`, "string", ""},
	{tables{german}, `"1.234,50" "-0,25"`, "decimal(18,2)", `"1234.50" "-0.25"`},
	{tables{german}, `"01067"`, "string", ""},
	{tables{german}, `"03.04.2026"`, "date", `"2026-04-03"`},

	{tables{documents}, `{"$oid":"65b9f1"}`, "string", `"65b9f1"`},
	{tables{documents}, `{"b":[{"$date":"2024-01-31T12:00:00Z"}]}`, "struct<b: list<timestamptz(us)>>", `{"b":["2024-01-31T12:00:00Z"]}`},
	{tables{documents}, `{"$numberDecimal":"1.50"} {"$numberLong":"2"}`, "decimal(18,2)", `"1.50" "2.00"`},

	{tables{declared(message.TypeInt, 24, 0)}, `null`, "int32", ""},
	{tables{declared(message.TypeDecimal, 0, 0)}, `"1.5" "2.125"`, "decimal(18,3)", `"1.500" "2.125"`},
	{tables{declared(message.TypeDecimal, 0, 0)}, `"1.5" "NaN"`, "double", `1.5 "NaN"`},
	{tables{declared(message.TypeDecimal, 65, 2)}, `"1.50"`, "string", ""},
	{tables{declared(message.TypeDecimal, 2, -3)}, `"12000"`, "decimal(5,0)", ""},
	{tables{declared(message.TypeInstant, 0, 6)}, `"infinity" "-infinity"`, "timestamptz(us)", ""},
	{tables{tableOf(message.Column{Type: message.TypeBits, Size: 5, Spelling: message.SpellingHex})}, `"10"`, "uint8", `16`},
	{tables{tableOf(message.Column{Type: message.TypeBits, Size: 64, Spelling: message.SpellingNumber})}, `18446744073709551615`, "uint64", ""},
	{tables{declared(message.TypeBits, 4, 0)}, `"0010"`, "string", ""},
	{tables{declared(message.TypeJSON, 0, 0)}, `"1" 1 {"b":[]}`, "json", ""},
	{tables{intArray}, `[1] "{2,NULL}"`, "list<int32>", `[1] [2,null]`},
	{tables{intArray}, `[1] [[2],[3]]`, "list<json>", ""},
	{tables{intMap, nil}, `{"1":true} {"x":false}`, "map<string, boolean>", ""},
	{tables{linkedList}, `{"next":{"next":null}}`, "struct<next: json>", ""},

	{tables{declared(message.TypeInt, 32, 0), declared(message.TypeInt, 64, 0)}, `1 2`, "int64", ""},
	{tables{declared(message.TypeInt, 64, 0), declared(message.TypeFloat, 32, 0)}, `1 0.1`, "double", `1.0 0.1`},
	{tables{declared(message.TypeInt, 64, 0), declared(message.TypeFloat, 64, 0)}, `9007199254740993 0.1`, "string", `"9007199254740993" "0.1"`},
	{tables{declared(message.TypeBool, 0, 0), declared(message.TypeDate, 0, 0)}, `true "2024-01-31"`, "string", `"true" "2024-01-31"`},
	{tables{declared(message.TypeText, 0, 0), intArray}, `"x" [1]`, "json", ""},
	{tables{declared(message.TypeText, 0, 0), tableOf(message.Column{Type: message.TypeBytes, Spelling: message.SpellingInvalidText})}, `"x" "/w=="`, "bytes", `"eA==" "/w=="`},
	{tables{declared(message.TypeTimestamp, 0, 3), declared(message.TypeTimestamp, 0, 9)}, `"9999-12-31T00:00:00" null`, "string", ""},
	{tables{declared(message.TypeDate, 0, 0), {}}, `"2024-01-31" "2024-02-01"`, "date", ""},
	{tables{declared(message.TypeTime, 0, 3), {}}, `"12:00:00" "13:00:00"`, "time(ms)", ""},
}

func asRecords(values string) (records []string) {
	for value := range strings.FieldsSeq(values) {
		records = append(records, `{"a":`+value+`}`)
	}

	return records
}

func TestTypesHoldAllValues(t *testing.T) {
	t.Parallel()
	for _, example := range typeExamples {
		batch := message.NewBatch()
		for i, record := range asRecords(example.values) {
			add(batch, example.tables[i%len(example.tables)], record)
		}

		encoder := newTestEncoder(t, given(""), nil)
		written := encoder.writeAll(batch)
		got, _ := readBack(t, written.file)
		if want := asRecords(cmp.Or(example.back, example.values)); encoder.spy.types != "a: "+example.typ || !slices.Equal(got, want) {
			t.Errorf("%s: got %s %s %s, want %s %s", example.values, encoder.spy.types, got, written.refused, example.typ, want)
		}
	}
}

func TestBadRecordsLeaveNoTrace(t *testing.T) {
	t.Parallel()
	for _, example := range []struct{ typ, good, bad, want string }{
		{"", `{"a":{"b":1}}`, `{"new":1,"a":{"b":"x"}}`, `field "a.b" has the value "x", which doesn't fit int64 (give the field another type with the setting schema`},
		{"", `{"a":"x"}`, `{"a":5}`, `has the value 5, which doesn't fit string`},
		{"", `{"a":[1]}`, `{"a":{}}`, `doesn't fit list<int64>`},
		{"decimal(4,2)", `{"a":1}`, `{"new":1,"a":1.005}`, `on_inexact: round); the type is from the setting schema`},
		{"timestamp(ns)", `{"a":"2024-01-31"}`, `{"a":"infinity"}`, `doesn't fit timestamp(ns)`},
		{"json", `{"a":["\ud83d\ude00\\ud83d\ufffd"]}`, `{"a":["\u00e9\ud83d"]}`, `half of a surrogate pair`},
		{"list<int8>", `{"a":[1]}`, `{"a":1}`, `doesn't fit list<int8>`},
		{"map<int8, int8>", `{"a":{}}`, `{"a":{"1":1,"2":1,"01":1}}`, `repeats a key`},
		{"", `{"a":1}`, `[1]`, `not a JSON object`},
		{"", `{"a":1}`, `{"a":1,}`, `not JSON`},
		{"", `{"a":1}`, `{"a":1} 2`, `not JSON`},
		{"", `{"a":1}`, wideObject(5000), `limit of a schema`},
		{"", `{"a":1}`, `{"` + strings.Repeat("n", 1<<16) + `":1}`, `limit of a schema`},
		{"", `{"a":[` + wideObject(200) + `]}`, `{"a":[` + strings.Repeat("null,", 30000) + `{}]}`, `more than 4194304 values`},
	} {
		clean, dirty := newTestEncoder(t, given(example.typ), nil), newTestEncoder(t, given(example.typ), nil)
		want, got := clean.writeAll(batchOf(nil, example.good, example.good)), dirty.writeAll(batchOf(nil, example.good, example.bad, example.good))
		if len(got.refused) != 1 || !strings.Contains(got.refused[0], example.want) {
			t.Errorf("%.60s: got %q, want %s", example.bad, got.refused, example.want)
		}

		if !slices.Equal(got.file, want.file) || !slices.Equal(dirty.State(), clean.State()) {
			t.Errorf("%.60s has changed the file or the state", example.bad)
		}
	}
}

func TestFarYearNamesATypeThatHoldsIt(t *testing.T) {
	t.Parallel()
	const record = `{"a":"0001-01-01T00:00:00Z"}`
	batch := batchOf(declared(message.TypeInstant, 0, 9), record)
	refused := newTestEncoder(t, given(""), nil).writeAll(batch).refused
	got, _ := readBack(t, newTestEncoder(t, given("timestamptz(us)"), nil).writeAll(batch).file)
	if !strings.Contains(fmt.Sprint(refused), "timestamptz(us)") || !slices.Equal(got, []string{record}) {
		t.Errorf("got %q, then %s", refused, got)
	}
}

func TestPartsThatDifferWarnOnceForEachColumn(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	encoder := newTestEncoder(t, given(""), nil)
	encoder.Log, encoder.WritesParts = slog.New(slog.NewTextHandler(&log, nil)), true
	encoder.writeAll(batchOf(german, `{"price":"1,234","n":"1","unset":"","in":{"keys":{"k0":1}}}`))
	for range 2 {
		encoder.writeAll(batchOf(german, `{"price":"-","n":"1,5","unset":"x","in":{"keys":`+wideObject(300)+`}}`))
	}

	if got := log.String(); strings.Count(got, "WARN") != 4 || !strings.Contains(got, `{\"price\":\"string\"}`) || !strings.Contains(got, "struct<keys: json>") {
		t.Errorf("got %s", got)
	}
}

func TestSampleThatWouldNotFitGetsItsOwnPart(t *testing.T) {
	t.Parallel()
	invalidText := tableOf(message.Column{Type: message.TypeBytes, Spelling: message.SpellingInvalidText})
	for _, batch := range []*message.Batch{
		add(batchOf(invalidText, `{"a":"/w=="}`), intArray, `{"a":[1]}`),
		batchOf(nil, `{"a":[`+strings.Repeat("null,", 30000)+`{}]}`, `{"a":[`+wideObject(200)+`]}`),
	} {
		encoder := newTestEncoder(t, given(""), nil)
		first, second := encoder.writeAll(batch), encoder.writePart(batch, 1, 1)
		if first.end != 1 || len(first.file) == 0 || len(second.file) == 0 {
			t.Errorf("the first part ends at %d; refused: %q, %q", first.end, first.refused, second.refused)
		}
	}
}

func wideObject(count int) string {
	members := make([]string, count)
	for i := range members {
		members[i] = fmt.Sprintf(`"k%d":1`, i)
	}

	return "{" + strings.Join(members, ",") + "}"
}

func TestEndlessKeysAndLevelsBecomeJSON(t *testing.T) {
	t.Parallel()
	var manyKeys, manyObjects []string
	for i := range 300 {
		manyKeys = append(manyKeys, fmt.Sprintf(`{"a":{"user%d":1}}`, i))
		manyObjects = append(manyObjects, fmt.Sprintf(`{"a":{"user%d":%s}}`, i%30, wideObject(200)))
	}

	for _, records := range [][]string{manyKeys, manyObjects, {strings.Repeat(`{"a":[`, 100) + strings.Repeat("]}", 100)}} {
		encoder := newTestEncoder(t, given(""), nil)
		got, _ := readBack(t, encoder.writeAll(batchOf(nil, records...)).file)
		if !slices.Equal(got, records) || len(newTestEncoder(t, given(""), encoder.State()).State()) > 1000 {
			t.Errorf("got %.200s", encoder.spy.types)
		}
	}
}

func TestGivenTypesComeFirstAndReplaceStoredOnes(t *testing.T) {
	t.Parallel()
	earlier := newTestEncoder(t, given(""), nil)
	earlier.writeAll(batchOf(nil, `{"z":1,"a":{"y":true,"x":"text"}}`))

	settings := given("struct<x: decimal(4,2)>")
	settings.OnInexact = "round"
	encoder := newTestEncoder(t, settings, earlier.State())
	got, _ := readBack(t, encoder.writeAll(batchOf(cells, `{"b":"2","a":"{\"w\":3,\"x\":1.005}"}`)).file)
	if want := `{"a":{"x":"1.01","y":null,"w":3},"z":null,"b":2}`; !slices.Equal(got, []string{want}) {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestCastFieldsKeepTheirPlaces(t *testing.T) {
	t.Parallel()
	cast := &message.Table{Rest: cells.Rest, Columns: []message.Column{{Name: "c", Type: message.TypeText}, {Name: "a", Type: message.TypeBool}}}
	encoder := newTestEncoder(t, given(""), nil)
	if encoder.writeAll(batchOf(cast, `{"a":true,"b":"1","c":"2"}`)); encoder.spy.types != "a: boolean, b: int64, c: string" {
		t.Errorf("got %s", encoder.spy.types)
	}
}

func TestChangesAreRowsWithWarnings(t *testing.T) {
	t.Parallel()
	table := &message.Table{System: message.SystemPostgres, Columns: []message.Column{{Name: "doc", Type: message.TypeJSON}, {Name: "id", Type: message.TypeInt, Size: 32}}}
	batch := message.NewBatch()
	for range 2 {
		add(batch, table, `{"id":1}`).Describe(table, message.OpDelete)
		add(batch, table, `{"id":2}`).NoteUnchanged(0)
		add(batch, table, `{"doc":null,"id":3}`).NoteJSONNull(0)
	}

	var log strings.Builder
	encoder := newTestEncoder(t, given(""), nil)
	encoder.Log = slog.New(slog.NewTextHandler(&log, nil))
	nulls := footerOf(t, encoder.writeAll(batch).file).RowGroups[0].Columns[0].MetaData.Statistics.NullCount
	if nulls != 4 || encoder.spy.types != "doc: json, id: int32" || strings.Count(log.String(), "WARN") != 2 {
		t.Errorf("got %d nulls, %s, %s", nulls, encoder.spy.types, &log)
	}
}

// checkWidening checks that each accepted record fits all later schemas: in the sample, and after it has
// been read back from a file of its own.
func checkWidening(t *testing.T, batch *message.Batch) {
	t.Helper()
	together := newTestEncoder(t, given(""), nil)
	written := together.writeAll(batch)

	var state []byte
	earlier := message.NewBatch()
	for i := range written.end {
		encoder := newTestEncoder(t, given(""), state)
		payloads, table := readBack(t, encoder.writeAll(batchOf(batch.Row(i).Table, string(batch.Payload(i)))).file)
		if len(payloads) > 0 && !jsontext.Valid(batch.Payload(i)) {
			t.Fatalf("accepted %s", batch.Payload(i))
		}

		add(earlier, table, payloads...)
		state = encoder.State()
	}

	frozen := newTestEncoder(t, given(""), state)
	frozen.Freeze()
	rewritten := frozen.writeAll(earlier)
	got, _ := readBack(t, rewritten.file)
	if want, _ := readBack(t, written.file); len(got) != len(want) || !slices.Equal(frozen.State(), together.State()) {
		t.Fatalf("%s: got %s %s %q, want %s %s", batch.Arena, frozen.spy.types, got, rewritten.refused, together.spy.types, want)
	}
}

func TestAnyTwoSourcesWiden(t *testing.T) {
	t.Parallel()
	for _, first := range typeExamples {
		for _, second := range typeExamples {
			batch := batchOf(first.tables[0], asRecords(first.values)[0])
			checkWidening(t, add(batch, second.tables[0], asRecords(second.values)[0]))
		}
	}
}

func FuzzAcceptedRecordsFitLaterSchemas(f *testing.F) {
	var sources tables
	for _, example := range typeExamples {
		f.Add(example.values, uint8(len(sources)), uint8(len(sources)+len(example.tables)-1))
		sources = append(sources, example.tables...)
	}

	f.Fuzz(func(t *testing.T, values string, first, second uint8) {
		batch := message.NewBatch()
		for i, record := range asRecords(values) {
			add(batch, sources[int([]uint8{first, second}[i%2])%len(sources)], record)
		}

		checkWidening(t, batch)
	})
}
