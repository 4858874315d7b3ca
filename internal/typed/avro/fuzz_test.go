package avro

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"

	library "github.com/twmb/avro"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/message"
)

// FuzzDecode compares with the library: it must read the same value from the data and from our copy of it.
func FuzzDecode(f *testing.F) {
	text := recordOf("R", `a ["null","long","double","string","R"]`, `b `+arrayOf(`"int"`), `c {"type":"map","values":"bytes"}`, `d "float"`, `e `+color)
	schema, peer := mustParse(f, text), library.MustParse(text)
	f.Add(mustEncode(f, schema, `{"a":{"a":"x","b":[],"c":{},"d":0,"e":"RED"},"b":[1,-2],"c":{"k":"AA=="},"d":1.5,"e":"BLUE"}`))
	f.Add([]byte("\x00\x03\x04\x02\x04\x02\x06\x00\x00\x00\x00\x00\x00\x00")) // a block with its size

	codec := schema.NewCodec()
	f.Fuzz(func(t *testing.T, data []byte) {
		var want, got any
		decoded, err := codec.Decode(nil, data)
		// TestDecodingRefusesBadData pins surplus bytes and texts that are not UTF-8, and TestEachBranchReturns an infinity beside a string.
		if rest, peerErr := peer.Decode(data, &want); peerErr != nil || len(rest) > 0 || errors.Is(err, fields.ErrNotUTF8) || bytes.Contains(decoded, []byte("Infinity")) {
			return
		}

		if err != nil {
			t.Fatalf("refused %v: %v", want, err)
		}

		if _, err := peer.Decode(mustEncode(t, schema, string(decoded)), &got); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("%s became %v, %v; want %v", decoded, got, err, want)
		}
	})
}

// FuzzSchemas uses any input both as JSON and as Avro, with any two schemas.
func FuzzSchemas(f *testing.F) {
	for _, test := range exactValues {
		f.Add(test.schema, test.schema, []byte(test.data))
		f.Add(test.schema, test.schema, []byte(test.json))
	}

	for _, test := range evolutions {
		f.Add(test.writer, test.reader, []byte(test.json))
	}

	row := recordOf("Value", "total "+money+`,"default":"a"`, "next "+arrayOf(`["null","Value"]`))
	f.Add(`{"connect.name":"Envelope",`+recordOf("Envelope", "after "+row)[1:], "", []byte(`{"after":{"total":"1.50","next":[null]}}`))

	f.Fuzz(func(t *testing.T, writerText, readerText string, input []byte) {
		writer, err := Parse(writerText)
		if err != nil {
			return
		}

		codec := writer.NewCodec()
		if data, err := codec.Encode(nil, input, message.Row{}); err == nil {
			if _, err := codec.Decode(nil, data); err != nil {
				t.Fatalf("can't read its own %q: %v", data, err)
			}

			input = data
		}

		if reader, err := Parse(readerText); err == nil {
			if codec, err = NewResolvingCodec(writer, reader); err != nil {
				return
			}
		} else if events, err := writer.NewEventCodec(); err == nil {
			codec = events
		}

		if decoded, err := codec.Decode(nil, input); err == nil && !json.Valid(decoded) {
			t.Fatalf("not JSON: %s", decoded)
		}
	})
}

func FuzzFile(f *testing.F) {
	for _, compression := range []string{"none", "gzip", "snappy", "zstd"} {
		f.Add(fileOf(f, `["int","string"]`, compression, randomSync, block{2, "\x00\x02\x02\x02a"}, block{1, "\x00\x04"}))
	}

	options := Options{MaxMemory: 1 << 20, MaxRecordBytes: 1 << 10}
	f.Fuzz(func(t *testing.T, file []byte) {
		records, places, _ := readFile(file, typed.Place{}, options)
		if len(records) == 0 {
			return
		}

		if rest, _, err := readFile(file, places[0], options); !slices.Equal(rest, records[1:]) {
			t.Fatalf("resumed with %v, %v; want %v", rest, err, records[1:])
		}
	})
}
