// Package textparse turns a line of a log, or a single value, into JSON. No error quotes the text.
package textparse

import (
	"bytes"
	"errors"
	"regexp"
	"slices"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Parser reads one format. It is not safe for concurrent use.
type Parser interface {
	// Append appends the JSON for a valid UTF-8 text. Its error continues "the payload …".
	Append(dst, text []byte) ([]byte, error)
	// Columns returns the fields that each result has. It is nil if they differ.
	Columns() []message.Column
}

// errSeveralLines keeps a format of single lines from taking later ones for a part of the first.
var errSeveralLines = errors.New("has several lines, but this format reads one (if it comes from a file, set its delimiter)")

func hasLineEnd(text []byte) bool {
	return bytes.IndexByte(text, '\n') >= 0 || bytes.IndexByte(text, '\r') >= 0
}

func textColumn(name string) message.Column {
	return message.Column{Name: name, Type: message.TypeText, Nullable: true}
}

// appendName begins a member of an object that jsontext.CloseObject will close.
func appendName(dst []byte, name string) []byte {
	return append(jsontext.AppendString(append(dst, ','), []byte(name)), ':')
}

// appendText appends null for nil.
func appendText(dst, text []byte) []byte {
	if text == nil {
		return append(dst, "null"...)
	}

	return jsontext.AppendString(dst, text)
}

// Value reads a single value. JSON, such as 21.5, keeps its spelling, and anything else is a string.
type Value struct{}

// Columns implements Parser.
func (Value) Columns() []message.Column { return nil }

// Append implements Parser.
func (Value) Append(dst, text []byte) ([]byte, error) {
	switch text = bytes.Trim(text, " \t\r\n"); {
	case len(text) == 0:
		return appendText(dst, nil), nil
	case jsontext.Valid(text):
		return jsontext.AppendCompact(dst, text), nil
	}

	return appendText(dst, text), nil
}

// Pattern reads the named groups of a regular expression. It is safe for concurrent use.
type Pattern struct {
	expression *regexp.Regexp
	names      []string // each only once
}

var (
	errNoGroups = errors.New("has no named group, such as (?<level>\\w+)")
	errNoMatch  = errors.New("doesn't match the pattern")
)

// CompilePattern lets a dot match line ends. Otherwise (?<message>.*) would drop a stack trace unnoticed.
func CompilePattern(text string) (*Pattern, error) {
	expression, err := regexp.Compile(text) // its error quotes the pattern as it was written
	if err == nil {
		expression, err = regexp.Compile("(?s)" + text)
	}

	if err != nil {
		return nil, err
	}

	p := &Pattern{expression: expression}
	for _, name := range expression.SubexpNames() {
		if name != "" && !slices.Contains(p.names, name) {
			p.names = append(p.names, name)
		}
	}

	if p.names == nil {
		return nil, errNoGroups
	}

	return p, nil
}

// Columns implements Parser.
func (p *Pattern) Columns() (columns []message.Column) {
	for _, name := range p.names {
		columns = append(columns, textColumn(name))
	}

	return columns
}

// Append implements Parser. Of several groups with one name, the first that takes part in the match counts.
func (p *Pattern) Append(dst, text []byte) ([]byte, error) {
	spans := p.expression.FindSubmatchIndex(text)
	if spans == nil {
		return dst, errNoMatch
	}

	start := len(dst)
	for _, name := range p.names {
		dst = p.appendGroup(appendName(dst, name), text, spans, name)
	}

	return jsontext.CloseObject(dst, start), nil
}

func (p *Pattern) appendGroup(dst, text []byte, spans []int, name string) []byte {
	for group, other := range p.expression.SubexpNames() {
		if from := spans[2*group]; from >= 0 && other == name {
			return jsontext.AppendString(dst, text[from:spans[2*group+1]])
		}
	}

	return appendText(dst, nil)
}
