// Package colconv carries a value from a payload to a column of an output, exactly or not at all.
//
// Read turns the many spellings of the inputs into one text for each type. Fit converts that to the
// type of a column. So an output only has to know how its own server reads each type. FitField
// also rounds negligible digits.
//
// The errors continue a sentence that begins with the name of the field.
//
// A text column gets a value as the payload spells it, such as bytes in base64. Existing tables must
// not get a second spelling.
package colconv

import (
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/message"
)

// Settings are the keys that outputs with typed columns share.
type Settings struct {
	Bytes     string `yaml:"bytes" default:"text" enum:"text|base64|hex" doc:"Output: how a string spells the value of a binary column, if it comes through a broker or a file. text: the string's own bytes. hex may begin with \\x. Database inputs need no setting."`
	OnInexact string `yaml:"on_inexact" enum:"fail|round" doc:"Output: what to do with a value that its column would change, such as 1.005 in numeric(12,2). fail applies on_error to the record. round stores the nearest value. Unset, only negligible digits are rounded."`
}

// Value is a value of a known type. Its texts are valid until the next call of Read.
//
//	Bool                true, false
//	Int                 -42
//	Decimal, Float      a JSON number, NaN, Infinity, -Infinity
//	Bytes               the bytes
//	Bits                0101
//	Date                2024-01-31, 0044-03-15 BC, 0000-00-00, infinity, -infinity
//	Timestamp, Instant  as Date, with a time: 2024-01-31 12:00:00.5; an Instant is in UTC
//	Time                12:00:00.5, -838:59:59
//	JSON                the JSON text
//	Array               a JSON array, whose elements need Read with the column Element()
//	Unknown             text of which only the server can say what it means
//	all others          their text
type Value struct {
	Type message.Type
	// Text is nil for NULL.
	Text []byte
	// From is the column that Read was given.
	From *message.Column

	raw     []byte // the JSON text in the payload
	spelled []byte // what a text column gets
}

// IsNull reports whether the value is SQL's NULL.
func (v Value) IsNull() bool { return v.Text == nil }

// IsFinite reports whether a number, a date or a timestamp is neither NaN nor infinite.
func (v Value) IsFinite() bool {
	if len(v.Text) == 0 {
		return true
	}

	last := v.Text[len(v.Text)-1]
	return last != 'y' && last != 'N'
}

// Element returns the column for reading the elements of an Array. It may be nil.
func (v Value) Element() *message.Column {
	if v.From != nil && v.From.Type == message.TypeArray {
		return v.From.Element
	}

	if v.From != nil && v.From.Spelling == message.SpellingExtendedJSON {
		return v.From
	}

	return countedElement(v.From)
}

var jsonNull = []byte("null")

// JSONNull returns the value of a field for which message.Row.IsJSONNull is true.
func JSONNull(from *message.Column) Value {
	return Value{Type: message.TypeJSON, Text: jsonNull, From: from, raw: jsonNull, spelled: jsonNull}
}

// Untyped returns the value of a text that isn't part of a JSON payload, such as metadata.
func Untyped(text []byte) Value {
	return Value{raw: text, spelled: text}.as(message.TypeUnknown, text)
}

// as returns the value with another type and text.
func (v Value) as(typ message.Type, text []byte) Value {
	v.Type, v.Text = typ, text
	if text == nil {
		v.Text = []byte{}
	}

	return v
}

// isText reports whether the value is text that may stand for any type.
func (v Value) isText() bool {
	return v.Type == message.TypeUnknown || v.Type == message.TypeText || v.Type == message.TypeEnum || v.Type == message.TypeOther
}

func (v Value) isNumber() bool {
	return v.Type == message.TypeInt || v.Type == message.TypeDecimal || v.Type == message.TypeFloat
}

// forServer returns the value as the payload spells it, for the server to read or refuse.
func (v Value) forServer() Value { return v.as(message.TypeUnknown, v.spelled) }

// comesFrom reports whether the value's column has the same native type as the target's.
func (v Value) comesFrom(to *message.Column) bool {
	return v.From != nil && to.Native != "" && strings.EqualFold(v.From.Native, to.Native)
}

func (v Value) notation() message.Notation {
	if v.From == nil || v.From.Notation == nil {
		return message.Notation{}
	}

	return *v.From.Notation
}

// advise chooses a hint. The settings of CSV help only with a value that was read as a cell.
func (v Value) advise(forCell, forOthers string) string {
	if v.From != nil && v.From.Spelling == message.SpellingCell {
		return forCell
	}

	return forOthers
}

// Converter converts values for one output. It allocates nothing once its buffers have grown. It is not
// safe for concurrent use.
type Converter struct {
	Settings
	// Target is the system of the output.
	Target message.System
	// HasDateOrder means that the user has told the server how to read 03.04.2026.
	HasDateOrder bool
	// ReadsAllTimes also reads the rare forms of a time, which are otherwise left to the server.
	ReadsAllTimes bool
	// HasFirstRounding makes on_inexact: round give the results of the first release, ec8e20a.
	HasFirstRounding bool
	// Rounded has the values that FitField has rounded.
	Rounded RoundedFields

	tolerance                                           tolerance
	content, decoded, fitted, digits, printed, replaced []byte
	counted                                             []byte     // see applyUnit
	inner                                               *Converter // see forParts
}

// Convert is Read and Fit.
func (c *Converter) Convert(raw []byte, from, to *message.Column) (Value, error) {
	value, err := c.Read(raw, from)
	if err != nil {
		return Value{}, err
	}

	return c.Fit(value, to)
}

// forParts returns a converter for the parts of a value. It leaves the buffers of the value alone.
func (c *Converter) forParts() *Converter {
	if c.inner == nil {
		c.inner = &Converter{}
	}

	c.inner.Settings, c.inner.Target, c.inner.HasDateOrder = c.Settings, c.Target, c.HasDateOrder
	c.inner.HasFirstRounding = c.HasFirstRounding
	return c.inner
}

func (c *Converter) rounds() bool { return c.OnInexact == "round" }

// maxShown is how many bytes of a value an error shows.
const maxShown = 60

// shown returns a value for an error.
func (v Value) shown() string {
	if len(v.raw) <= maxShown {
		return string(v.raw)
	}

	end := maxShown
	for end > 0 && !utf8.RuneStart(v.raw[end]) {
		end--
	}

	return string(v.raw[:end]) + "…"
}

func typeName(column *message.Column) string {
	if column.Native != "" {
		return column.Native
	}

	return column.Type.String()
}

// Unfit returns the error for a value that a column can't hold, even if it is rounded.
func Unfit(v Value, to *message.Column) error {
	return v.refuse("change the column's type, or the value with transform", "which doesn't fit %s", typeName(to))
}

// UnclearTime returns the error for a number that a column of dates or times would misread.
func UnclearTime(v Value, to *message.Column) error {
	return v.refuse("say what it means with the step parse_date, for example with format: unix_ms", "which doesn't fit %s as a plain number", typeName(to))
}

// Inexact returns the error for a value that a column would change.
func Inexact(v Value, to *message.Column) error {
	return v.refuseInexact("widen the column, or set on_inexact: round", "which %s can't hold exactly", typeName(to))
}
