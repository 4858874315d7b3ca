package debezium

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/typed/connect"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	inPostgres = message.SystemPostgres
	inMySQL    = message.SystemMySQL
)

func typed(typ message.Type, size, scale int) message.Column {
	return message.Column{Type: typ, Size: size, Scale: scale}
}

func native(name string) message.Column { return message.Column{Type: message.TypeOther, Native: name} }

func arrayOf(element message.Column) message.Column {
	return message.Column{Type: message.TypeArray, Element: &element}
}

// ofMySQL describes a column as mysql_cdc does.
func ofMySQL(columnType string) message.Column {
	column := mysql.DescribeColumn("", columnType)
	column.Spelling = map[message.Type]message.Spelling{message.TypeBytes: message.SpellingBase64, message.TypeBits: message.SpellingNumber}[column.Type]
	return column
}

func decimalOf(scale, digits int) string {
	return logical("bytes", connect.NameDecimal) + fmt.Sprintf(`,"parameters":{"scale":"%d","connect.decimal.precision":"%d"}`, scale, digits)
}

func bitsOf(length int) string {
	return logical("bytes", connect.NameBits) + fmt.Sprintf(`,"parameters":{"length":"%d"}`, length)
}

var (
	variableDecimal = logical("struct", connect.NameVariableDecimal) + `,"fields":[{"type":"int32","field":"scale"},{"type":"bytes","field":"value"}]`
	point           = logical("struct", connect.NamePoint) + `,"fields":[{"type":"double","field":"x"},{"type":"double","field":"y"},` +
		`{"type":"bytes","optional":true,"field":"wkb"},{"type":"int32","optional":true,"field":"srid"}]`
)

// valueTests have a value in a row, in an event, and in the row that is read from it if that differs.
var valueTests = []struct {
	system              message.System
	column              message.Column
	options             EncoderOptions
	schema              string
	row, event, rowRead string
}{
	{system: inPostgres, column: typed(message.TypeBool, 0, 0), schema: `"type":"boolean"`, row: `false`, event: `false`},
	{system: inPostgres, column: typed(message.TypeInt, 64, 0), schema: `"type":"int64"`, row: `-9223372036854775808`, event: `-9223372036854775808`},
	{system: inPostgres, column: typed(message.TypeFloat, 32, 0), schema: `"type":"float"`, row: `"NaN"`, event: `"NaN"`},
	{system: inPostgres, column: typed(message.TypeFloat, 64, 0), schema: `"type":"double"`, row: `100`, event: `100.0`, rowRead: `100.0`},
	{system: inPostgres, column: typed(message.TypeDecimal, 12, 2), schema: decimalOf(2, 12), row: `"-1234.50"`, event: `"/h3G"`},
	{system: inPostgres, column: typed(message.TypeDecimal, 12, 2), schema: decimalOf(2, 12), row: `1.28e0`, event: `"AIA="`, rowRead: `"1.28"`},
	{system: inPostgres, column: typed(message.TypeDecimal, 5, -2), schema: decimalOf(-2, 5), row: `"12300"`, event: `"ew=="`},
	{system: inPostgres, column: typed(message.TypeDecimal, 0, 0), schema: variableDecimal, row: `"0.00000123"`, event: `{"scale":8,"value":"ew=="}`},
	{system: inPostgres, column: typed(message.TypeDecimal, 0, 0), options: EncoderOptions{Decimals: DecimalsString}, schema: `"type":"string"`, row: `"NaN"`, event: `"NAN"`, rowRead: `"NAN"`},
	{system: inPostgres, column: typed(message.TypeDecimal, 0, 0), options: EncoderOptions{Decimals: DecimalsDouble}, schema: `"type":"double"`, row: `"1.50"`, event: `1.50`, rowRead: `1.50`},
	{system: inPostgres, column: typed(message.TypeDecimal, 12, 2), options: EncoderOptions{Rounds: true}, schema: decimalOf(2, 12), row: `"NaN"`, event: `null`, rowRead: `null`},
	{system: inPostgres, column: native("money"), schema: logical("bytes", connect.NameDecimal) + `,"parameters":{"scale":"2"}`, row: `"-$1,234.50"`, event: `"/h3G"`, rowRead: `"-1234.50"`},
	{system: inPostgres, column: message.Column{Type: message.TypeBytes, Spelling: message.SpellingHex}, schema: `"type":"bytes"`, row: `"\\x00ff"`, event: `"AP8="`, rowRead: `"AP8="`},
	{system: inPostgres, column: typed(message.TypeBits, 10, 0), schema: bitsOf(10), row: `"1000000011"`, event: `"AwI="`},
	{system: inPostgres, column: typed(message.TypeBits, 10, 0), schema: bitsOf(10), row: `"0000000000"`, event: `""`},
	{system: inPostgres, column: typed(message.TypeBits, 0, 0), schema: bitsOf(1<<31 - 1), row: `"10"`, event: `"Ag=="`},
	{system: inPostgres, column: typed(message.TypeDate, 0, 0), schema: logical("int32", connect.NameDate), row: `"0044-03-15 BC"`, event: `-735160`},
	{system: inPostgres, column: typed(message.TypeDate, 0, 0), schema: logical("int32", connect.NameDate), row: `"-infinity"`, event: `-2147472691`},
	{system: inPostgres, column: typed(message.TypeTime, 0, 3), schema: logical("int32", connect.TimePrefix+"Time"), row: `"12:00:00.5"`, event: `43200500`},
	{system: inPostgres, column: typed(message.TypeTime, 0, 6), schema: logical("int64", connect.TimePrefix+"MicroTime"), row: `"24:00:00"`, event: `86400000000`},
	{system: inPostgres, column: native("time with time zone"), schema: logical("string", connect.NameZonedTime), row: `"12:00:00+02"`, event: `"12:00:00+02:00"`, rowRead: `"12:00:00+02:00"`},
	{system: inPostgres, column: typed(message.TypeTimestamp, 0, 3), schema: logical("int64", connect.TimePrefix+"Timestamp"), row: `"infinity"`, event: `9223372036825200`},
	{system: inPostgres, column: typed(message.TypeTimestamp, 0, 6), schema: logical("int64", connect.TimePrefix+"MicroTimestamp"), row: `"1969-12-31 23:59:59.999999"`, event: `-1`},
	{system: inPostgres, column: typed(message.TypeTimestamp, 0, 6), schema: logical("int64", connect.TimePrefix+"MicroTimestamp"), row: `"12345-01-01 00:00:00"`, event: `327403382400000000`},
	{system: inPostgres, column: typed(message.TypeTimestamp, 0, 9), schema: logical("int64", connect.TimePrefix+"NanoTimestamp"), row: `"1970-01-01 00:00:01.000000001"`, event: `1000000001`},
	{
		system: inPostgres, column: typed(message.TypeInstant, 0, 6), schema: logical("string", connect.NameZonedTimestamp),
		row: `"0044-03-15 13:00:00.5+01 BC"`, event: `"-0043-03-15T12:00:00.500000Z"`, rowRead: `"0044-03-15T12:00:00.500000Z BC"`,
	},
	{system: inPostgres, column: typed(message.TypeInterval, 0, 6), schema: logical("int64", connect.TimePrefix+"MicroDuration"), row: `"-1 days +02:00:00"`, event: `-79200000000`, rowRead: `"-22:00:00"`},
	{
		system: inPostgres, column: typed(message.TypeInterval, 0, 6), options: EncoderOptions{Rounds: true}, schema: logical("int64", connect.TimePrefix+"MicroDuration"),
		row: `"1 year 2 mons 3 days 04:05:06.7"`, event: `37091106700000`, rowRead: `"10303:05:06.7"`,
	},
	{
		system: inPostgres, column: typed(message.TypeInterval, 0, 6), options: EncoderOptions{StringIntervals: true}, schema: logical("string", connect.NameInterval),
		row: `"-1 years -2 mons +3 days -04:05:00.5"`, event: `"P-1Y-2M3DT-4H-5M-0.5S"`,
	},
	{system: inPostgres, column: typed(message.TypeJSON, 0, 0), schema: logical("string", connect.NameJSON), row: `{"a": "b"}`, event: `"{\"a\": \"b\"}"`},
	{system: inPostgres, column: native("xml"), schema: logical("string", connect.NameXML), row: `"<a/>"`, event: `"<a/>"`},
	{system: inPostgres, column: native("point"), schema: point, row: `"(1.5,2)"`, event: `{"x":1.5,"y":2.0,"wkb":"AQEAAAAAAAAAAAD4PwAAAAAAAABA","srid":null}`, rowRead: `"(1.5,2.0)"`},
	{system: inPostgres, column: arrayOf(typed(message.TypeDate, 0, 0)), schema: `"type":"array","items":{` + logical("int32", connect.NameDate) + `}`, row: `["2024-01-01",null]`, event: `[19723,null]`},
	{system: inPostgres, column: arrayOf(typed(message.TypeText, 0, 0)), schema: `"type":"array","items":{"type":"string"}`, row: `"{a,\"b c\"}"`, event: `["a","b c"]`, rowRead: `["a","b c"]`},
	{system: inPostgres, column: arrayOf(typed(message.TypeJSON, 0, 0)), schema: `"type":"array","items":{` + logical("string", connect.NameJSON) + `}`, row: `[[1]]`, event: `["[1]"]`, rowRead: `["[1]"]`},

	{system: inMySQL, column: ofMySQL("smallint unsigned"), schema: `"type":"int32"`, row: `65535`, event: `65535`},
	{
		system: inMySQL, column: ofMySQL("bigint unsigned"), options: EncoderOptions{PreciseUnsigned: true}, schema: logical("bytes", connect.NameDecimal) + `,"parameters":{"scale":"0"}`,
		row: `18446744073709551615`, event: `"AP//////////"`, rowRead: `"18446744073709551615"`,
	},
	{system: inMySQL, column: ofMySQL("bit(1)"), schema: `"type":"boolean"`, row: `1`, event: `true`, rowRead: `true`},
	{system: inMySQL, column: ofMySQL("bit(10)"), schema: bitsOf(10), row: `3`, event: `"AwA="`, rowRead: `"0000000011"`},
	{system: inMySQL, column: ofMySQL("year"), schema: logical("int32", connect.NameYear), row: `2024`, event: `2024`},
	{system: inMySQL, column: ofMySQL("time"), schema: logical("int64", connect.TimePrefix+"MicroTime"), row: `"-838:59:59"`, event: `-3020399000000`},
	{system: inMySQL, column: ofMySQL("timestamp"), schema: logical("string", connect.NameZonedTimestamp), row: `"2024-01-31 12:00:00"`, event: `"2024-01-31T12:00:00Z"`, rowRead: `"2024-01-31T12:00:00Z"`},
	{system: inMySQL, column: ofMySQL("enum('a','b,c')"), schema: logical("string", connect.NameEnum) + `,"parameters":{"allowed":"a,b\\,c"}`, row: `"b,c"`, event: `"b,c"`},
	{system: inMySQL, column: ofMySQL("set('x','y')"), schema: logical("string", connect.NameEnumSet) + `,"parameters":{"allowed":"x,y"}`, row: `"x,y"`, event: `"x,y"`},
	{system: inMySQL, column: ofMySQL("point"), schema: point, row: `"5hAAAAEBAAAAAAAAAAAAAEAAAAAAAADwPw=="`, event: `{"x":2.0,"y":1.0,"wkb":"AQEAAAAAAAAAAAAAQAAAAAAAAPA/","srid":4326}`},
}

// oneValue returns an insert into a table whose only column is v.
func oneValue(system message.System, column message.Column, value string) *message.Batch {
	column.Name, column.Nullable = "v", true
	in := oneMessage("", `{"v":`+value+`}`)
	in.Describe(&message.Table{System: system, Name: "t", Columns: []message.Column{column}}, message.OpInsert)
	return in
}

// fieldsOf returns the schemas of the columns in an event.
func fieldsOf(t *testing.T, event []byte) []schema {
	var envelope schema
	if err := json.Unmarshal(member(event, "schema"), &envelope); err != nil {
		t.Fatal(err)
	}

	return envelope.Fields[1].Fields
}

// withoutDefaults removes what all schemas of valueTests have.
func withoutDefaults(field schema) schema {
	field.Optional, field.Version, field.Field = false, 0, ""
	if field.Items != nil {
		*field.Items = withoutDefaults(*field.Items)
	}

	return field
}

func TestValuesTravelInDebeziumsSpelling(t *testing.T) {
	for _, test := range valueTests {
		test.options.HasSchemas = true
		encoder, decoder := NewEncoder(test.options), newTestDecoder()
		in, events, rows := oneValue(test.system, test.column, test.row), message.NewBatch(), message.NewBatch()
		travel := func() {
			events.Clear()
			rows.Clear()
			if err := encoder.Encode(events, in, 0); err != nil {
				t.Fatalf("write %s: %v", test.row, err)
			}

			if err := decoder.Decode(rows, events, 0); err != nil {
				t.Fatalf("read %s: %v", test.event, err)
			}
		}

		if allocations := testing.AllocsPerRun(5, travel); allocations > 0 {
			t.Errorf("%s takes %v allocations", test.row, allocations)
		}

		var want schema
		if err := json.Unmarshal([]byte("{"+test.schema+"}"), &want); err != nil {
			t.Fatal(err)
		}

		if got := withoutDefaults(fieldsOf(t, events.Payload(0))[0]); !reflect.DeepEqual(got, want) {
			t.Errorf("%s has the schema %+v, want %+v", test.row, got, want)
		}

		if got := member(member(member(events.Payload(0), "payload"), "after"), "v"); string(got) != test.event {
			t.Errorf("%s is written as %s, want %s", test.row, got, test.event)
		}

		if got, want := member(rows.Payload(0), "v"), cmp.Or(test.rowRead, test.row); string(got) != want {
			t.Errorf("%s is read as %s, want %s", test.event, got, want)
		}
	}
}

func TestAValueThatDebeziumWouldChangeIsRefused(t *testing.T) {
	for _, test := range []struct {
		column      message.Column
		value, want string
	}{
		{typed(message.TypeDecimal, 12, 2), `"NaN"`, `table t: field "v" has the value "NaN", which Debezium's Decimal can't hold (set decimals: string`},
		{typed(message.TypeDecimal, 12, 2), `"1.005"`, "doesn't fit"},
		{typed(message.TypeInterval, 0, 6), `"1 mon"`, "set intervals: string"},
		{typed(message.TypeInterval, 0, 6), `"2147483647 days"`, "doesn't fit"},
		{typed(message.TypeTimestamp, 0, 6), `"294276-12-31 00:00:00"`, "doesn't fit"},
		{typed(message.TypeBits, 0, 0), `"01"`, "doesn't keep the length"},
		{ofMySQL("bigint unsigned"), `9223372036854775808`, "set unsigned_bigints: precise"},
		{ofMySQL("date"), `"0000-00-00"`, "not a day of the calendar"},
		{arrayOf(typed(message.TypeInt, 32, 0)), `[[1]]`, "one dimension"},
		{arrayOf(typed(message.TypeInt, 32, 0)), `"[0:0]={1}"`, "one dimension"},
		{typed(message.TypeInt, 32, 0), `1,"w":2`, `field "w" was added or changed by a middleware`},
	} {
		events := message.NewBatch()
		err := NewEncoder(EncoderOptions{HasSchemas: true}).Encode(events, oneValue(inPostgres, test.column, test.value), 0)
		if err == nil || !strings.Contains(err.Error(), test.want) || events.Len() > 0 {
			t.Errorf("%s: %d events and the error %v, want %q", test.value, events.Len(), err, test.want)
		}
	}
}

func orders(fullBefore bool) *message.Table {
	return &message.Table{System: inPostgres, Schema: "public", Name: "orders", Key: []int{0}, FullBefore: fullBefore, Columns: []message.Column{
		{Name: "id", Type: message.TypeInt, Size: 32}, {Name: "note", Type: message.TypeText}, {Name: "data", Type: message.TypeJSON, Nullable: true},
	}}
}

// describeEvents returns the key, the operation, the rows and the links between keys of each event.
func describeEvents(events *message.Batch) (texts []string) {
	for i := range events.Len() {
		text := string(events.Key(i)) + " tombstone"
		if event := events.Payload(i); len(event) > 0 {
			text = fmt.Sprintf("%s %s %s %s", events.Key(i), member(event, "op"), member(event, "before"), member(event, "after"))
		}

		for _, name := range []string{headerNewKey, headerOldKey} {
			if key, ok := events.Meta(i, name); ok {
				text += " " + shortName(name) + "=" + string(key)
			}
		}

		texts = append(texts, text)
	}

	return texts
}

func TestAnEventKeepsTheTimeOfItsCommit(t *testing.T) {
	const commit = 1709201472123

	in, events, rows := oneMessage("", `{"id":1,"note":"a","data":null}`), message.NewBatch(), message.NewBatch()
	in.Describe(orders(true), message.OpInsert)
	in.SetTime(commit)

	if err := NewEncoder(EncoderOptions{Placeholder: placeholder}).Encode(events, in, 0); err != nil {
		t.Fatal(err)
	}

	event := events.Payload(0)
	if !strings.Contains(string(event), `"ts_ms":1709201472123,"ts_us":1709201472123000,`) || string(member(event, "ts_ms")) == fmt.Sprint(commit) {
		t.Errorf("only the source must have the time of the commit: %s", event)
	}

	events.SetTime(5) // that of the record in Kafka
	if err := NewDecoder(DecoderOptions{Placeholder: placeholder}).Decode(rows, events, 0); err != nil {
		t.Fatal(err)
	}

	if millis, _ := rows.Time(0); millis != commit {
		t.Errorf("the row has the time %d", millis)
	}
}

func TestChangesBecomeTheEventsThatDebeziumSends(t *testing.T) {
	long := []byte(`"` + strings.Repeat("x", message.MaxBefore) + `"`)

	for _, test := range []struct {
		table   *message.Table
		op      message.Op
		payload string
		note    func(*message.Batch)
		want    []string
	}{
		{orders(false), message.OpRead, `{"id":1,"note":"a","data":null}`, func(in *message.Batch) { in.NoteJSONNull(2) }, []string{`{"id":1} "r" null {"id":1,"note":"a","data":"null"}`}},
		{orders(false), message.OpInsert, `{"sum":3,"data":null,"note":"a","id":1}`, nil, []string{`{"id":1} "c" null {"id":1,"note":"a","data":null,"sum":3}`}},
		{orders(false), message.OpUpdate, `{"id":1,"data":2}`, func(in *message.Batch) { in.NoteUnchanged(1) }, []string{`{"id":1} "u" null {"id":1,"note":"` + placeholder + `","data":"2"}`}},
		{
			orders(true), message.OpUpdate, `{"id":1,"note":"b","data":2}`, func(in *message.Batch) { in.NoteBefore(1, []byte(`"a"`)) },
			[]string{`{"id":1} "u" {"id":1,"note":"a","data":"2"} {"id":1,"note":"b","data":"2"}`},
		},
		{orders(false), message.OpUpdate, `{"id":2,"note":"a","data":2}`, func(in *message.Batch) { in.NoteBefore(0, []byte(`1`)) }, []string{
			`{"id":1} "d" {"id":1,"note":"","data":null} null newkey={"id":2}`, `{"id":1} tombstone`, `{"id":2} "c" null {"id":2,"note":"a","data":"2"} oldkey={"id":1}`,
		}},
		{
			orders(true), message.OpUpdate, `{"id":1,"note":"b","data":2}`, func(in *message.Batch) { in.NoteBefore(1, long) },
			[]string{`{"id":1} "u" {"id":1,"note":` + string(long) + `,"data":"2"} {"id":1,"note":"b","data":"2"}`},
		},
		{orders(true), message.OpUpdate, `{"id":1,"note":"b","data":2}`, (*message.Batch).NoteLacksBefore, []string{`{"id":1} "u" null {"id":1,"note":"b","data":"2"}`}},
		{orders(true), message.OpDelete, `{"id":1,"note":"a","data":2,"sum":3}`, nil, []string{`{"id":1} "d" {"id":1,"note":"a","data":"2","sum":3} null`, `{"id":1} tombstone`}},
		{orders(false), message.OpTruncate, `{}`, nil, []string{`null "t" null null`}},
	} {
		in, events := oneMessage("", test.payload), message.NewBatch()
		if in.Describe(test.table, test.op); test.note != nil {
			test.note(in)
		}

		encoder := NewEncoder(EncoderOptions{Placeholder: placeholder, TombstoneKey: "tombstone"})
		allocations := testing.AllocsPerRun(5, func() {
			events.Clear()
			if err := encoder.Encode(events, in, 0); err != nil {
				t.Fatal(err)
			}
		})
		if got := describeEvents(events); !slices.Equal(got, test.want) || allocations > 0 {
			t.Errorf("with %v allocations, %s became\n%s, want\n%s", allocations, test.op, strings.Join(got, "\n"), strings.Join(test.want, "\n"))
		}

		ids := map[[16]byte]bool{}
		for i := range events.Len() {
			ids[route.StableID(events, i, "")] = true
		}

		if len(ids) != events.Len() {
			t.Errorf("the %d events of %s have %d ids", events.Len(), test.op, len(ids))
		}
	}
}

func TestANullInARequiredColumnMakesItOptional(t *testing.T) {
	encoder, table := NewEncoder(EncoderOptions{HasSchemas: true}), orders(false)
	for _, note := range []string{`"a"`, `null`, `"b"`} {
		in, events := oneMessage("", `{"id":1,"note":`+note+`,"data":null}`), message.NewBatch()
		in.Describe(table, message.OpInsert)
		if err := encoder.Encode(events, in, 0); err != nil {
			t.Fatal(err)
		}

		if isOptional := fieldsOf(t, events.Payload(0))[1].Optional; isOptional != (note == null) {
			t.Errorf("with the note %s, optional is %t", note, isOptional)
		}
	}
}

// Kafka chooses the partition of a record, and compacts it, by the bytes of its key.
func TestAKeyHasTheSameBytesAsInDebezium(t *testing.T) {
	table, in, events := orders(false), oneMessage("", `{"id":1,"note":"a","data":null}`), message.NewBatch()
	table.Name = "req"
	in.Describe(table, message.OpInsert)
	if err := NewEncoder(EncoderOptions{Name: "shop", HasSchemas: true}).Encode(events, in, 0); err != nil {
		t.Fatal(err)
	}

	if got, want := events.Key(0), recordedEvents(t).Key(1); string(got) != string(want) {
		t.Errorf("the key is\n%s, want\n%s", got, want)
	}
}
