package sqltext

import (
	"bytes"
	"encoding/hex"
	"math"
	"strconv"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// FromJSONString ends the expression for a text of SQLite that has a NUL. A literal can't contain one, but a JSON string can.
const FromJSONString = " ->> '$')"

// AppendLiteral appends a value that was converted for a column.
func (d Dialect) AppendLiteral(dst []byte, value colconv.Value, to *message.Column) []byte {
	if value.IsNull() {
		return append(dst, "NULL"...)
	}

	switch value.Type {
	case message.TypeBool: // in SQLite, true would mean a column of that name
		if value.Text[0] == 't' {
			return append(dst, '1')
		}

		return append(dst, '0')
	case message.TypeInt, message.TypeDecimal:
		return append(dst, value.Text...)
	case message.TypeFloat:
		return d.AppendFloat(dst, value.Text, to)
	case message.TypeBits:
		number, _ := strconv.ParseUint(string(value.Text), 2, 64)
		return strconv.AppendUint(dst, number, 10)
	case message.TypeBytes:
		return d.AppendBytes(dst, value.Text)
	}

	return d.AppendText(dst, value.Text)
}

// AppendFloat appends a number with an exponent, which makes it a double.
func (d Dialect) AppendFloat(dst, text []byte, to *message.Column) []byte {
	bits := 64
	if d == MySQL && to.Size == 32 {
		bits = 32 // MySQL compares a float as a double, so it needs all of its digits
	}

	switch number, _ := strconv.ParseFloat(string(text), bits); {
	case math.IsInf(number, 1):
		return append(dst, "9e999"...) // only SQLite gets here
	case math.IsInf(number, -1):
		return append(dst, "-9e999"...)
	default:
		return strconv.AppendFloat(dst, number, 'e', -1, 64)
	}
}

// AppendBytes appends a binary literal.
func (d Dialect) AppendBytes(dst, data []byte) []byte {
	if d == MySQL {
		return d.AppendText(append(dst, "_binary"...), data)
	}

	return append(hex.AppendEncode(append(dst, "x'"...), data), '\'')
}

// AppendText appends a string literal. A session of MySQL must use utf8mb4, and a sql_mode in which backslashes are escapes.
func (d Dialect) AppendText(dst, text []byte) []byte {
	if d == SQLite && bytes.IndexByte(text, 0) >= 0 {
		return append(d.AppendText(append(dst, '('), jsontext.AppendString(nil, text)), FromJSONString...)
	}

	dst = append(dst, '\'')
	plain := 0
	for i, char := range text {
		switch {
		case char == '\'', char == '\\' && d == MySQL:
			dst, plain = append(dst, text[plain:i+1]...), i
		case char == 0:
			dst, plain = append(append(dst, text[plain:i]...), `\0`...), i+1
		}
	}

	return append(append(dst, text[plain:]...), '\'')
}

// QuoteText returns the result of AppendText.
func (d Dialect) QuoteText(text string) string { return string(d.AppendText(nil, []byte(text))) }
