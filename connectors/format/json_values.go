package format

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// valueSplitter is a reader that puts each JSON value of another reader on its own line. It does so if
// the text begins with an array of records, or with an object that spans lines. Elements of
// top-level arrays are values. Any other text passes unchanged. Like transcoder, it always starts
// at the beginning.
//
// It follows only strings and brackets. The reader of the lines checks the values.
type valueSplitter struct {
	source   io.Reader
	input    *bufio.Reader // of io.Reader
	framing  framing
	findings *Findings

	array    bool // inside an array at the top level
	depth    int  // open brackets of the value
	inValue  bool // the value has a first byte
	inString bool
	escaped  bool
	sawSpace bool // white space came after last
	last     byte // byte of the value
}

func newValueSplitter(f io.Reader, found *Findings) *valueSplitter {
	return &valueSplitter{source: f, input: bufio.NewReaderSize(f, chunkBytes), findings: found}
}

// framing says how the records of a text are separated.
type framing uint8

const (
	unknownFraming framing = iota
	byLine
	byValue
)

// framingOf detects the framing from the beginning of a text. The answer stays the same when the
// text grows, so every run decides the same.
func framingOf(head []byte) framing {
	head = bytes.TrimPrefix(head, BOM)
	open := jsontext.SkipSpace(head, 0)
	next := jsontext.SkipSpace(head, min(open+1, len(head)))
	switch {
	case open == len(head):
		return unknownFraming
	case head[open] != '[' && head[open] != '{':
		return byLine
	case next == len(head):
		return unknownFraming
	}

	lineEnds := bytes.IndexByte(head[open:next], '\n') >= 0
	if head[open] == '[' {
		// An array of numbers or strings on one line may be a record, such as a row.
		if strings.IndexByte("{]", head[next]) >= 0 || lineEnds && strings.IndexByte(`["-0123456789tfn`, head[next]) >= 0 {
			return byValue
		}

		return byLine
	}

	if head[next] != '"' {
		return byLine
	}

	inString, depth := false, 0
	for i := open; i < len(head); i++ {
		switch c := head[i]; {
		case c == '\n':
			return framingAfterLineEnd(head[open:], i-open)
		case c == '"':
			inString = !inString
		case inString && c == '\\':
			i++
		case inString:
		case c == '{':
			depth++
		case c == '}':
			if depth--; depth == 0 {
				return byLine
			}
		}
	}

	return unknownFraming
}

// framingAfterLineEnd decides what a line end inside the first object means. Either the object
// spans lines, or its line is damaged and the next one begins another record.
func framingAfterLineEnd(object []byte, lineEnd int) framing {
	next := jsontext.SkipSpace(object, lineEnd)
	if next == len(object) {
		return unknownFraming
	}

	if _, problem := jsontext.Check(object[:next+1]); problem != jsontext.OK && problem != jsontext.UnexpectedEnd {
		return byLine
	}

	return byValue
}

// Read implements io.Reader.
func (s *valueSplitter) Read(p []byte) (int, error) {
	if s.framing == unknownFraming {
		if err := s.detectFraming(); err != nil {
			return 0, err
		}
	}

	if s.framing == byLine {
		return readThrough(s.source, &s.input, p)
	}

	for {
		text, _ := s.input.Peek(s.input.Buffered())
		n, taken := s.splitValues(p, text)
		if _, err := s.input.Discard(taken); err != nil {
			return 0, err
		}

		if n > 0 {
			return n, nil
		}

		if err := bufferMore(s.input); err != nil {
			if errors.Is(err, io.EOF) && (s.array || s.depth > 0) {
				err = &connectors.Error{
					Class: connectors.ClassData,
					Err:   fmt.Errorf("the JSON text %w: an array or object is not closed", ErrTorn),
					Hint:  "the records before it were read; check that the file is complete",
				}
			}

			return 0, err
		}
	}
}

func (s *valueSplitter) detectFraming() error {
	for {
		head, _ := s.input.Peek(s.input.Buffered())
		if s.framing = framingOf(head); s.framing != unknownFraming {
			if s.framing == byLine {
				return nil
			}

			s.findings.Values.Store(true)
			_, err := s.input.Discard(len(head) - len(bytes.TrimPrefix(head, BOM)))
			return err
		}

		err := bufferMore(s.input)
		switch {
		case err == nil:
		case errors.Is(err, bufio.ErrBufferFull), errors.Is(err, io.EOF) && len(head) > 0:
			s.framing = byLine
			return nil
		default:
			return err
		}
	}
}

// maxSplitGrowth is the maximum number of bytes that splitValues writes for one byte: a space, the
// byte and a line end.
const maxSplitGrowth = 3

// splitValues writes the values in text to dst. It returns how many bytes it wrote and took.
func (s *valueSplitter) splitValues(dst, text []byte) (n, taken int) {
	end := func() {
		dst[n] = '\n'
		n++
		s.inValue, s.sawSpace, s.last = false, false, 0
	}
	for i, c := range text {
		if len(dst)-n < maxSplitGrowth {
			return n, i
		}

		switch {
		case s.inString:
			switch {
			case c == '\n':
				c = 0x1a // a line end would split the record; this byte is invalid too
			case s.escaped:
				s.escaped = false
			case c == '\\':
				s.escaped = true
			case c == '"':
				s.inString = false
			}

			dst[n], s.last = c, c
			n++
			continue
		case c == ' ', c == '\n', c == '\t', c == '\r':
			if s.sawSpace = s.inValue; s.inValue && s.depth == 0 && !s.array {
				end()
			}

			continue
		case s.depth > 0:
		case s.array && c == ',':
			end()
			continue
		case s.array && c == ']':
			if s.inValue {
				end()
			}

			s.array = false
			continue
		case !s.array && !s.inValue && c == '[':
			s.array = true
			continue
		}

		if s.sawSpace && !isStructural(s.last) && !isStructural(c) {
			dst[n] = ' ' // 1 2 must not become 12
			n++
		}

		dst[n], s.last, s.inValue, s.sawSpace = c, c, true, false
		n++
		switch c {
		case '"':
			s.inString = true
		case '{', '[':
			s.depth++
		case '}', ']':
			if s.depth = max(s.depth-1, 0); s.depth == 0 && !s.array {
				end()
			}
		}
	}

	return n, len(text)
}

func isStructural(c byte) bool { return strings.IndexByte(`{}[],:"`, c) >= 0 }
