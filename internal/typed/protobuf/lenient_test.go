package protobuf

import (
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/typed/codectest"
	"github.com/mqbridge/mqb/message"
)

// javaSchemas break rules of protoc.
var javaSchemas = []struct{ text, data, json string }{
	{`option (a.b) = 1; message M { option c = 2; oneof o { option (d) = {e: 1}; int32 a = 1 [(confluent.field_meta).doc = "x", lazy = true]; } }`, "\x08\x00", `{"a":0}`},
	{`import "google/type/date.proto"; import "google/type/date.proto"; message M { reserved 1; reserved "a"; int32 a = 1; }`, "\x08\x01", `{"a":1}`},
	{`message M { int32 userId = 1; int32 user_id = 2; }`, "\x08\x01\x10\x02", `{"userId":1,"user_id":2}`},
	{`message M { A a = 1; B b = 2; } enum A { NONE = 0; ON = 1; UP = 1; on = 2; } enum B { option allow_alias = true; NONE = 0 [(x) = 1]; }`, "\x08\x01", `{"a":"ON","b":"NONE"}`},
	{`message M { repeated Pair a = 1; message Pair { option map_entry = true; string key = 1; E value = 2; } } enum E { option allow_alias = true; X = 0; Y = 0; }`,
		"\x0a\x05\x0a\x01k\x10\x00", `{"a":{"k":"X"}}`},
	{`message M { repeated AEntry a = 1; message AEntry { option map_entry = true; int32 key = 1; } }`, "\x0a\x02\x08\x01", `{"a":[{"key":1}]}`},
	{`message M { repeated string a = 1 [packed = true]; repeated int32 b = 2 [packed = false]; }`, "\x0a\x01x\x10\x01", `{"a":["x"],"b":[1]}`},
	{`message M { int32 a = 1 [default = 5]; E e = 2; } enum E { X = 1; Y = 0; }`, "\x08\x00\x10\x00", `{"a":0,"e":"Y"}`},
	{`message M { int32 a = 1 [default = 5]; E e = 2; E f = 3 [default = Z]; } enum E { X = 1; Y = 0; Z = 2; }`, "", `{"a":5,"e":"X","f":"Z"}`},
}

func TestSchemasThatJavaAccepts(t *testing.T) {
	for _, test := range javaSchemas {
		file, err := compileFiles(map[string]string{"main.proto": `syntax = "proto3";` + test.text})
		if err != nil {
			t.Errorf("%s: %v", test.text, err)
			continue
		}

		codec := file.newMessage(file.plans["M"]).NewCodec()
		if got, err := codec.Decode(nil, []byte(test.data)); string(got) != test.json {
			t.Errorf("%s decodes %s, %v", test.text, got, err)
		}

		if got, err := codec.Encode(nil, []byte(test.json), message.Row{}); test.data != "" && string(got) != test.data {
			t.Errorf("%s encodes %q, %v", test.text, got, err)
		}
	}
}

func TestFieldMetaNeedsNoImport(t *testing.T) {
	file, err := compileFiles(map[string]string{"main.proto": `syntax = "proto3"; import "confluent/type/decimal.proto"; message M {` + price + `}`})
	if err != nil {
		t.Fatal(err)
	}

	if got := codectest.Describe(tableOf(file.plans["M"]).Columns); got != "a decimal(4,2)?" {
		t.Errorf("got %s", got)
	}
}

func TestOnlyNumbersWithAUnitBecomeTimes(t *testing.T) {
	for _, test := range []struct {
		name string
		unit message.Unit
		want string
	}{
		{"protobuf.Duration", message.Unit{Type: message.TypeInterval, Tick: time.Millisecond}, "00:00:19"},
		{"type.TimeOfDay", message.Unit{Type: message.TypeTime, Tick: time.Microsecond}, "00:00:00.019"},
		{"type.Date", message.Unit{Type: message.TypeDate, Tick: message.TickDay}, "2022-01-08"},
		{"protobuf.Timestamp", message.Unit{Type: message.TypeInstant, Tick: time.Millisecond}, "1970-01-01T00:00:19Z"},
	} {
		codec, payload := messageOf(t, "google."+test.name+" a = 1;").NewCodec(), []byte(`{"a":19000}`)
		if _, err := codec.Encode(nil, payload, message.Row{}); err == nil {
			t.Errorf("%s takes a bare number", test.name)
		}

		table := &message.Table{Columns: []message.Column{{Name: "a", Type: message.TypeInt, Unit: test.unit}}}
		data, err := codec.Encode(nil, payload, message.Row{Table: table})
		if got, _ := codec.Decode(nil, data); string(got) != `{"a":"`+test.want+`"}` {
			t.Errorf("%s: got %s, %v", test.name, got, err)
		}
	}
}
