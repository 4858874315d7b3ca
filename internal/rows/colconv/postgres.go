package colconv

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// maxNameBytes is the size of the type name.
const maxNameBytes = 63

// checkPostgres refuses a fitted value that PostgreSQL would cut or round without an error.
func (c *Converter) checkPostgres(v Value, to *message.Column) error {
	switch {
	case v.comesFrom(to):
	case to.Native == "jsonb" && hasEscapedNUL(v.Text): // the server's refusal names no column
		return Unfit(v, to)
	case to.Native == "name" && len(v.Text) > maxNameBytes, to.Native == `"char"` && len(v.Text) > 1 && v.Text[0] != '\\':
		return Unfit(v, to)
	case to.Type == message.TypeArray && v.Type != message.TypeArray:
		return c.checkArrayText(v.Text, to.Element)
	case c.rounds():
	case to.Type == message.TypeInterval && dropsIntervalField(v.Text, to.Native):
		return Inexact(v, to)
	case to.Type == message.TypeOther && writtenFraction(v.Text) > zonedTimeScale(to.Native) && !c.tolerateSeconds(zonedTimeScale(to.Native)):
		return Inexact(v, to)
	}

	return nil
}

// hasEscapedNUL reports whether a JSON text contains the character NUL.
func hasEscapedNUL(text []byte) bool {
	for {
		_, escaped, ok := bytes.Cut(text, []byte(`\`))
		if !ok || len(escaped) == 0 || bytes.HasPrefix(escaped, []byte("u0000")) {
			return len(escaped) > 0
		}

		text = escaped[1:]
	}
}

// zonedTimeScale returns the digits that a time with time zone keeps of a second. Other types have no limit.
func zonedTimeScale(native string) int {
	switch size, ok := strings.CutSuffix(native, " with time zone"); {
	case !ok:
		return 1 << 30
	case len(size) == len("time(0)"):
		return int(size[len("time(")] - '0')
	}

	return 6
}

// intervalFields are the fields at which an interval's type may end, each with the first letters of its unit.
var intervalFields = [...]struct{ name, unit string }{{" year", "y"}, {" month", "mon"}, {" day", "d"}, {" hour", "h"}, {" minute", "min"}}

// dropsIntervalField reports whether a type such as "interval day to hour" may lose a part of a text such as
// "1 day 02:30:00".
func dropsIntervalField(text []byte, native string) bool {
	const hourField = 3
	kept := 0
	for kept < len(intervalFields) && !strings.HasSuffix(native, intervalFields[kept].name) {
		kept++
	}

	if kept == len(intervalFields) {
		return false
	}

	for word := range bytes.FieldsSeq(text) {
		field := hourField
		for part := range bytes.SplitSeq(word, []byte(":")) {
			isClock := len(part) < len(word)
			if isClock && field > kept && bytes.ContainsAny(part, "123456789") || !isClock && !isKeptWord(word, kept) {
				return true
			}

			field++
		}
	}

	return false
}

// isKeptWord reports whether a word of an interval is a whole number, or the unit of a field up to kept.
func isKeptWord(word []byte, kept int) bool {
	for _, field := range intervalFields[:kept+1] {
		if bytes.HasPrefix(word, []byte(field.unit)) {
			return true
		}
	}

	return len(bytes.Trim(word, "+-0123456789")) == 0
}

// checkArrayText checks the elements of an array in PostgreSQL's text. The server reads that text itself.
func (c *Converter) checkArrayText(text []byte, element *message.Column) error {
	if element == nil || element.Type == message.TypeBytes || element.Type == message.TypeJSON {
		return nil
	}

	var ok bool
	if c.fitted, ok = c.appendArrayAsJSON(c.fitted[:0], text[max(0, bytes.IndexByte(text, '{')):], message.TypeText); !ok {
		return nil
	}

	for rest := c.fitted; ; {
		start := bytes.IndexByte(rest, '"')
		if start < 0 {
			return nil
		}

		end, _ := jsontext.SkipString(rest, start)
		if _, err := c.convertPart(rest[start:end], element); err != nil {
			return fmt.Errorf("has an element that %w", err)
		}

		rest = rest[end:]
	}
}

// appendArrayAsJSON appends PostgreSQL's text of an array, such as {a,"b c",NULL}, as a JSON array. It
// returns false for an array with bounds, and for other texts.
func (c *Converter) appendArrayAsJSON(dst, text []byte, elements message.Type) (_ []byte, ok bool) {
	if len(text) == 0 || text[0] != '{' {
		return dst, false
	}

	start := len(dst)
	for len(text) > 0 {
		switch text[0] {
		case '{':
			dst, text = append(dst, '['), text[1:]
		case '}':
			dst, text = append(dst, ']'), text[1:]
		case ',', ' ':
			dst, text = append(dst, text[0]), text[1:]
		default:
			isQuoted := text[0] == '"'
			c.digits, text = cutElement(c.digits[:0], text)
			dst = appendElement(dst, c.digits, isQuoted, elements)
		}
	}

	return dst, jsontext.Valid(dst[start:])
}

// cutElement appends the first element of a text to dst, without quotes and escapes.
func cutElement(dst, text []byte) (element, rest []byte) {
	isQuoted := false
	for ; len(text) > 0 && (isQuoted || text[0] != ',' && text[0] != '}'); text = text[1:] {
		switch {
		case text[0] == '"':
			isQuoted = !isQuoted
		case text[0] == '\\' && len(text) > 1:
			text = text[1:]
			fallthrough
		default:
			dst = append(dst, text[0])
		}
	}

	return dst, text
}

func appendElement(dst, element []byte, isQuoted bool, typ message.Type) []byte {
	if !isQuoted {
		element = bytes.TrimRight(element, " ")
	}

	switch truth, isBool := parseBool(element); {
	case !isQuoted && bytes.EqualFold(element, jsonNull):
		return append(dst, jsonNull...)
	case typ == message.TypeBool && isBool:
		return append(dst, truth...)
	case (typ == message.TypeInt || typ == message.TypeFloat) && jsontext.IsNumber(element):
		return append(dst, element...)
	}

	return jsontext.AppendString(dst, element)
}
