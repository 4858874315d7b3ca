package format

import (
	"errors"
	"io"
	"sync/atomic"
)

// chunkBytes is the size of a read, and the maximum amount of text that format detection looks at.
const chunkBytes = 64 << 10

// ErrTorn means that the content is incomplete, unless more is written.
var ErrTorn = errors.New("ends too early")

// Findings are what a text reader learns about the text it decodes. They are set before
// the first byte of the text can be read.
type Findings struct {
	Encoding atomic.Pointer[string] // nil for UTF-8
	Values   atomic.Bool            // valueSplitter has put each JSON value on its own line
}

// NewTextReader converts a text to UTF-8. If the format reads JSON values that span lines, it also
// puts each value on its own line. After io.EOF or ErrTorn, reading continues if source has more.
func NewTextReader(c Config, source io.Reader, found *Findings) io.Reader {
	text := newTranscoder(source, c.Encoding, found)
	if c.splitsValues() {
		return newValueSplitter(text, found)
	}

	return text
}

// IsPlain reports whether records can be read from the file directly. Other files need
// NewTextReader. decided is false while the file is too short to tell.
func (c Config) IsPlain(f io.ReaderAt) (plain, decided bool) {
	if d, err := newDecoder(c.Encoding); err != nil || d != nil {
		return false, true
	}

	for size := 4 << 10; ; size = chunkBytes {
		head := make([]byte, size)
		n, err := f.ReadAt(head, 0)
		marked, unfinished := markedEncoding(head[:n])
		if marked != "" && marked != "utf-8" {
			return false, true
		}

		if !c.splitsValues() {
			return true, !unfinished
		}

		framing := framingOf(head[:n])
		if framing != unknownFraming || err != nil || size == chunkBytes {
			return framing != byValue, framing != unknownFraming || size == chunkBytes
		}
	}
}

// splitsValues reports whether the format also reads JSON values that are not on lines.
func (c Config) splitsValues() bool {
	f := c.Name()
	return (f == Auto || f == Normal || f == JSON) && string(c.DelimiterBytes()) == "\n"
}
