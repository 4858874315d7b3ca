package format

import (
	"bytes"
	"testing"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// FuzzJSONLinesPassTheStartCheck checks that valid lines are never refused, wherever a block ends, and
// that every other text gets a message without a panic.
func FuzzJSONLinesPassTheStartCheck(f *testing.F) {
	for _, text := range []string{"{\"a\":1}\r\n{\"a\":\"#\"}", "// x\n{\"a\":1}", "{\"a\":1}\r{\"a\":2}", `{"a":-Infinity}`, "[1, ]", `{"a":`, "\n 1\n"} {
		f.Add([]byte(text))
	}

	f.Fuzz(func(t *testing.T, text []byte) {
		isValid := true
		for line := range bytes.Lines(text) {
			if at, problem := jsontext.Check(line); problem != jsontext.OK {
				_, isValid = JSONError(line, at, problem), false
			}
		}

		for n := range min(len(text), 200) + 1 {
			if err := CheckJSONStart(text[:n], true, n == len(text)); err != nil && isValid {
				t.Fatalf("%q of %q: %v", text[:n], text, err)
			}
		}
	})
}

// FuzzValueLinesFindEachValue compares ValueLines with a splitter that gets one byte at a time.
func FuzzValueLinesFindEachValue(f *testing.F) {
	for _, text := range []string{"[\n{\"a\":1},\n\n{\"a\":\n2 3},{}]", "\ufeff{\n\"a\":\"x\ny\"}\r\n{}", "[{"} {
		f.Add([]byte(text))
	}

	f.Fuzz(func(t *testing.T, text []byte) {
		if name, unfinished := markedEncoding(text); unfinished || name != "" && name != "utf-8" {
			return
		}

		lines := NewValueLines(Config{}, bytes.NewReader(text))
		var splitter valueSplitter
		offset, line := int64(0), int64(1)
		for _, c := range bytes.TrimPrefix(text, BOM) {
			n, _ := splitter.splitValues(make([]byte, maxSplitGrowth), []byte{c})
			if offset += int64(n); n > 0 && lines.Line(offset-1) != line {
				t.Fatalf("%q: byte %d is in line %d, want %d", text, offset-1, lines.Line(offset-1), line)
			}

			if c == '\n' {
				line++
			}
		}
	})
}
