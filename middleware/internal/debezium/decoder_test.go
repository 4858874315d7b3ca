package debezium

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/connect"
	"github.com/mqbridge/mqb/message"
)

const placeholder = "__debezium_unavailable_value"

func newTestDecoder() *Decoder {
	return NewDecoder(DecoderOptions{NeedsSchema: true, Placeholder: placeholder})
}

// recordedEvents returns what Debezium 3.6.1 sent with its default settings, for tables in PostgreSQL 15 and
// MySQL 9.6. Each line of the file has a key, a tab and a value.
func recordedEvents(t testing.TB) *message.Batch {
	text, err := os.ReadFile("testdata/events.tsv")
	if err != nil {
		t.Fatal(err)
	}

	events := message.NewBatch()
	for line := range bytes.Lines(text) {
		key, value, _ := bytes.Cut(bytes.TrimSuffix(line, []byte("\n")), []byte("\t"))
		events.Append(value, int64(events.Len()), 0)
		events.SetKey(key)
		events.AddText("__debezium.context.connectorLogicalName", "shop")
	}

	return events
}

func oneMessage(key, payload string) *message.Batch {
	in := message.NewBatch()
	in.Append([]byte(payload), 0, 1)
	in.SetKey([]byte(key))
	return in
}

// eventWith returns an event of a table whose only column is v.
func eventWith(connector, fieldSchema, value string) string {
	return fmt.Sprintf(`{"schema":{"type":"struct","fields":[{"type":"struct","fields":[{%s,"field":"v"}],"field":"after"}]},`+
		`"payload":{"after":{"v":%s},"source":{"connector":%q,"db":"shop","table":"t"},"op":"c"}}`, fieldSchema, value, connector)
}

func logical(base, name string) string { return fmt.Sprintf(`"type":%q,"name":%q`, base, name) }

// describeRow returns all that is known about a row.
func describeRow(rows *message.Batch, i int) string {
	row := rows.Row(i)
	text := fmt.Sprintf("%s %s key%v %s", row.Op, row.Table.QualifiedName(), row.Table.Key, rows.Payload(i))
	for c, column := range row.Table.Columns {
		if row.IsUnchanged(c) {
			text += " unchanged:" + column.Name
		}

		if row.IsJSONNull(c) {
			text += " jsonnull:" + column.Name
		}

		if old, ok := row.Before(c); ok {
			text += " before:" + column.Name + "=" + string(old)
		}
	}

	return text
}

func TestEventsOfTheRealDebeziumBecomeRows(t *testing.T) {
	want := []string{
		`insert public.req key[0] {"id":1,"b":true,"f8":1.0,"n":"1.00","vn":"1","m":"1.00","by":"YQ==","b10":"1000000011","t6":"01:00:00","t0":"01:00:00",` +
			`"tz":"01:00:00Z","ts":"2020-01-01 00:00:00","tstz":"2020-01-01T00:00:00.000000Z","iv":"24:00:00","u":"0b5e2a1c-0000-4000-8000-000000000001",` +
			`"j":1,"x":"<a/>","e":"sad","p":"(1.0,2.0)","ai":[1],"nd":"x","od":7}`,
		`delete public.req key[0] {"id":1,"b":null,"f8":null,"n":null,"vn":null,"m":null,"by":null,"b10":null,"t6":null,"t0":null,"tz":null,"ts":null,` +
			`"tstz":null,"iv":null,"u":null,"j":null,"x":null,"e":null,"p":null,"ai":null,"nd":null,"od":null}`,
		`update public.big key[0] {"id":1,"n":2,"vn":null,"z":"z","zd":"2020-01-01"} ` +
			`unchanged:t unchanged:by unchanged:j unchanged:at unchanged:ai unchanged:al unchanged:au unchanged:h`,
		`truncate public.big key[] {}`,
		`update shop.kinds key[0] {"id":2,"b":1,"i1":1,"u1":255,"u2":65535,"i3":-5,"u3":5,"u4":4294967295,"u8":-1,"f":0.1,"f8":0.1,"n":"-1234.50","b1":true,` +
			`"b10":"1000000011","c":"a","bi":"YQAA","bl":"AP8=","e":"b,c","s":"x,y","y":2024,"d":"2024-02-29","t":"-838:59:59","t6":"12:00:00.5",` +
			`"dt":"2024-01-31 12:00:00","dt6":"2024-01-31 12:00:00.5","ts":"2024-01-31T12:00:00.500000Z","ts0":"2024-01-31T12:00:00Z","j":{"a":1},` +
			`"g":"5hAAAAEBAAAAAAAAAAAAAEAAAAAAAADwPw==","p":"AAAAAAEBAAAAAAAAAAAA8D8AAAAAAAAAQA==","v":[1.0,2.0]} before:i1=-128`,
	}

	decoder, events, rows := newTestDecoder(), recordedEvents(t), message.NewBatch()
	decodeAll := func() {
		rows.Clear()
		for i := range events.Len() {
			if err := decoder.Decode(rows, events, i); err != nil {
				t.Fatalf("event %d: %v", i, err)
			}
		}
	}

	decodeAll()
	if rows.Len() != len(want) {
		t.Fatalf("%d rows, want %d", rows.Len(), len(want))
	}

	for i := range want {
		if got := describeRow(rows, i); got != want[i] {
			t.Errorf("row %d is\n%s, want\n%s", i, got, want[i])
		}
	}

	if operation, _ := rows.Meta(1, "debezium.operation"); string(operation) != "delete" || !bytes.Equal(rows.Key(1), events.Key(2)) {
		t.Errorf("the delete has the operation %q and the key %s", operation, rows.Key(1))
	}

	if allocations := testing.AllocsPerRun(10, decodeAll); allocations > 0 {
		t.Errorf("%v allocations for known tables", allocations)
	}
}

// The types that an Encoder also writes are in TestValuesTravelInDebeziumsSpelling.
func TestValuesOfOtherSettingsAreRead(t *testing.T) {
	for _, test := range []struct{ schema, value, want string }{
		{logical("int32", "org.apache.kafka.connect.data.Date"), `-1`, `"1969-12-31"`},
		{logical("int32", "org.apache.kafka.connect.data.Time"), `1`, `"00:00:00.001"`},
		{logical("int64", "org.apache.kafka.connect.data.Timestamp"), `1`, `"1970-01-01 00:00:00.001"`},
		{logical("int64", connect.TimePrefix+"NanoTime"), `1`, `"00:00:00.000000001"`},
		{logical("int64", connect.TimePrefix+"NanoDuration"), `-1500000000`, `"-00:00:01.5"`},
		{logical("int32", connect.NameDate), `-622191234`, `"infinity"`},
		{logical("string", connect.TimePrefix+"IsoDate"), `"2024-02-29Z"`, `"2024-02-29"`},
		{logical("string", connect.TimePrefix+"IsoTimestamp"), `"+294247-01-10T04:00:25.2Z"`, `"infinity"`},
		{logical("bytes", connect.NameDecimal) + `,"parameters":{"scale":"2"}`, `1.5E+3`, `"1.5E+3"`},
		{logical("struct", connect.NameGeometry), `{"wkb":"AQI=","srid":4326}`, `"SRID=4326;0102"`},
		{logical("string", connect.NameJSON), `"{\n}"`, `{ }`},
		{logical("string", "com.example.Color"), `"red"`, `"red"`},
		{logical("int32", "com.example.Color"), `null`, `null`},
		{`"type":"map"`, `{"a":"1"}`, `{"a":"1"}`},
	} {
		rows := message.NewBatch()
		if err := newTestDecoder().Decode(rows, oneMessage("", eventWith(connectorPostgres, test.schema, test.value)), 0); err != nil {
			t.Errorf("%s: %v", test.schema, err)
		} else if got := string(member(rows.Payload(0), "v")); got != test.want {
			t.Errorf("%s: %s became %s, want %s", test.schema, test.value, got, test.want)
		}
	}
}

var badEvents = []struct{ event, want string }{
	{"\x00\x00\x00\x00\x01avro", "the message is not JSON"},
	{`{"id":1,"status":"END"}`, "not a change event"},
	{`{"schema":{},"payload":{"op":"x"}}`, `op is "x"`},
	{`{"schema":{},"payload":{"op":"d","before":null}}`, "before has no row"},
	{`{"schema":{},"payload":{"op":"c","after":"{}"}}`, "MongoDB"},
	{`{"schema":{},"payload":{"op":"c","after":{}}}`, "neither before nor after"},
	{`{"schema":7,"payload":{"op":"c","after":{}}}`, "the schema is invalid"},
	{`{"op":"c","after":{"born":19782}}`, "the event has no schema"},
	{`{"schema":null,"payload":{"op":"c","after":{}}}`, "the event has no schema"},
	{eventWith("mysql", `"type":"int32"`, `1,"w":2`), `table shop.t: field "w" is not in the schema`},
	{eventWith("mysql", `"type":"int32"`, `"1"`), `field "v" has the value "1", which is not a valid int32`},
	{eventWith("mysql", `"type":"array"`, `[]`), "is an array without items"},
	{eventWith("mysql", logical("bytes", connect.NameDecimal), `"AA=="`), "without a valid scale"},
	{eventWith("mysql", logical("bytes", connect.NameDecimal)+`,"parameters":{"scale":"2"}`, `"1.5"`), "not a valid Decimal"},
	{eventWith("mysql", logical("struct", connect.NameVariableDecimal), `{"scale":99999999,"value":"AQ=="}`), "not a valid VariableScaleDecimal"},
	{eventWith("mysql", logical("bytes", connect.NameBits)+`,"parameters":{"length":"2"}`, `"BA=="`), "not a valid Bits"},
	{eventWith("mysql", logical("int32", connect.NameDate), `1.5`), "not a valid Date"},
	{eventWith("mysql", logical("string", connect.NameJSON), `"{"`), "not a valid Json"},
	{eventWith("mysql", logical("string", connect.NameInterval), `"P1X"`), "not a valid Interval"},
	{eventWith("mysql", logical("int32", "com.example.Color"), `1`), "has the type Color, which mqb can't read"},
}

func TestABadEventIsRefusedWithItsReason(t *testing.T) {
	for _, test := range badEvents {
		rows := message.NewBatch()
		err := newTestDecoder().Decode(rows, oneMessage("", test.event), 0)
		if err == nil || !strings.Contains(err.Error(), test.want) || rows.Len() > 0 || rows.Bytes() > 0 {
			t.Errorf("%s: %d rows and the error %v, want %q", test.event, rows.Len(), err, test.want)
		}
	}
}

func TestWithoutASchemaOnlyNamedColumnsAreDecoded(t *testing.T) {
	types := map[string]ColumnType{}
	for name, text := range map[string]string{"born": "Date", "t.total": "Decimal(2)", "total": "bytes", "u.other": "Date", "times": "MicroTime[]"} {
		var err error
		if types[name], err = ParseColumnType(text); err != nil {
			t.Fatal(err)
		}
	}

	rows := message.NewBatch()
	event := `{"before":{"born":1,"id":1},"after":{"born":19782,"total":"/h3G","other":19782,"times":[1],"big":"` + placeholder + `","id":1},` +
		`"source":{"connector":"postgresql","db":"shop","schema":"public","table":"t"},"op":"u"}`
	if err := NewDecoder(DecoderOptions{ColumnTypes: types, Placeholder: placeholder}).Decode(rows, oneMessage(`{"id":1}`, event), 0); err != nil {
		t.Fatal(err)
	}

	want := `update public.t key[5] {"born":"2024-02-29","total":"-1234.50","other":19782,"times":["00:00:00.000001"],"id":1} before:born="1970-01-02" unchanged:big`
	if got, table := describeRow(rows, 0), rows.Row(0).Table; got != want || table.Columns[2].Type != message.TypeUnknown || !table.FullBefore {
		t.Errorf("got\n%s, want\n%s\nin %+v", got, want, table)
	}
}

func TestACreateThatLacksAValueIsNoInsert(t *testing.T) {
	rows := message.NewBatch()
	if err := newTestDecoder().Decode(rows, oneMessage("", eventWith(connectorPostgres, `"type":"string"`, quote(placeholder))), 0); err != nil {
		t.Fatal(err)
	}

	if got, want := describeRow(rows, 0), "update shop.t key[] {} unchanged:v"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestADecoderRemembersABoundedNumberOfSchemas(t *testing.T) {
	decoder, doc := newTestDecoder(), strings.Repeat("x", maxTableBytes/10)
	for version := range 12 {
		event := eventWith(connectorMySQL, fmt.Sprintf(`"type":"int32","doc":"%d%s"`, version, doc), "1")
		if err := decoder.Decode(message.NewBatch(), oneMessage("", event), 0); err != nil {
			t.Fatal(err)
		}
	}

	if len(decoder.tables) >= 10 {
		t.Errorf("it remembers %d schemas of %d bytes", len(decoder.tables), len(doc))
	}
}

// FuzzDecode checks that any message is refused or becomes a valid row, whatever the decoder saw before.
func FuzzDecode(f *testing.F) {
	events := recordedEvents(f)
	for i := range events.Len() {
		f.Add(string(events.Key(i)), string(events.Payload(i)))
	}

	for _, test := range badEvents {
		f.Add("", test.event)
	}

	for _, test := range valueTests {
		f.Add(`{"v":1}`, eventWith(connectorOf(test.system), test.schema, test.event))
	}

	f.Add(`{"v":1}`, "{\"op\":\"u\",\"before\":{\"v\":1},\"after\":{\"v\":[\n]}}")

	options := DecoderOptions{Placeholder: placeholder}
	experienced := NewDecoder(options)
	f.Fuzz(func(t *testing.T, key, payload string) {
		in, rows := oneMessage(key, payload), message.NewBatch()
		var results []string
		for _, decoder := range []*Decoder{NewDecoder(options), experienced, experienced} {
			rows.Clear()
			result := fmt.Sprint(decoder.Decode(rows, in, 0))
			if rows.Len() > 0 {
				result += describeRow(rows, 0)
				if !jsontext.Valid(rows.Payload(0)) || bytes.ContainsAny(rows.Payload(0), "\r\n") {
					t.Fatalf("the row is not one line of JSON: %q", rows.Payload(0))
				}
			}

			results = append(results, result)
		}

		if len(slices.Compact(results)) > 1 {
			t.Fatalf("the results differ: %q", results)
		}
	})
}
