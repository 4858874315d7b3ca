package textparse

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"unicode/utf8"
	"unsafe"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Logfmt reads pairs such as level=info msg="it works". Values are strings, since version=1.10 is not a number.
// A key without a value is true. A repeated key gets a number, as in id_2.
type Logfmt struct {
	names map[string]bool // its keys point into the text
	value []byte
}

const (
	maxKeys = 1000
	spaces  = " \t"
)

var (
	errNoPair      = errors.New("is not logfmt: it has no key=value")
	errTooManyKeys = fmt.Errorf("has more than %d keys", maxKeys)
)

// Columns implements Parser.
func (*Logfmt) Columns() []message.Column { return nil }

// Append implements Parser.
func (l *Logfmt) Append(dst, text []byte) ([]byte, error) {
	if hasLineEnd(text) {
		return dst, errSeveralLines
	}

	if l.names == nil {
		l.names = map[string]bool{}
	}

	defer clear(l.names)

	start, hasPair := len(dst), false
	for rest := bytes.TrimLeft(text, spaces); len(rest) > 0; rest = bytes.TrimLeft(rest, spaces) {
		at := len(text) - len(rest)
		key := rest[:indexOrEnd(rest, spaces+`="`)]
		if rest = rest[len(key):]; len(key) == 0 {
			return dst, fmt.Errorf("is not logfmt: a key must begin at byte %d", at)
		}

		if len(l.names) == maxKeys {
			return dst, errTooManyKeys
		}

		dst = appendName(dst, l.freeName(key))
		if len(rest) == 0 || rest[0] != '=' {
			dst = append(dst, "true"...)
			continue
		}

		value, after, ok := l.cutValue(rest[1:])
		if !ok {
			return dst, fmt.Errorf("is not logfmt: the value of the key at byte %d has a wrong quote or escape", at)
		}

		dst, rest, hasPair = jsontext.AppendString(dst, value), after, true
	}

	if !hasPair {
		return dst, errNoPair
	}

	return jsontext.CloseObject(dst, start), nil
}

func (l *Logfmt) freeName(key []byte) string {
	name := view(key)
	for number := 2; l.names[name]; number++ {
		name = string(key) + "_" + strconv.Itoa(number)
	}

	l.names[name] = true

	return name
}

// cutValue reads the escapes of both JSON and Go, which between them cover the common loggers.
func (l *Logfmt) cutValue(text []byte) (value, rest []byte, ok bool) {
	if !bytes.HasPrefix(text, []byte(`"`)) {
		end := indexOrEnd(text, spaces)
		return text[:end], text[end:], true
	}

	inside, rest, ok := cutQuoted(text)
	if !ok || indexOrEnd(rest, spaces) > 0 {
		return nil, nil, false
	}

	if bytes.IndexByte(inside, '\\') < 0 {
		return inside, rest, true
	}

	quoted := text[:len(text)-len(rest)]
	if jsontext.Valid(quoted) {
		l.value = jsontext.AppendUnescaped(l.value[:0], inside)
		return l.value, rest, true
	}

	unquoted, err := strconv.Unquote(view(quoted))

	return []byte(unquoted), rest, err == nil && utf8.ValidString(unquoted)
}

// cutQuoted cuts a text in double quotes, in which a backslash protects the next byte.
func cutQuoted(text []byte) (inside, rest []byte, ok bool) {
	if len(text) == 0 || text[0] != '"' {
		return nil, text, false
	}

	for i := 1; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '"':
			return text[1:i], text[i+1:], true
		}
	}

	return nil, text, false
}

func indexOrEnd(text []byte, anyOf string) int {
	if at := bytes.IndexAny(text, anyOf); at >= 0 {
		return at
	}

	return len(text)
}

// view returns text as a string without a copy.
func view(text []byte) string { return unsafe.String(unsafe.SliceData(text), len(text)) }
