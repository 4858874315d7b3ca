//go:build servers

package differential

import (
	"bytes"
	"testing"
)

// The fixtures contain numbers that a float64 cannot represent, the same names in
// different objects, and all kinds of escapes.
func TestJSONWrittenByPythonKeepsItsValues(t *testing.T) {
	for _, o := range outputs {
		for _, name := range []string{"ascii.jsonl", "utf8.jsonl"} {
			t.Run(o.name+", "+name, func(t *testing.T) {
				t.Parallel()
				out, files := o.make(t, "format: raw", "")
				runRoute(t, fileEndpoint(fixturePath(t, name), "format: json"), out, o.roll)
				sameValues(t, fixturePath(t, name), joinFiles(t, files()))
			})
		}
	}
}

// The payload is stored in an envelope as text or as a JSON value, and read again.
func TestJSONKeepsItsValuesThroughAnEnvelope(t *testing.T) {
	for _, format := range []string{"normal", "json"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			in := fixturePath(t, "ascii.jsonl")
			between, files := outputs[1].make(t, "format: "+format, ".jsonl")
			runRoute(t, fileEndpoint(in, "format: json"), between, outputs[1].roll)
			out, back := outputs[0].make(t, "format: raw", "")
			runRoute(t, fileEndpoint(joinFiles(t, files()), "format: "+format), out)
			sameValues(t, in, joinFiles(t, back()))
		})
	}
}

// The last line may lack a newline.
func TestRawLinesKeepEveryByte(t *testing.T) {
	plain := fixturePath(t, "utf8.jsonl")
	open := writeTemp(t, bytes.TrimSuffix(readFile(t, plain), []byte("\n")))
	for _, o := range outputs {
		for name, in := range map[string]string{"whole": plain, "the last line without an end": open} {
			t.Run(o.name+", "+name, func(t *testing.T) {
				t.Parallel()
				out, files := o.make(t, "format: raw", "")
				runRoute(t, fileEndpoint(in, "format: raw"), out, o.roll)
				sameBytes(t, plain, joinFiles(t, files()))
			})
		}
	}
}
