package format

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

var (
	commentAboveJSON = regexp.MustCompile("^\\s*((//|#|```).*\\s+|(?s:/\\*.*?\\*/)\\s*)+(\\{\\s*\"|\\[\\s*[{\"\\[])")
	objectsOnOneLine = regexp.MustCompile(`^\s*\{"[^\n]*?\}\r+\{"`)
	firstWord        = regexp.MustCompile(`^(-?[A-Za-z]{1,20}|(?s:.))`)
)

// CheckJSONStart says why a text that is read in lines seems to be JSON that they don't fit. With
// mustBeJSON, any first line that isn't a JSON value is such a reason. whole means that the text ends
// with head.
func CheckJSONStart(head []byte, mustBeJSON, whole bool) error {
	switch start := head[:min(len(head), chunkBytes)]; {
	case commentAboveJSON.Match(start):
		return errors.New("JSON has no comments or code fences, so each line would be a record (remove the text above the JSON)")
	case objectsOnOneLine.Match(start):
		return errors.New(`lines end with CR, so all objects would be one record (set delimiter: "\r", or delimiter=%0D in a URI)`)
	}

	line, _, isEnded := bytes.Cut(head[jsontext.SkipSpace(head, 0):], []byte("\n"))
	if !mustBeJSON || len(line) == 0 || !isEnded && !whole {
		return nil
	}

	if at, problem := jsontext.Check(line); problem != jsontext.OK && problem != jsontext.NotUTF8 {
		hint := "format: raw reads lines of any text"
		if framingOf(head) == byValue {
			hint = "format: auto reads JSON that spans lines"
		}

		return fmt.Errorf("%w (%s)", JSONError(line, at, problem), hint)
	}

	return nil
}

// IsCutOffJSON reports whether a line is the beginning of a JSON object.
func IsCutOffJSON(line []byte) bool {
	return bytes.HasPrefix(line, []byte(`{"`)) && !jsontext.Valid(line)
}

// JSONProblem says why a text is not JSON.
type JSONProblem = jsontext.Problem

// JSONError describes the problem that jsontext.Check has found at text[at].
func JSONError(text []byte, at int, problem JSONProblem) error {
	word := firstWord.Find(text[min(at, len(text)):])
	switch {
	case string(word) == "NaN", bytes.HasSuffix(word, []byte("Infinity")):
		return fmt.Errorf("not a JSON value: JSON has no %s (write null, or put it in quotes)", word)
	case problem != jsontext.UnexpectedByte || word == nil:
		return fmt.Errorf("not a JSON value: %v", problem)
	case (word[0] == '}' || word[0] == ']') && bytes.HasSuffix(bytes.TrimSpace(text[:at]), []byte(",")):
		return fmt.Errorf("not a JSON value: %v %q after a comma (remove the comma)", problem, word)
	}

	return fmt.Errorf("not a JSON value: %v %q", problem, word)
}

// ValueLines finds the lines of a file in which NewTextReader has found JSON values. Only errors need
// them, so it reads the file again instead of slowing down the first reading.
type ValueLines struct {
	text     *bufio.Reader
	splitter valueSplitter
	buffer   []byte
	produced int64 // bytes that the splitter has written
	line     int64 // of the last of them
	isEnded  bool  // that line has ended
}

// NewValueLines returns the ValueLines of a file that is read from its beginning.
func NewValueLines(c Config, file io.Reader) *ValueLines {
	text := bufio.NewReader(newTranscoder(file, c.Encoding, new(Findings)))
	if head, _ := text.Peek(len(BOM)); bytes.Equal(head, BOM) {
		_, _ = text.Discard(len(BOM)) // it is buffered
	}

	return &ValueLines{text: text, buffer: make([]byte, (text.Size()+1)*maxSplitGrowth), isEnded: true}
}

// Line returns the line for an offset in the output of NewTextReader, or 0 if the file can't be read.
// Offsets must not decrease.
func (v *ValueLines) Line(offset int64) int64 {
	for v.produced <= offset {
		piece, _ := v.text.ReadSlice('\n')
		if len(piece) == 0 {
			return 0
		}

		if v.isEnded {
			v.line++
		}

		n, _ := v.splitter.splitValues(v.buffer, piece)
		v.produced, v.isEnded = v.produced+int64(n), piece[len(piece)-1] == '\n'
	}

	return v.line
}
