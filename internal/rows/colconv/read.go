package colconv

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"strconv"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Read returns the value of a field. raw is valid JSON, or empty for a missing field. from is nil for a
// field without a column. Then a string has TypeUnknown, and a number TypeDecimal.
func (c *Converter) Read(raw []byte, from *message.Column) (Value, error) {
	if len(raw) == 0 || raw[0] == 'n' {
		return Value{From: from}, nil
	}

	v := c.readPlain(raw, from)
	switch {
	case from == nil:
		return v, nil
	case from.Spelling == message.SpellingExtendedJSON:
		return c.readExtended(v), nil
	}

	typed, ok := c.readTyped(v)
	if !ok {
		return Value{}, fmt.Errorf("has the value %s, which is not one of the input's type %s", v.shown(), typeName(from))
	}

	return typed, nil
}

// readPlain reads a value by its JSON type.
func (c *Converter) readPlain(raw []byte, from *message.Column) Value {
	v := Value{Text: raw, From: from, raw: raw, spelled: raw}
	switch raw[0] {
	case '"':
		v.Text = c.unquote(raw)
		v.spelled = v.Text
	case '{', '[':
		v.Type = message.TypeJSON
	case 't', 'f':
		v.Type = message.TypeBool
	default:
		v.Type = message.TypeDecimal
	}

	return v
}

// unquote returns the content of a JSON string. It is never nil.
func (c *Converter) unquote(raw []byte) []byte {
	content := raw[1 : len(raw)-1]
	if bytes.IndexByte(content, '\\') < 0 {
		return content
	}

	c.content = jsontext.AppendUnescaped(c.content[:0], content)
	return c.content
}

// readTyped gives a plain value the type of its column.
func (c *Converter) readTyped(v Value) (_ Value, ok bool) {
	from := v.From
	switch from.Type {
	case message.TypeUnknown:
		return v, true
	case message.TypeBool:
		text, ok := parseBool(v.Text)
		return v.as(message.TypeBool, text), ok
	case message.TypeBytes:
		data, ok := c.decode(v.Text, from.Spelling)
		return v.as(message.TypeBytes, data), ok
	case message.TypeBits:
		return c.readBits(v)
	case message.TypeDate, message.TypeTimestamp, message.TypeInstant:
		return c.readMoment(v), true
	case message.TypeJSON:
		if from.Spelling != message.SpellingQuoted {
			v.Text, v.spelled = v.raw, v.raw
		}
	case message.TypeArray:
		if v.raw[0] != '[' {
			return v.as(message.TypeOther, v.Text), true
		}
	}

	return v.as(from.Type, v.Text), true
}

// decode returns the bytes that a text spells.
func (c *Converter) decode(text []byte, spelling message.Spelling) (data []byte, ok bool) {
	var err error
	switch spelling {
	case message.SpellingBase64, message.SpellingInvalidText:
		c.decoded, err = base64.StdEncoding.AppendDecode(c.decoded[:0], text)
	case message.SpellingHex, message.SpellingQuoted:
		if len(text) >= 2 && (text[0] == '\\' || text[0] == '0') && text[1] == 'x' {
			text = text[2:]
		}

		c.decoded, err = hex.AppendDecode(c.decoded[:0], text)
	default:
		return text, true
	}

	return c.decoded, err == nil
}

func (c *Converter) readBits(v Value) (_ Value, ok bool) {
	switch spelling := v.From.Spelling; {
	case spelling == message.SpellingNumber:
		number, err := strconv.ParseUint(string(v.Text), 10, 64)
		c.digits = strconv.AppendUint(c.digits[:0], number, 2)
		ok = err == nil
	case spelling == message.SpellingHex || spelling == message.SpellingBase64:
		var data []byte
		data, ok = c.decode(v.Text, spelling)
		c.digits = appendBits(c.digits[:0], data)
	default:
		return v.as(message.TypeBits, v.Text), true
	}

	var fits bool
	c.decoded, fits = appendWidened(c.decoded[:0], c.digits, v.From.Size)
	return v.as(message.TypeBits, c.decoded), ok && fits
}

// readMoment reads a date, a timestamp or an instant. What it doesn't understand, such as the text in a
// date column of SQLite, stays text.
func (c *Converter) readMoment(v Value) Value {
	if isInfinite(v.Text) {
		return v.as(v.From.Type, v.Text)
	}

	at, ok := parseMoment(v.Text, "")
	if !ok || v.From.Type == message.TypeDate && at.HasClock() || at.hasOffset && v.From.Type != message.TypeInstant {
		return v
	}

	c.decoded = at.inUTC().append(c.decoded[:0], v.From.Type != message.TypeDate)
	return v.as(v.From.Type, c.decoded)
}

var (
	textTrue, textFalse = []byte("true"), []byte("false")
	textOne, textZero   = []byte("1"), []byte("0")
)

// parseBool returns the canonical text of the words that PostgreSQL takes for booleans.
func parseBool(text []byte) (canonical []byte, ok bool) {
	text = bytes.TrimSpace(text)
	var lower [5]byte
	if len(text) > len(lower) {
		return nil, false
	}

	for i, letter := range text {
		if lower[i] = letter; 'A' <= letter && letter <= 'Z' {
			lower[i] |= 0x20
		}
	}

	switch string(lower[:len(text)]) {
	case "true", "t", "1", "yes", "y", "on":
		return textTrue, true
	case "false", "f", "0", "no", "n", "off":
		return textFalse, true
	}

	return nil, false
}
