package protobuf

import (
	"encoding/json"
	"regexp"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/mqbridge/mqb/message"
)

// stricter matches the errors for data that the library would change, or follow deeper.
// TestDecodingFollowsTheRulesOfTheFormat and TestHugeMessagesAreRefused pin them.
var stricter = regexp.MustCompile("more bits|another type|levels")

// FuzzDecode compares with the library: it must read the same message from the data and from our copy of it.
func FuzzDecode(f *testing.F) {
	schema := messageOf(f, `int32 a = 1; optional sint64 b = 2; repeated fixed32 c = 3; map<sint32, M> d = 4; map<string, E> e = 5; M f = 6;
		oneof o { M g = 7; bytes h = 8; double i = 9; } repeated string j = 10; float k = 11; repeated bool l = 12; google.protobuf.UInt64Value m = 100;`)
	codec := schema.NewCodec()
	codec.OnUnknownField = func(string, int32) error { return nil }

	for _, payload := range []string{`{"a":-1,"b":0,"c":[1,2],"d":{"-1":{"i":1.5},"2":{}}}`, `{"e":{"k":7},"f":{"h":"AA=="},"g":{"k":1},"j":["é"],"l":[true],"m":1}`} {
		data, _ := codec.Encode(nil, []byte(payload), message.Row{})
		f.Add(append(data, data...))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		decoded, err := codec.Decode(nil, data)
		want, got := dynamicpb.NewMessage(schema.root.descriptor), dynamicpb.NewMessage(schema.root.descriptor)
		if err != nil && stricter.MatchString(err.Error()) || !libraryReads(data, want) {
			return
		}

		if err != nil {
			t.Fatalf("refused %v: %v", want, err)
		}

		if copied, err := codec.Encode(nil, decoded, message.Row{}); err != nil || !libraryReads(copied, got) || !proto.Equal(got, want) {
			t.Fatalf("%s became %v, %v; want %v", decoded, got, err, want)
		}
	})
}

func libraryReads(data []byte, target proto.Message) bool {
	defer func() { _ = recover() }() // it panics if the key of a map entry repeats with another wire type

	return proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, target) == nil
}

// checkInput uses any input both as JSON and as Protobuf.
func checkInput(t *testing.T, codec *Codec, input []byte) {
	if decoded, err := codec.Decode(nil, input); err == nil && !json.Valid(decoded) {
		t.Fatalf("not JSON: %s", decoded)
	}

	if data, err := codec.Encode(nil, input, message.Row{}); err == nil {
		if _, err := codec.Decode(nil, data); err != nil {
			t.Fatalf("can't read its own %q: %v", data, err)
		}
	}
}

func FuzzValues(f *testing.F) {
	var codecs []*Codec
	for _, test := range exactValues {
		codecs = append(codecs, messageOf(f, test.body).NewCodec())
		f.Add([]byte(test.data))
		f.Add([]byte(test.json))
	}

	f.Fuzz(func(t *testing.T, input []byte) {
		for _, codec := range codecs {
			checkInput(t, codec, input)
		}
	})
}

func FuzzCompile(f *testing.F) {
	file, err := compileFiles(map[string]string{"main.proto": fuzzedSchema})
	if err != nil {
		f.Fatal(err)
	}

	descriptor, _ := proto.Marshal(protodesc.ToFileDescriptorProto(file.descriptor))
	f.Add(string(descriptor))
	f.Add(fuzzedSchema)
	for _, test := range javaSchemas {
		f.Add(`syntax = "proto3";` + test.text)
	}

	f.Fuzz(func(t *testing.T, content string) {
		file, err := compileFiles(map[string]string{"main.proto": content})
		if err != nil {
			return
		}

		if first, err := file.Message(""); err == nil {
			for _, input := range []string{"", "\x0a\x02\x08\x01\x10\x01\x18\x01", `{"a":{"1":{}},"b":0,"c":[1]}`} {
				checkInput(t, first.NewCodec(), []byte(input))
			}
		}
	})
}

const fuzzedSchema = `syntax = "proto3"; message M { map<int32, M> a = 1; oneof o { E b = 2; } repeated int32 c = 3; } enum E { Z = 0; }`
