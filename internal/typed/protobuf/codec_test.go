package protobuf

import (
	"bytes"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/mqbridge/mqb/internal/typed/codectest"
	"github.com/mqbridge/mqb/message"
)

func compileFiles(files map[string]string) (*File, error) {
	return Compile("main.proto", func(path string) ([]byte, error) {
		if text, ok := files[path]; ok {
			return []byte(text), nil
		}

		return nil, fs.ErrNotExist
	})
}

// textOf declares the message M with a body. One that begins with "required" is proto2.
func textOf(body string) string {
	text := `syntax = "proto3";`
	if strings.HasPrefix(body, "required") {
		text = `syntax = "proto2";`
	}

	for path := range strings.FieldsSeq("google/protobuf/any google/protobuf/duration google/protobuf/struct google/protobuf/timestamp " +
		"google/protobuf/wrappers google/type/date google/type/timeofday confluent/meta confluent/type/decimal") {
		text += `import "` + path + `.proto";`
	}

	return text + "message M {" + body + "} enum E { ZERO = 0; ONE = 1; }"
}

func messageOf(t testing.TB, body string) *Message {
	t.Helper()
	file, err := compileFiles(map[string]string{"main.proto": textOf(body)})
	if err != nil {
		t.Fatal(err)
	}

	found, err := file.Message("")
	if err != nil {
		t.Fatal(err)
	}

	return found
}

// delimited returns a field with a length.
func delimited(number protowire.Number, content string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), content))
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want %q", err, text)
	}
}

const (
	minusOne = "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"
	anyField = `google.protobuf.Any a = 1;`
	price    = `confluent.type.Decimal a = 1 [(confluent.field_meta) = {params: [{key: "precision", value: "4"}, {key: "scale", value: "2"}]}];`
)

var exactValues = []struct{ body, json, data string }{
	{`int32 a = 1; optional bool b = 2; E c = 3; M d = 4; repeated M e = 5; bytes f = 6;`, `{"a":0,"b":null,"c":"ZERO","d":null,"e":[],"f":""}`, ""},
	{`optional int32 b = 2; uint64 a = 1;`, `{"b":0,"a":18446744073709551615}`, "\x08" + minusOne + "\x10\x00"},
	{`float a = 1;`, `{"a":-0.0}`, "\x0d\x00\x00\x00\x80"},
	{`repeated E a = 1;`, `{"a":["ONE","-1"]}`, delimited(1, "\x01"+minusOne)},
	{`oneof o { int32 a = 1; string b = 2; }`, `{"a":null,"b":""}`, "\x12\x00"},
	{`map<sint32, bool> a = 1;`, `{"a":{"-1":false}}`, delimited(1, "\x08\x01\x10\x00")},
	{`required group G = 1 { optional int32 x = 2 [default = 5]; } extensions 9; extend M { repeated int32 e = 9; }`, `{"g":{"x":null},"[M.e]":[1,2]}`, "\x0b\x0c\x48\x01\x48\x02"},
	{`google.protobuf.Int64Value a = 1;`, `{"a":0}`, "\x0a\x00"},
	{`google.protobuf.Timestamp a = 1;`, `{"a":"1969-12-31T23:59:59.000000001Z"}`, delimited(1, "\x08"+minusOne+"\x10\x01")},
	{`google.protobuf.Duration a = 1;`, `{"a":"-00:00:00.000000001"}`, delimited(1, "\x10"+minusOne)},
	{`google.protobuf.ListValue a = 1;`, `{"a":[null,{},2]}`, delimited(1, "\x0a\x02\x08\x00\x0a\x02\x2a\x00\x0a\x09\x11\x00\x00\x00\x00\x00\x00\x00\x40")},
	{`repeated google.type.Date a = 1;`, `{"a":["0000-02-29","0001-02-03"]}`, delimited(1, "\x10\x02\x18\x1d") + delimited(1, "\x08\x01\x10\x02\x18\x03")},
	{`google.type.TimeOfDay a = 1;`, `{"a":"01:02:03"}`, delimited(1, "\x08\x01\x10\x02\x18\x03")},
	{price, `{"a":"-1.29"}`, delimited(1, "\x0a\x02\xff\x7f\x10\x03\x18\x02")},
	{anyField, `{"a":{"@type":"x/M","a":null}}`, delimited(1, delimited(1, "x/M"))},
	{anyField, `{"a":{"@type":"x/google.protobuf.Empty"}}`, delimited(1, delimited(1, "x/google.protobuf.Empty"))},
	{anyField, `{"a":{"@type":"x/google.protobuf.BoolValue","value":true}}`, delimited(1, delimited(1, "x/google.protobuf.BoolValue")+"\x12\x02\x08\x01")},
	{anyField, `{"a":{"@type":"x/Other","@bytes":"CAE="}}`, delimited(1, delimited(1, "x/Other")+"\x12\x02\x08\x01")},
}

func TestValuesInBothDirections(t *testing.T) {
	for _, test := range exactValues {
		codec := messageOf(t, test.body).NewCodec()
		if got, err := codec.Decode([]byte("x"), []byte(test.data)); string(got) != "x"+test.json {
			t.Errorf("decoded %s, %v; want %s", got, err, test.json)
		}

		if got, err := codec.Encode([]byte("x"), []byte(test.json), message.Row{}); string(got) != "x"+test.data {
			t.Errorf("%s: encoded %q, %v; want %q", test.json, got, err, test.data)
		}
	}
}

func TestDecodingFollowsTheRulesOfTheFormat(t *testing.T) {
	for _, test := range []struct{ body, data, want string }{
		{`int32 a = 1;`, "\x08\x01\x08\xff\xff\xff\xff\x0f", `{"a":-1}`},
		{`repeated int32 a = 1;`, "\x08\x01\x0a\x02\x02\x03\x0a\x00\x08\x04", `{"a":[1,2,3,4]}`},
		{`M m = 1; repeated int32 a = 2;`, "\x0a\x02\x10\x01\x0a\x02\x10\x02", `{"m":{"m":null,"a":[1,2]},"a":[]}`},
		{`oneof o { M m = 1; int32 a = 2; }`, "\x0a\x02\x10\x01\x10\x05\x0a\x00", `{"m":{"m":null,"a":null},"a":null}`},
		{`map<int32, int32> a = 1;`, "\x0a\x04\x08\x02\x10\x01\x0a\x00\x0a\x04\x10\x07\x08\x02", `{"a":{"0":0,"2":7}}`},
		{`confluent.type.Decimal a = 1;`, delimited(1, "\x0a\x01\x05\x18"+minusOne), `{"a":"50"}`},
		{`required E a = 1;`, "\x08\x4d", `{"a":"77"}`},

		{`int32 a = 1;`, "\x08\x80\x80\x80\x80\x10", "field a: the number has more bits"},
		{`int32 a = 1;`, "\x0a\x00", "field a: the data has another type"},
		{`repeated string a = 1;`, "\x0a\x00\x0a\x01\xff", "field a[1]: the string is not valid UTF-8"},
		{`required int32 a = 1;`, "", "field a: is required"},
		{`google.protobuf.Timestamp a = 1;`, delimited(1, "\x10"+minusOne), "not a valid google.protobuf.Timestamp"},
	} {
		got, err := messageOf(t, test.body).NewCodec().Decode(nil, []byte(test.data))
		if test.want[0] != '{' {
			wantError(t, err, test.want)
		} else if string(got) != test.want {
			t.Errorf("got %s, %v; want %s", got, err, test.want)
		}
	}
}

func TestEncodingReadsTheStandardJSON(t *testing.T) {
	codec := messageOf(t, `int64 user_id = 1; E e = 2; google.protobuf.Duration d = 3; google.protobuf.Timestamp t = 4; string s = 5;`).NewCodec()
	data, err := codec.Encode(nil, []byte(`{"userId":"5","e":1,"d":"3600.5s","t":"9999-01-01T01:00:00.000000001+01:00","s":null}`), message.Row{})
	if got, _ := codec.Decode(nil, data); string(got) != `{"user_id":5,"e":"ONE","d":"01:00:00.5","t":"9999-01-01T00:00:00.000000001Z","s":""}` {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestEncodingRefusesWhatWouldChange(t *testing.T) {
	for _, test := range []struct{ body, json, want string }{
		{`M m = 1;`, `{"m":{"x":1}}`, "field m.x is not in the schema"},
		{`uint32 a = 1;`, `{"a":-1}`, "field a has the value -1"},
		{`repeated int32 a = 1;`, `{"a":[1,null]}`, "field a[1] is null"},
		{`oneof o { int32 a = 1; int32 b = 2; }`, `{"a":0,"b":0}`, "field b is in one oneof with a"},
		{`required E a = 1;`, `{}`, "field a is required"},
		{`required E a = 1;`, `{"a":7}`, "enum E"},
		{`google.protobuf.Struct a = 1;`, `{"a":{"id":9007199254740993}}`, "field a.id has the value 9007199254740993"},
		{`google.protobuf.Duration a = 1;`, `{"a":"1 mon"}`, "Duration"},
		{`google.protobuf.Timestamp a = 1;`, `{"a":"soon"}`, "Timestamp"},
		{`google.type.Date a = 1;`, `{"a":"2024-01-31T12:00:00"}`, "Date"},
		{price, `{"a":100}`, "decimal(4,2)"},
		{price, `{"a":1.005}`, "1.005"},
		{anyField, `{"a":{"@type":"x/Other","b":1}}`, "which the schema lacks"},
	} {
		got, err := messageOf(t, test.body).NewCodec().Encode([]byte("x"), []byte(test.json), message.Row{})
		if wantError(t, err, test.want); string(got) != "x" {
			t.Errorf("%s: left %q", test.json, got)
		}
	}
}

func TestUnknownFieldsAreRefusedOrReported(t *testing.T) {
	codec, data := messageOf(t, `M m = 1;`).NewCodec(), []byte("\x0a\x02\x38\x01\x43\x08\x01\x44")
	_, err := codec.Decode(nil, data)
	wantError(t, err, "M has no field with the number 8")

	var seen []string
	codec.OnUnknownField = func(name string, number int32) error {
		seen = append(seen, fmt.Sprint(name, number))
		return nil
	}

	if got, err := codec.Decode(nil, data); string(got) != `{"m":{"m":null}}` || !slices.Equal(seen, []string{"M8", "M7"}) {
		t.Errorf("got %s, %v, and saw %v", got, err, seen)
	}
}

const (
	orderBody = price + `uint64 id = 2; optional string email = 3; google.protobuf.Timestamp at = 4; E state = 5; map<string, double> rates = 6;
		message Item { repeated sint32 sizes = 1; google.protobuf.BytesValue tag = 2; } repeated Item items = 7; M parent = 8;`
	orderJSON = `{"a":"12.50","id":123456789,"email":"ada@example.com","at":"2024-01-31T12:00:00.123456Z","state":"ONE","rates":{"eur":1.0,"usd":1.25},` +
		`"items":[{"sizes":[1,-2],"tag":"AAE="}],"parent":null}`
)

func TestTable(t *testing.T) {
	want := "a decimal(4,2)?, id unsigned integer(64,0), email text?, at timestamp with time zone(0,9)?, state text, rates map<text, float(64,0)>, " +
		"items list<{sizes array<integer(32,0)>, tag bytes in base64?}>, parent json?"
	if got := codectest.Describe(messageOf(t, orderBody).Table().Columns); got != want {
		t.Errorf("got %s", got)
	}
}

func TestCodecDoesNotAllocate(t *testing.T) {
	var data, decoded []byte
	codec, payload := messageOf(t, orderBody).NewCodec(), []byte(orderJSON)
	allocations := testing.AllocsPerRun(10, func() {
		data, _ = codec.Encode(data[:0], payload, message.Row{Table: codec.Table()})
		decoded, _ = codec.Decode(decoded[:0], data)
	})
	if allocations > 0 || !bytes.Equal(decoded, payload) {
		t.Errorf("%v allocations for %s", allocations, decoded)
	}
}

func TestHugeMessagesAreRefused(t *testing.T) {
	deep := ""
	for range maxDepth {
		deep = delimited(1, deep)
	}

	for _, test := range []struct {
		body, data, want string
		maxMiB           uint64 // a buffer leaves five times its size as garbage
	}{
		{`bytes a = 1;`, "\x0a" + minusOne, "cut off", 1},
		{`M m = 1;`, deep, "300 levels", 1},
		{``, strings.Repeat("\x0b", 1<<20), "not Protobuf", 1},
		{`confluent.type.Decimal a = 1;`, delimited(1, "\x18\xff\xff\xff\x7f"), "1000 digits", 1},
		{`string a = 1;`, delimited(1, strings.Repeat("\x00", 12<<20)), "larger than", 1},
		{`int32 a = 1;`, strings.Repeat("\x08\x00", 3<<20), "2097152 values", 220},
		{`repeated M ` + strings.Repeat("x", 1000) + ` = 1;`, strings.Repeat("\x0a\x00", 200_000), "larger than", 450},
	} {
		codec, data := messageOf(t, test.body).NewCodec(), []byte(test.data)
		codectest.Refuses(t, test.want, test.maxMiB, func() error {
			_, err := codec.Decode(nil, data)
			return err
		})
	}
}

func BenchmarkCodec(b *testing.B) {
	codec, payload := messageOf(b, orderBody).NewCodec(), []byte(orderJSON)
	data, _ := codec.Encode(nil, payload, message.Row{})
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
