package colconv

import (
	"bytes"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/message"
)

// fitSQLite converts a value to the way in which SQLite stores it: as Int, Float, Bool, Bytes, or as a text
// of another type. A column takes each of these, whatever its declared type is. But most columns turn a text
// that looks like a number into an integer or a double, so such a text must fit one of them.
func (c *Converter) fitSQLite(v Value, to *message.Column) (Value, error) {
	if v.Type == message.TypeInstant && IsZonedInt96(v.From) {
		v.spelled = bytes.TrimSuffix(v.spelled, []byte("Z")) // SQLite assumes UTC, and compares keys as text
	}

	switch {
	case to.Type == message.TypeText && v.Type == message.TypeBits: // whichever way the input spells them
		return v.as(message.TypeText, v.Text), nil
	case to.Type == message.TypeText && !v.isInvalidText():
		return fitText(v, to)
	case v.Type == message.TypeBytes:
		return v, nil
	case !hasAffinity(to):
		return c.keepStorage(v, to)
	case v.comesFrom(to) && v.Type != to.Type && (v.isNumber() || v.Type == message.TypeText): // such as a text in a BLOB
		return c.keepStorage(v, to)
	}

	switch to.Type {
	case message.TypeBytes:
		return c.fitBytes(v, to)
	case message.TypeBool:
		if truth, ok := parseBool(v.Text); ok {
			return v.as(message.TypeBool, truth), nil
		}

		return c.fitNumeric(v, to)
	case message.TypeInt, message.TypeDecimal, message.TypeFloat:
		return c.fitNumeric(v, to)
	case message.TypeDate, message.TypeTimestamp, message.TypeInstant:
		if c.needsRespelling(v) {
			return c.fitMoment(v, to)
		}
	case message.TypeJSON:
		v = c.fitJSON(v)
		v.spelled = v.Text
	}

	return c.keepText(v, to)
}

func hasAffinity(column *message.Column) bool {
	return column.Native != "" && !strings.EqualFold(column.Native, "any")
}

// keepStorage keeps a number as a number and a string as a text.
func (c *Converter) keepStorage(v Value, to *message.Column) (Value, error) {
	switch {
	case v.Type == message.TypeBool:
		return v, nil
	case v.Type == message.TypeInt, v.Type == message.TypeFloat, v.Type == message.TypeDecimal && v.raw[0] != '"':
		return c.fitNumeric(v, to)
	}

	return v.as(message.TypeText, v.spelled), nil
}

// keepText converts for a column that isn't meant for numbers, but has their affinity.
func (c *Converter) keepText(v Value, to *message.Column) (Value, error) {
	if v.Type == message.TypeBool {
		return v, nil
	}

	text := bytes.TrimSpace(v.spelled)
	number, ok := c.parseNumber(text)
	if !ok {
		return v.as(message.TypeText, v.spelled), nil
	}

	hasPrefix := len(text) < len(v.spelled) || text[0] == '+' || len(text) > 1 && text[0] == '0' && text[1] != '.'
	if hasPrefix && to.Type != message.TypeJSON && !c.rounds() {
		return Value{}, v.refuseInexact("use the type text, or set on_inexact: round", "which SQLite would store as a number in a column of type %s", typeName(to))
	}

	return c.storeNumber(v, text, number, to)
}

// fitNumeric converts for a column of numbers. Other values stay text.
func (c *Converter) fitNumeric(v Value, to *message.Column) (Value, error) {
	if !v.isNumber() && !v.isText() && v.Type != message.TypeBool && v.Type != message.TypeBits {
		return v.as(message.TypeText, v.spelled), nil
	}

	text, err := c.numberText(v, to)
	if err != nil {
		return Value{}, err
	}

	if number, ok := c.parseNumber(text); ok {
		return c.storeNumber(v, text, number, to)
	}

	column := *to
	if to.Type != message.TypeInt || v.isNumber() {
		column.Type = message.TypeFloat // it holds infinity
	}

	return c.fitWord(v, text, &column)
}

// storeNumber converts a number to an integer if the column keeps it as one, and else to a double.
func (c *Converter) storeNumber(v Value, text []byte, number decimal, to *message.Column) (Value, error) {
	const maxDigits = len("9223372036854775807")
	keepsFloats := !hasAffinity(to) || to.Type == message.TypeBytes
	isFloat := to.Type == message.TypeFloat || keepsFloats && (v.Type == message.TypeFloat || bytes.ContainsAny(text, ".eE"))
	if !isFloat && number.fraction() <= 0 && number.point <= maxDigits {
		c.fitted = number.append(c.fitted[:0], 0)
		if _, err := strconv.ParseInt(string(c.fitted), 10, 64); err == nil {
			return v.as(message.TypeInt, c.fitted), nil
		}
	}

	isStrict := !c.rounds() || c.needsExactInteger(v, to) && !bytes.ContainsAny(text, ".eE")
	if !isFloat && to.Type == message.TypeInt && v.Type != message.TypeFloat && number.fraction() <= 0 && isStrict {
		return Value{}, v.refuseInexact("use the type text, or set on_inexact: round", "which is larger than the 64 bits of SQLite's integers")
	}

	return c.fitFloat(v, text, number, &message.Column{Type: to.Type, Size: 64, Native: sqliteNumberName(to)})
}

// sqliteNumberName names a column's type in the error for a number that a double can't hold.
func sqliteNumberName(to *message.Column) string {
	if to.Type == message.TypeFloat {
		return to.Native
	}

	return "a double, in which SQLite would store it,"
}

// needsRespelling reports whether the date functions of SQLite can't read a value. Other dates and times are
// stored as they are written. So is 03/25/2026 without csv.date_format, since existing tables have that spelling.
func (c *Converter) needsRespelling(v Value) bool {
	if c.HasFirstRounding && v.notation().DateOrder == "" {
		return false
	}

	if v.Type == message.TypeInstant {
		sign := len(v.spelled) - len("+01")
		return sign > 0 && (v.spelled[sign] == '+' || v.spelled[sign] == '-') && bytes.IndexByte(v.spelled, ':') > 0
	}

	text := bytes.TrimSpace(v.Text)
	return v.isText() && needsOrder(text) && c.inferDateOrder(v, text) == ""
}
