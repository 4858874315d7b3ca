package objectstore

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/internal/codec"
	"github.com/mqbridge/mqb/internal/crypt"
)

func testInputConformance(t *testing.T, store testStore) {
	sourcetest.Run(t, sourcetest.Harness{Records: 40, New: func(t *testing.T) *sourcetest.Subject {
		prefix, objects := store.newPrefix(t), 0
		add := func(content string) {
			prefix.write(fmt.Sprintf("%04d.jsonl", objects), content)
			objects++
		}

		const line = `{"n":%d,"text":"some padding that makes three megabytes of fewer records"}`
		return &sourcetest.Subject{
			Open: func(t *testing.T) connectors.Source {
				spec, registry, err := decodeTestRoute("input: {" + prefix.input("format: strict_json,") + "}\noutput: {'null': {}}")
				check(t, err)
				sourcetest.Declare(t, Type().DeclaredInput(spec.Input.Config))
				source, err := registry.Source(spec, connectors.Env{})
				check(t, err)
				return source
			},
			Append: func(_ *testing.T, from, n int) {
				add(numberedLines(line, from, n-n/3))
				add(numberedLines(line, from+n-n/3, n/3))
			},
			Payload:   func(i int) []byte { return fmt.Appendf(nil, line, i) },
			AppendBad: func(*testing.T) { add("not JSON\n") },
			Replace:   func(*testing.T) { prefix.write("0000.jsonl", numberedLines(line, 100, 20)) },
			Ends:      true, Resumes: true,
		}
	}})
}

func pack(t *testing.T, text string, compression codec.Codec, key string, layout crypt.Layout) string {
	t.Helper()
	var config *crypt.Config
	if key != "" {
		config = &crypt.Config{Key: key, KeyID: "default", Cipher: "aes256gcm"}
	}

	keys, err := config.Keys()
	check(t, err)
	packer, err := crypt.NewPacker(keys, compression, layout)
	check(t, err)
	defer packer.Close()

	var packed bytes.Buffer
	check(t, packer.Add(&packed, []byte(text)))
	check(t, packer.EndMember(&packed))
	return packed.String()
}

func TestInputConfiguration(t *testing.T) {
	t.Parallel()
	pair := func(input, output string) string {
		return "input: {object_store: {url: " + input + "}}\noutput: {object_store: {url: " + output + "}}"
	}

	const loop = "the input reads this output"
	for text, want := range map[string]string{
		pair("'s3://b/p'", "'s3://b/p'"):                            loop,
		pair("'s3://b'", "'s3://k:s@b/p/q'"):                        loop,
		pair("'s3://b/p/2026'", "'s3://b/p'"):                       loop,
		pair("'s3://b/**/*.jsonl'", "'s3://b/p'"):                   loop,
		pair("'s3://b/**/*.csv'", "'s3://b/p'"):                     "",
		pair("'s3://b/p'", "'s3://b/p2'"):                           "",
		pair("'s3://b/p/in'", "'s3://b/p'"):                         "",
		pair("'s3://b/p'", "'s3://b/p?endpoint=http://other'"):      "",
		pair("'s3://b/*[a'", "'s3://c'"):                            "not a valid pattern",
		pair("'s3://b', encoding: klingon", "'s3://c'"):             "encoding",
		pair("'s3://b'", "'s3://c', delimiter: x"):                  "delimiter: is supported only on inputs",
		pair("'s3://b'", "'s3://c', partitions: 2"):                 "partitions: is supported only on inputs",
		pair("'s3://b', cursor_id: c", "'s3://c', format: raw"):     "",
		pair("'s3://b'", "'s3://c', polling_interval_ms: 1000"):     "",
		pair("'s3://b', checkpoint_store: coordinator", "'s3://c'"): "",

		"input: {file: {path: a}}\noutput: {fanout: [{object_store: {url: 's3://b/p'}}, {object_store: {url: 's3://b/p/q'}}]}": "",
	} {
		if _, _, err := decodeTestRoute(text); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s\n%v, want %q", text, err, want)
		}
	}
}
