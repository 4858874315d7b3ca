package avro

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/message"
)

func mustParse(t testing.TB, text string, references ...string) *Schema {
	t.Helper()
	schema, err := Parse(text, references...)
	if err != nil {
		t.Fatal(err)
	}

	return schema
}

// recordOf takes fields such as `id "long","default":1`.
func recordOf(name string, members ...string) string {
	var list []string
	for _, member := range members {
		name, rest, _ := strings.Cut(member, " ")
		list = append(list, fmt.Sprintf(`{"name":%q,"type":%s}`, name, rest))
	}

	return fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(list, ","))
}

func logical(base, name string) string {
	return fmt.Sprintf(`{"type":%q,"logicalType":%q}`, base, name)
}

func connectNamed(base, name string) string {
	return fmt.Sprintf(`{"type":%q,"connect.name":%q}`, base, name)
}

// connectDecimal is a decimal without a precision, as Confluent's AvroConverter describes it.
func connectDecimal(scale int) string {
	return fmt.Sprintf(`{"type":"bytes","logicalType":"decimal","precision":64,"scale":%d,`+
		`"connect.name":"org.apache.kafka.connect.data.Decimal","connect.parameters":{"scale":"%[1]d"}}`, scale)
}

func arrayOf(items string) string { return `{"type":"array","items":` + items + `}` }

func long(number int64) string { return string(binary.AppendVarint(nil, number)) }

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want %q", err, text)
	}
}

func mustEncode(t testing.TB, schema *Schema, payload string) []byte {
	t.Helper()
	data, err := schema.NewCodec().Encode(nil, []byte(payload), message.Row{})
	if err != nil {
		t.Fatalf("%s: %v", payload, err)
	}

	return data
}

const (
	money    = `{"type":"bytes","logicalType":"decimal","precision":6,"scale":2}`
	duration = `{"type":"fixed","name":"D","size":12,"logicalType":"duration"}`
	color    = `{"type":"enum","name":"Color","symbols":["RED","BLUE"]}`
)

var linkedList = recordOf("List", `next ["null","List"]`)

var exactValues = []struct{ schema, json, data string }{
	{`"long"`, `-9223372036854775808`, long(-1 << 63)},
	{`"float"`, `"-Infinity"`, "\x00\x00\x80\xff"},
	{`"string"`, `"é\n"`, "\x06é\n"},
	{`"bytes"`, `""`, "\x00"},
	{money, `"-1.29"`, "\x04\xff\x7f"},
	{logical("bytes", "big-decimal"), `"1.50"`, "\x08\x04\x00\x96\x04"},
	{logical("int", "date"), `"infinity"`, long(1<<31 - 1)},
	{logical("long", "timestamp-nanos"), `"1969-12-31T23:59:59.999999999Z"`, long(-1)},
	{logical("long", "local-timestamp-nanos"), `"1970-01-01T00:00:00.000000001"`, long(1)},
	{logical("long", "date"), `5`, long(5)},
	{`{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}`, `"30313233-3435-3637-3839-616263646566"`, "0123456789abcdef"},
	{duration, `"1 year 2 mons 3 days 00:00:00.004"`, "\x0e\x00\x00\x00\x03\x00\x00\x00\x04\x00\x00\x00"},
	{connectNamed("long", "io.debezium.time.MicroTime"), `"-838:59:59"`, long(-3020399e6)},
	{connectNamed("long", "io.debezium.time.MicroTimestamp"), `"infinity"`, long(9223372036825200000)},
	{connectNamed("int", "io.debezium.time.Date"), `"1970-01-03"`, long(2)},
	{connectNamed("string", "io.debezium.time.ZonedTimestamp"), `"2024-01-31T12:00:00Z"`, "\x282024-01-31T12:00:00Z"},
	{connectNamed("string", "io.debezium.data.Json"), `{"a":1}`, "\x0e" + `{"a":1}`},
	{`{"type":"bytes","connect.name":"org.apache.kafka.connect.data.Decimal","connect.parameters":{"scale":"3"}}`, `"0.005"`, "\x02\x05"},
	{`{"connect.name":"io.debezium.data.VariableScaleDecimal",` + recordOf("V", `scale "int"`, `value "bytes"`)[1:], `"0.10"`, "\x04\x02\x0a"},
	{connectDecimal(127), `"0.` + strings.Repeat("0", 126) + `5"`, "\x02\x05"},
	{connectDecimal(-2), `"-500"`, "\x02\xfb"},
	{`{"type":"long","logicalType":"custom-decimal","precision":38,"scale":2}`, `"-1.50"`, long(-150)},
	{logical("bytes", "decimal"), `"BQ=="`, "\x02\x05"},
	{recordOf("", `1-é ["null","long"],"order":"IGNORE"`), `{"1-é":7}`, "\x02\x0e"},
	{"// it's \"old\n" + recordOf("R", `a//b /* " */ "int"`), `{"a//b":7}`, "\x0e"},
	{recordOf("R", `a "Color","aliases":["b"]`, "b "+color, "c "+color), `{"a":"BLUE","b":"RED","c":"RED"}`, "\x02\x00\x00"},
	{recordOf("R", `a ["null","int"],"logicalType":"date"`, `b "array","items":"int"`), `{"a":"1970-01-01","b":[]}`, "\x02\x00\x00"},
	{linkedList, `{"next":{"next":null}}`, "\x02\x00"},
	{`{"type":"map","values":` + arrayOf(color) + `}`, `{"k":["BLUE","RED"]}`, "\x02\x02k\x04\x02\x00\x00\x00"},
	{arrayOf(`"null"`), `[null,null]`, "\x04\x00"},
}

func TestValuesInBothDirections(t *testing.T) {
	for _, test := range exactValues {
		codec := mustParse(t, test.schema).NewCodec()
		if got, err := codec.Decode([]byte("x"), []byte(test.data)); string(got) != "x"+test.json {
			t.Errorf("%s: decoded %s, %v; want %s", test.schema, got, err, test.json)
		}

		if got, err := codec.Encode([]byte("x"), []byte(test.json), message.Row{}); string(got) != "x"+test.data {
			t.Errorf("%s: encoded %q, %v; want %q", test.schema, got, err, test.data)
		}
	}
}

func TestUnionTakesTheBranchThatKeepsTheValue(t *testing.T) {
	for _, test := range []struct{ first, wanted, json string }{
		{`"int"`, `"long"`, `2147483648`},
		{`"double"`, `"long"`, `9007199254740993`},
		{`"double"`, `"long"`, `5`},
		{`"long"`, `"double"`, `5.0`},
		{`"float"`, `"double"`, `0.1`},
		{`"string"`, `"double"`, `1.50`},
		{`"long"`, `"string"`, `"5"`},
		{`"double"`, `"string"`, `"NaN"`},
		{`"bytes"`, `"string"`, `"abcd"`},
		{`"string"`, color, `"RED"`},
		{color, `"string"`, `"GREEN"`},
		{money, `"string"`, `"1.5"`},
		{logical("int", "date"), `"long"`, `5`},
		{logical("int", "date"), logical("long", "timestamp-millis"), `"2024-01-31T00:00:00Z"`},
		{recordOf("A", `x "string"`, `y ["null","int"]`), recordOf("B", `x "long"`, `y ["null","int"]`), `{"x":1}`},
		{recordOf("A", `x "long"`, `y "int","default":0`), recordOf("B", `x "long"`), `{"x":1}`},
		{recordOf("A", `x "long"`), `{"type":"map","values":"long"}`, `{"x":1,"y":2}`},
	} {
		if data := mustEncode(t, mustParse(t, "["+test.first+","+test.wanted+"]"), test.json); data[0] != 2 {
			t.Errorf("%s became %s, want %s", test.json, test.first, test.wanted)
		}
	}
}

func TestEncodingUsesDefaultsAndAliases(t *testing.T) {
	schema := mustParse(t, recordOf("R", `id "long","aliases":["key"]`, `note ["string","null"]`, `late ["null","int"],"default":7`,
		`raw "bytes","default":"\u00ff"`, `at `+logical("long", "timestamp-millis"), `tags {"type":"map","values":"double"},"default":{"default":1}`,
		`inner `+recordOf("I", `a `+arrayOf(color)+`,"default":["BLUE"]`)+`,"default":{}`))

	got, err := schema.NewCodec().Decode(nil, mustEncode(t, schema, ` {"at": 1500, "k\u0065y": "12"} `))
	if want := `{"id":12,"note":null,"late":7,"raw":"/w==","at":"1970-01-01T00:00:01.5Z","tags":{"default":1.0},"inner":{"a":["BLUE"]}}`; string(got) != want {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestEncodingRefusesWhatWouldChange(t *testing.T) {
	for _, test := range []struct{ field, json, want string }{
		{`"int"`, `{"a":1,"b":null}`, "field b is not in the schema"},
		{`"int","aliases":["b"]`, `{"a":1,"b":2}`, "field b occurs twice"},
		{`"string","default":null`, `{}`, "field a is missing"},
		{`"int","default":1`, `{"a":null}`, "field a is null"},
		{`["null",` + arrayOf(`"int"`) + `]`, `{"a":[1,null]}`, "field a[1] is null"},
		{`["null","string",` + recordOf("I", `x "int"`) + `]`, `{"a":{"x":1,"y":2}}`, "field a.y is not in the schema"},
		{`["int","float"]`, `{"a":1.23456789012}`, "doesn't fit [int, float]"},
		{`"int"`, `{"a":2147483648}`, "field a has the value 2147483648"},
		{money, `{"a":1.005}`, "field a has the value 1.005"},
		{color, `{"a":"red"}`, "enum Color"},
		{duration, `{"a":"-1 days"}`, "duration"},
		{duration, `{"a":"00:00:00.0001"}`, "duration"},
		{`{"type":"fixed","name":"F","size":2}`, `{"a":"AA=="}`, "fixed F"},
		{logical("long", "timestamp-millis"), `{"a":"2024-01-31T12:00:00.0001Z"}`, "timestamp-millis"},
		{`"int"`, `[1]`, "the payload has the value [1]"},
		{`"int"`, `{"a":1`, "not JSON"},
	} {
		got, err := mustParse(t, recordOf("R", "a "+test.field)).NewCodec().Encode([]byte("x"), []byte(test.json), message.Row{})
		if wantError(t, err, test.want); string(got) != "x" || strings.Contains(fmt.Sprint(err), "on_inexact") {
			t.Errorf("%s: left %q, or names a setting that codecs lack: %v", test.json, got, err)
		}
	}
}

func TestDecodingRefusesBadData(t *testing.T) {
	for _, test := range []struct{ field, data, want string }{
		{`"int"`, "\x02\x02", "ends after 1 of 2 bytes"},
		{`"int"`, long(1 << 31), "field a: a number has more bits"},
		{`"long"`, strings.Repeat("\xff", 9) + "\x02", "more bits"},
		{`"boolean"`, "\x02", "not a boolean"},
		{color, long(-1), "no index -1"},
		{arrayOf(`"string"`), "\x04\x00\x02\xff\x00", "field a[1]: the string is not valid UTF-8"},
	} {
		got, err := mustParse(t, recordOf("R", "a "+test.field)).NewCodec().Decode([]byte("x"), []byte(test.data))
		if wantError(t, err, test.want); string(got) != "x" {
			t.Errorf("%q: left %q", test.data, got)
		}
	}
}

func TestEncodingFollowsTheRow(t *testing.T) {
	cell := message.Column{Spelling: message.SpellingCell}
	batch := message.NewBatch()
	batch.Append([]byte(`{"doc":null,"raw":"\\x00ff","count":"","list":"[1]"}`), 0, 0)
	batch.SetRow(0, message.Row{Table: &message.Table{Rest: &cell, Columns: []message.Column{
		{Name: "raw", Type: message.TypeBytes, Spelling: message.SpellingHex}, {Name: "doc", Type: message.TypeJSON}, {Name: "large"},
	}}})
	batch.NoteJSONNull(1)

	codec := mustParse(t, recordOf("R", `raw ["string","bytes"]`, `doc ["null",{"type":"string","sqlType":"JSON"}]`, `count ["null","int"]`, `list `+arrayOf(`"int"`))).NewCodec()
	if got, err := codec.Encode(nil, batch.Payload(0), batch.Row(0)); string(got) != "\x02\x04\x00\xff\x02\x08null\x00\x02\x02\x00" {
		t.Errorf("got %q, %v", got, err)
	}

	batch.NoteUnchanged(2)
	_, err := codec.Encode(nil, batch.Payload(0), batch.Row(0))
	wantError(t, err, "field large: was left out")
}

var evolutions = []struct{ writer, reader, json, want string }{
	{
		recordOf("Old", `a "int"`, `gone `+arrayOf(`"string"`), `b "float"`),
		`{"aliases":["Old"],` + recordOf("New", `c "double","aliases":["b"]`, `added `+money+`,"default":"\u0001"`, `a ["null","long"]`)[1:],
		`{"a":1,"gone":["x"],"b":0.5}`, `{"c":0.5,"added":"0.01","a":1}`,
	},
	{linkedList, recordOf("List", `n "int","default":1`, `next ["List","null"]`), `{"next":{"next":null}}`, `{"n":1,"next":{"n":1,"next":null}}`},
	{color, `{"type":"enum","name":"Color","symbols":["OTHER","RED"],"default":"OTHER"}`, `"BLUE"`, `"OTHER"`},
	{`["null","string"]`, `"bytes"`, `"a"`, `"YQ=="`},
	{`"int"`, `["float","long"]`, `16777217`, `16777217`},
	{logical("long", "timestamp-millis"), logical("long", "timestamp-micros"), `1000`, `"1970-01-01T00:00:01Z"`},

	{color, `{"type":"enum","name":"Color","symbols":["RED"]}`, `"BLUE"`, "error: lacks the symbol BLUE"},
	{`["null","string"]`, `"string"`, `null`, "error: null can't be read as string"},
	{`"long"`, `"double"`, `9007199254740993`, "error: can't hold 9007199254740993"},
	{`"long"`, `"int"`, `1`, "error: long can't be read as int"},
	{money, strings.Replace(money, ":2", ":3", 1), `1`, "error: decimal(6,2) can't be read as decimal(6,3)"},
	{recordOf("R"), recordOf("R", `a "int"`), `{}`, "error: field a: the writer's schema lacks it"},
}

func TestResolution(t *testing.T) {
	for _, test := range evolutions {
		var got []byte
		writer := mustParse(t, test.writer)
		codec, err := NewResolvingCodec(writer, mustParse(t, test.reader))
		if err == nil {
			got, err = codec.Decode(nil, mustEncode(t, writer, test.json))
		}

		if text, isError := strings.CutPrefix(test.want, "error: "); isError {
			wantError(t, err, text)
		} else if string(got) != test.want {
			t.Errorf("got %s, %v; want %s", got, err, test.want)
		}
	}
}

var orderSchema = recordOf("Order", `id "long"`, `customer "string"`, `email ["null","string"]`, `total `+money, `weight "double"`, `paid "boolean"`,
	`at `+logical("long", "timestamp-micros"), `color `+color, `items `+arrayOf(recordOf("Item", `sku ["long","string"]`, `count "int"`)))

const orderJSON = `{"id":123456789,"customer":"Ada Lovelace","email":"ada@example.com","total":"1234.50","weight":2.75,"paid":true,` +
	`"at":"2024-01-31T12:00:00.123456Z","color":"BLUE","items":[{"sku":"A-100","count":2},{"sku":77,"count":1}]}`

func TestCodecDoesNotAllocate(t *testing.T) {
	writer := mustParse(t, orderSchema)
	resolving, err := NewResolvingCodec(writer, mustParse(t, `{"doc":"new",`+orderSchema[1:]))
	if err != nil {
		t.Fatal(err)
	}

	var data, plain, resolved []byte
	codec, payload := writer.NewCodec(), []byte(orderJSON)
	allocations := testing.AllocsPerRun(10, func() {
		data, _ = codec.Encode(data[:0], payload, message.Row{Table: codec.Table()})
		plain, _ = codec.Decode(plain[:0], data)
		resolved, _ = resolving.Decode(resolved[:0], data)
	})
	if allocations > 0 || !bytes.Equal(plain, payload) || !bytes.Equal(resolved, payload) {
		t.Errorf("%v allocations for %s and %s", allocations, plain, resolved)
	}
}

func BenchmarkCodec(b *testing.B) {
	schema := mustParse(b, orderSchema)
	codec, payload, data := schema.NewCodec(), []byte(orderJSON), mustEncode(b, schema, orderJSON)
	var out []byte

	b.Run("decode", func(b *testing.B) {
		for b.Loop() {
			out, _ = codec.Decode(out[:0], data)
		}
	})
	b.Run("encode", func(b *testing.B) {
		for b.Loop() {
			out, _ = codec.Encode(out[:0], payload, message.Row{})
		}
	})
}
