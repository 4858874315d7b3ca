package colconv

import (
	"bytes"
	"math"
	"math/big"
	"strconv"

	"github.com/mqbridge/mqb/message"
)

// decimal is the number 0.digits × 10^point. digits has no zeros at its ends, so it is empty for 0.
type decimal struct {
	isNegative bool
	digits     []byte
	point      int
	scale      int // digits after the point as they were written, with zeros at the end
}

// maxExponent is the most digits that PostgreSQL's numeric has before the point. It bounds the text of a
// number such as 1e999999999.
const maxExponent = 131072

// parseDecimal reads a number with an optional sign, fraction and exponent. It appends the digits to dst.
func parseDecimal(dst, text []byte) (number decimal, ok bool) {
	if len(text) > 0 && (text[0] == '-' || text[0] == '+') {
		number.isNegative, text = text[0] == '-', text[1:]
	}

	hasPoint, i := false, 0
	for ; i < len(text) && text[i]|0x20 != 'e'; i++ {
		switch digit := text[i]; {
		case digit == '.' && !hasPoint:
			hasPoint = true
			continue
		case digit < '0' || digit > '9':
			return number, false
		case digit != '0' || len(dst) > 0:
			dst = append(dst, digit)
		}

		if ok = true; hasPoint {
			number.scale++
		}
	}

	if i < len(text) {
		exponent, err := strconv.Atoi(string(text[i+1:]))
		ok = ok && err == nil && -maxExponent <= exponent && exponent <= maxExponent
		number.scale -= exponent
	}

	if len(dst) > 0 {
		number.point = len(dst) - number.scale
	}

	number.digits = bytes.TrimRight(dst, "0")
	return number, ok
}

// fraction returns the number of digits that it needs after the point. It is negative for 1200.
func (d decimal) fraction() int {
	if len(d.digits) == 0 {
		return math.MinInt
	}

	return len(d.digits) - d.point
}

// truncated drops the digits beyond scale. The number must have some.
func (d decimal) truncated(scale int) decimal {
	d.digits, d.scale = bytes.TrimRight(d.digits[:max(d.point+scale, 0)], "0"), scale
	return d
}

// rounded rounds half away from zero, to scale digits after the point. It changes the digits in place.
func (d decimal) rounded(scale int) decimal {
	kept := d.point + scale
	if kept < 0 || d.digits[kept] < '5' {
		return d.truncated(scale)
	}

	d.scale = scale
	if d.digits = bytes.TrimRight(d.digits[:kept:kept], "9"); len(d.digits) == 0 {
		d.digits, d.point = textOne, d.point+1
	} else {
		d.digits[len(d.digits)-1]++
	}

	return d
}

// append appends the number without an exponent, with scale digits after the point.
func (d decimal) append(dst []byte, scale int) []byte {
	if d.isNegative && len(d.digits) > 0 {
		dst = append(dst, '-')
	}

	first := 0
	if d.point <= 0 || len(d.digits) == 0 {
		dst, first = append(dst, '0'), d.point
	}

	for i := first; i < d.point+max(scale, 0); i++ {
		if i == d.point {
			dst = append(dst, '.')
		}

		dst = append(dst, d.digitAt(i))
	}

	return dst
}

// digitAt also returns the zeros before and after the digits.
func (d decimal) digitAt(i int) byte {
	if i < 0 || i >= len(d.digits) {
		return '0'
	}

	return d.digits[i]
}

func (d decimal) equals(other decimal) bool {
	return bytes.Equal(d.digits, other.digits) && (d.point == other.point || len(d.digits) == 0)
}

func (c *Converter) fitNumber(v Value, to *message.Column) (Value, error) {
	text, err := c.numberText(v, to)
	if err != nil {
		return Value{}, err
	}

	number, ok := c.parseNumber(text)
	switch {
	case !ok:
		return c.fitWord(v, text, to)
	case to.Type == message.TypeFloat:
		return c.fitFloat(v, text, number, to)
	}

	scale := number.scale
	if to.Type == message.TypeInt {
		scale = 0
	} else if to.Size > 0 {
		scale = to.Scale
	}

	if number.fraction() > scale {
		if !c.rounds() && !c.tolerateNoise(text, number, scale) || c.needsExactInteger(v, to) {
			return Value{}, Inexact(v, to)
		}

		if c.HasFirstRounding && c.Target == message.SystemClickHouse {
			number = number.truncated(scale)
		} else {
			number = number.rounded(scale)
		}
	}

	c.fitted = number.append(c.fitted[:0], min(scale, number.scale))
	if !inRange(number, c.fitted, to) {
		return Value{}, Unfit(v, to)
	}

	return v.as(to.Type, c.fitted), nil
}

func (c *Converter) parseNumber(text []byte) (decimal, bool) {
	c.digits = append(c.digits[:0], text...) // make room, so that parsing allocates nothing
	return parseDecimal(c.digits[:0], text)
}

// numberText returns the text to read as a number.
func (c *Converter) numberText(v Value, to *message.Column) ([]byte, error) {
	switch {
	case v.isNumber():
		return v.Text, nil
	case v.Type == message.TypeBool:
		return boolDigit(v), nil
	case v.Type == message.TypeBits:
		number, err := strconv.ParseUint(string(v.Text), 2, 64)
		if err != nil {
			return nil, Unfit(v, to)
		}

		c.printed = strconv.AppendUint(c.printed[:0], number, 10)
		return c.printed, nil
	case !v.isText():
		return nil, Unfit(v, to)
	}

	text := bytes.TrimSpace(v.Text)
	if v.notation().AmbiguousPoint && MayGroupThousands(text, '.') {
		return nil, v.refuse("set csv.decimal_comma: true or csv.decimal_point: true on the input", "whose point may separate thousands, since the file has decimal commas")
	}

	if !v.notation().DecimalComma {
		return text, nil
	}

	var ok bool
	if c.printed, ok = appendWithPoint(c.printed[:0], text); !ok {
		return nil, v.refuse("correct it, or remove csv.decimal_comma", "which is not a number with a decimal comma")
	}

	return c.printed, nil
}

// groupSeparators separate thousands if the comma is the decimal sign. Spreadsheets use the last two.
var groupSeparators = [...]string{".", " ", "\u00a0", "\u202f"}

// appendWithPoint appends 1.234,5 as 1234.5. It returns false if the separators don't group thousands.
func appendWithPoint(dst, text []byte) (_ []byte, ok bool) {
	whole, fraction, hasComma := bytes.Cut(text, []byte(","))
	if len(whole) > 0 && (whole[0] == '-' || whole[0] == '+') {
		dst, whole = append(dst, whole[0]), whole[1:]
	}

	for _, separator := range groupSeparators {
		if first := bytes.Index(whole, []byte(separator)); first < 1 || first > 3 || whole[0] == '0' {
			continue
		}

		for group, rest, found := bytes.Cut(whole, []byte(separator)); found; group, rest, found = bytes.Cut(whole, []byte(separator)) {
			if dst, whole = append(dst, group...), rest; len(rest) < 3 || len(rest) > 3 && !bytes.HasPrefix(rest[3:], []byte(separator)) {
				return dst, false
			}
		}
	}

	if dst = append(dst, whole...); hasComma {
		dst = append(append(dst, '.'), fraction...)
	}

	return dst, bytes.IndexByte(whole, '.') < 0
}

// notFinite has the canonical text of each word for a number that isn't finite.
var notFinite = [...]struct{ word, canonical []byte }{
	{[]byte("nan"), []byte("NaN")}, {[]byte("-nan"), []byte("NaN")},
	{[]byte("infinity"), []byte("Infinity")}, {[]byte("inf"), []byte("Infinity")}, {[]byte("+infinity"), []byte("Infinity")}, {[]byte("+inf"), []byte("Infinity")},
	{[]byte("-infinity"), []byte("-Infinity")}, {[]byte("-inf"), []byte("-Infinity")},
}

// fitWord converts a text that isn't a plain number.
func (c *Converter) fitWord(v Value, text []byte, to *message.Column) (Value, error) {
	for _, known := range notFinite {
		if !bytes.EqualFold(text, known.word) {
			continue
		}

		if word := v.as(to.Type, known.canonical); c.holdsNotFinite(word) {
			return word, nil
		}

		return Value{}, Unfit(v, to)
	}

	switch truth, isBool := parseBool(text); {
	case !v.isText():
		return Value{}, Unfit(v, to)
	case isBool && (to.Native == mysqlBoolean || to.Type == message.TypeInt && bytes.EqualFold(text, truth)):
		return v.as(to.Type, boolDigit(Value{Text: truth})), nil
	case bytes.IndexByte(text, ',') > 0 && len(bytes.Trim(text, "+-0123456789.,")) == 0 && !v.notation().DecimalComma:
		return Value{}, v.refuse("if the comma is the decimal sign, "+v.advise("set csv.decimal_comma: true on the input", "make it a point with the step replace"), "which is not a number")
	}

	return v.forServer(), nil
}

func (c *Converter) holdsNotFinite(v Value) bool {
	switch c.Target {
	case message.SystemMySQL:
		return false
	case message.SystemSQLite: // it stores NaN as NULL
		return v.Type == message.TypeFloat && v.Text[0] != 'N'
	case message.SystemClickHouse:
		return v.Type == message.TypeFloat
	}

	return v.Type != message.TypeInt
}

func inRange(number decimal, text []byte, to *message.Column) bool {
	switch {
	case len(number.digits) == 0:
		return true
	case to.Unsigned && number.isNegative:
		return false
	case to.Size == 0:
		return true
	case to.Type == message.TypeDecimal:
		return number.point <= to.Size-to.Scale
	case to.Size > 64:
		return inWideRange(text, to)
	case to.Unsigned:
		_, err := strconv.ParseUint(string(text), 10, to.Size)
		return err == nil
	}

	_, err := strconv.ParseInt(string(text), 10, to.Size)
	return err == nil
}

// inWideRange checks an integer of 128 or 256 bits.
func inWideRange(text []byte, to *message.Column) bool {
	if len(text) <= to.Size*3/10-1 { // 3/10 is just below the digits per bit
		return true
	}

	number, _ := new(big.Int).SetString(string(text), 10)
	if to.Unsigned {
		return number.BitLen() <= to.Size
	}

	if number.Sign() < 0 {
		number.Not(number)
	}

	return number.BitLen() < to.Size
}

// fitFloat accepts a number if the column gives it back with the same digits. So 0.1 fits, although no
// binary fraction equals it.
func (c *Converter) fitFloat(v Value, text []byte, number decimal, to *message.Column) (Value, error) {
	bits, safeDigits := 64, doubleDigits
	if to.Size == 32 {
		bits, safeDigits = 32, floatDigits
	}

	float, err := strconv.ParseFloat(string(text), bits)
	if err != nil || to.Unsigned && float < 0 {
		return Value{}, Unfit(v, to)
	}

	isSafe := len(number.digits) <= safeDigits && number.point > -30
	isExact := isSafe || c.printsAs(float, -1, bits, number) || c.printsAs(float, len(number.digits)-1, bits, number)
	if v.Type == message.TypeInt && number.point > safeDigits { // the zeros at its end count, too
		isExact = c.printsAs(float, number.point-1, bits, number)
	}

	switch {
	case c.rounds():
	case c.Target == message.SystemMySQL && !v.comesFrom(to) && number.fraction() > mysqlFloatScale(to):
		if !c.tolerateNoise(text, number, mysqlFloatScale(to)) {
			return Value{}, Inexact(v, to)
		}
	case isExact:
	case to.Type != message.TypeFloat || number.fraction() <= 0 || float == 0 || !c.tolerate():
		return Value{}, Inexact(v, to)
	case c.Target == message.SystemMySQL: // the server rounds to a double first
		float, _ = strconv.ParseFloat(string(text), 64)
	}

	c.fitted = strconv.AppendFloat(c.fitted[:0], float, 'g', -1, bits)
	return v.as(message.TypeFloat, c.fitted), nil
}

// printsAs reports whether a float is the number when it is printed with a precision.
func (c *Converter) printsAs(float float64, precision, bits int, number decimal) bool {
	return c.printFloat(float, precision, bits).equals(number)
}

// printFloat returns a float with a precision. Its digits are in c.fitted.
func (c *Converter) printFloat(float float64, precision, bits int) decimal {
	c.fitted = strconv.AppendFloat(c.fitted[:0], float, 'e', precision, bits)
	printed, _ := parseDecimal(c.fitted[:0], c.fitted) // it writes no further than it has read
	return printed
}
