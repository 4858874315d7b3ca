// Package convert carries a value from a payload to a column of an output, exactly or not at all.
//
// Read turns the many spellings of the inputs into one text for each type. Fit converts that to the
// type of a column. So an output only has to know how its own server reads each type. FitField
// also rounds negligible digits.
//
// The errors continue a sentence that begins with the name of the field.
package convert

import (
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

type (
	// Settings are the keys that outputs with typed columns share.
	Settings = colconv.Settings
	// Converter converts values for one output. It is not safe for concurrent use.
	Converter = colconv.Converter
	// Value is a value in the one text of its type.
	Value = colconv.Value
	// Moment is a date with a time of day.
	Moment = colconv.Moment
	// Field is the place of a value in an output.
	Field = colconv.Field
	// RoundedFields collects the fields of one record that were rounded without on_inexact.
	RoundedFields = colconv.RoundedFields
)

// JSONNull returns the value of a field for which message.Row.IsJSONNull is true.
func JSONNull(from *message.Column) Value { return colconv.JSONNull(from) }

// Untyped returns the value of a text that isn't part of a JSON payload, such as metadata.
func Untyped(text []byte) Value { return colconv.Untyped(text) }

// Unfit returns the error for a value that a column can't hold, even if it is rounded.
func Unfit(v Value, to *message.Column) error { return colconv.Unfit(v, to) }

// Inexact returns the error for a value that a column would change.
func Inexact(v Value, to *message.Column) error { return colconv.Inexact(v, to) }

// AppendPackedBits appends the text of Bits as bytes, with zeros at the left of the first one.
func AppendPackedBits(dst, bits []byte) []byte { return colconv.AppendPackedBits(dst, bits) }

// ParseUUID returns the bytes of a UUID that is written with its four hyphens.
func ParseUUID(text []byte) (id [16]byte, ok bool) { return colconv.ParseUUID(text) }
