// Package scalar converts a value of a JSON payload to the binary value of a column, exactly or not at all.
//
// The rules are those of internal/rows/colconv. As there, errors continue a sentence that begins with the
// name of the field.
package scalar

import (
	"bytes"
	"strconv"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// Value is a converted value. The type of its column says which field has it.
type Value struct {
	IsNull bool
	// Int has a Bool as 0 or 1, the bits of an Int, a Decimal of up to MaxIntDigits without its point, and
	// a Date in days since 1970. A Time, Timestamp or Instant counts units of 10^-Scale seconds.
	Int   int64
	Float float64
	// Bytes has all other types, and is valid until the next conversion. A longer Decimal has DecimalSize
	// bytes, in big-endian two's complement.
	Bytes []byte
}

// Converter allocates nothing once its buffers have grown. It is not safe for concurrent use.
type Converter struct {
	colconv.Settings
	// HoldsInfinity stores infinite dates and timestamps as the greatest number or its negative, as
	// DuckDB does. Otherwise they don't fit.
	HoldsInfinity bool

	general colconv.Converter
	buffer  []byte
}

// Convert converts raw, which is valid JSON, or empty for a missing field. from is nil for a field without
// a column. A time without a zone is in UTC if the target is an Instant.
func (c *Converter) Convert(raw []byte, from, to *message.Column) (Value, error) {
	return c.ConvertField(raw, from, to, "")
}

// Rounded has the values that ConvertField has rounded.
func (c *Converter) Rounded() *colconv.RoundedFields { return &c.general.Rounded }

// ConvertField is Convert with the tolerance of colconv.Converter.FitField, unless the name is "".
func (c *Converter) ConvertField(raw []byte, from, to *message.Column, name string) (Value, error) {
	if len(raw) == 0 || raw[0] == 'n' {
		return Value{IsNull: true}, nil
	}

	if from == nil || isPlain(from, to) {
		if value, ok := c.convertCommon(raw, to); ok {
			return value, nil
		}
	}

	return c.convertGeneral(raw, from, to, name)
}

// isPlain reports whether the common spellings of the target's type have their usual meaning in a column.
func isPlain(from, to *message.Column) bool {
	return (from.Type == to.Type || from.Type == message.TypeUnknown) && from.Notation == nil && !to.HasUnit() &&
		(from.Spelling == message.SpellingPlain || from.Spelling == message.SpellingCell)
}

// convertCommon is the fast path. Whatever it accepts, convertGeneral accepts with the same result.
func (c *Converter) convertCommon(raw []byte, to *message.Column) (value Value, ok bool) {
	text := raw
	if raw[0] == '"' {
		text = raw[1 : len(raw)-1]
	}

	switch to.Type {
	case message.TypeText:
		if raw[0] == '"' && bytes.IndexByte(text, '\\') >= 0 {
			c.buffer, _, _ = jsontext.AppendContent(c.buffer[:0], raw, 0)
			text = c.buffer
		}

		value.Bytes, ok = text, to.Size == 0
	case message.TypeBool:
		if string(text) == "true" {
			return Value{Int: 1}, true
		}

		ok = string(text) == "false"
	case message.TypeInt:
		value.Int, ok = shortInt(text, to)
	case message.TypeDecimal:
		value.Int, ok = shortDecimal(text, to)
	case message.TypeFloat:
		if value.Float, ok = shortFloat(text, to); !ok {
			value.Float, ok = c.printedFloat(text, to)
		}
	case message.TypeDate, message.TypeTimestamp, message.TypeInstant:
		if at, isISO := ParseISO(text); isISO {
			value.Int, ok = at.In(to)
		}
	}

	return value, ok
}

func (c *Converter) convertGeneral(raw []byte, from, to *message.Column, name string) (Value, error) {
	read, err := c.general.Read(raw, from)
	if err != nil {
		return Value{}, err
	}

	if number, ok := infinity(read.Text, to); ok && c.HoldsInfinity {
		return Value{Int: number}, nil
	}

	fitted, err := c.Fit(read, to, name)
	if err != nil || fitted.IsNull() {
		return Value{IsNull: err == nil}, err
	}

	value, ok := c.toBinary(fitted, raw, to)
	if !ok {
		return Value{}, colconv.Unfit(read, to)
	}

	return value, nil
}

// Fit returns the text from which ConvertField makes its result.
func (c *Converter) Fit(value colconv.Value, to *message.Column, name string) (colconv.Value, error) {
	// The binary formats have the range of BSON: any year, NaN, and NUL in texts.
	c.general.Settings, c.general.Target = c.Settings, message.SystemMongoDB
	if name == "" {
		return c.general.Fit(value, to)
	}

	return c.general.FitField(value, to, colconv.Field{Name: name})
}

func (c *Converter) toBinary(fitted colconv.Value, raw []byte, to *message.Column) (value Value, ok bool) {
	text := fitted.Text
	switch to.Type {
	case message.TypeJSON:
		return Value{Bytes: jsonText(fitted, raw)}, true
	case message.TypeTime:
		value.Int, ok = parseClock(text, to.Scale)
		return value, ok
	}

	switch fitted.Type {
	case message.TypeUnknown: // left for a server to read
	case message.TypeBool:
		return c.convertCommon(text, to)
	case message.TypeInt:
		value.Int, ok = parseInt(text, to.Unsigned)
	case message.TypeFloat:
		number, err := strconv.ParseFloat(string(text), to.Size)
		value.Float, ok = number, err == nil
	case message.TypeDecimal:
		if fitted.IsFinite() && to.Size > 0 && to.Scale >= 0 {
			return c.unscale(text, to), true
		}
	case message.TypeDate, message.TypeTimestamp, message.TypeInstant:
		if at, isDay := MomentOf(fitted); isDay {
			value.Int, ok = at.In(to)
		}
	case message.TypeUUID:
		id, isUUID := colconv.ParseUUID(text)
		c.buffer = append(c.buffer[:0], id[:]...)
		value.Bytes, ok = c.buffer, isUUID
	case message.TypeBytes:
		value.Bytes, ok = text, !to.Padded || len(text) == to.Size
	default:
		value.Bytes, ok = text, true
	}

	return value, ok
}

// jsonText returns valid JSON. A string stays a string, unless its source can only quote JSON.
func jsonText(fitted colconv.Value, raw []byte) []byte {
	isCell := fitted.From != nil && fitted.From.Spelling == message.SpellingCell
	if raw[0] == '"' && (isCell || fitted.Type == message.TypeJSON) && jsontext.Valid(fitted.Text) {
		return fitted.Text
	}

	return raw
}

var anyJSON = &message.Column{Type: message.TypeJSON}

// Container returns the JSON array or object that a string stands for: in a CSV cell, in a column of
// quoted JSON, or in PostgreSQL's text of an array. It returns all other values as they are. The result is
// valid until the next conversion, so copy it before converting its parts.
func (c *Converter) Container(raw []byte, from *message.Column) []byte {
	if from == nil || len(raw) == 0 || raw[0] != '"' {
		return raw
	}

	value, err := c.convertGeneral(raw, from, anyJSON, "")
	if text := bytes.TrimSpace(value.Bytes); err == nil && len(text) > 0 && (text[0] == '[' || text[0] == '{') {
		return text
	}

	return raw
}
