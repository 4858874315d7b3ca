package tabular

import (
	"bytes"
	"cmp"
	"strconv"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/scalar"
	"github.com/mqbridge/mqb/message"
)

// classifier finds the shapes of single values.
type classifier struct {
	general colconv.Converter
	scalars scalar.Converter
	// takesCapitals makes True and TRUE booleans. Files have always had them as text, so only tables set it.
	takesCapitals bool
}

var (
	anyDecimal    = &message.Column{Type: message.TypeDecimal}
	anyDouble     = &message.Column{Type: message.TypeFloat, Size: 64}
	anyTimestamp  = &message.Column{Type: message.TypeTimestamp, Scale: nanoseconds}
	textShape     = shape{traits: kindText}
	infiniteShape = shape{traits: kindNumber | needsFloat | beyondFloat32}
)

func isCell(from *message.Column) bool { return from != nil && from.Spelling == message.SpellingCell }

func isExtended(from *message.Column) bool {
	return from != nil && from.Spelling == message.SpellingExtendedJSON
}

// isNull also reports an empty cell, unless its file writes NULL in another way.
func isNull(raw []byte, from *message.Column) bool {
	return raw[0] == 'n' || string(raw) == `""` && isCell(from) && !from.Nullable
}

// shapeOf returns what a value adds to the shape of its field, beyond the declaration of its column. It
// ignores the parts of a nested value. raw is not null.
func (c *classifier) shapeOf(raw []byte, from *message.Column, target *field) shape {
	switch {
	case isDeclared(from):
		return c.declaredValue(raw, from)
	case raw[0] == '"' && target.column.Type == message.TypeText && !isCell(from):
		return textShape
	case raw[0] == '"' && isCell(from):
		return c.cell(raw, from).with(fromCell)
	case raw[0] == '"' && target.shape.has(fromTable):
		return c.editedString(raw, target)
	case raw[0] == '"' && target.column.Type == message.TypeFloat && c.numberOrWord(unquoted(raw)) == infiniteShape:
		return infiniteShape // JSON has no other spelling for NaN
	case raw[0] == '{' && isExtended(from):
		if wrapped, ok := c.extended(raw, from); ok {
			return wrapped
		}
	}

	switch raw[0] {
	case '"':
		return textShape
	case 't', 'f':
		return shape{traits: kindBool}
	case '[':
		return shape{traits: kindList}
	case '{':
		if target.shape.has(kindMap) {
			return shape{traits: kindMap}
		}

		return shape{traits: kindStruct}
	}

	return c.number(raw)
}

func unquoted(raw []byte) []byte {
	if raw[0] == '"' {
		return raw[1 : len(raw)-1]
	}

	return raw
}

func (c *classifier) declaredValue(raw []byte, from *message.Column) (added shape) {
	kind, text := kindOf(from), unquoted(raw)
	if (kind == kindList) != (raw[0] == '[') || (kind == kindStruct || kind == kindMap) != (raw[0] == '{') {
		return shape{traits: kindJSON} // such as a second dimension in an array of PostgreSQL
	}

	switch from.Type {
	case message.TypeInt, message.TypeDecimal:
		if from.Size == 0 {
			return c.numberOrWord(text)
		}

		if from.Type == message.TypeInt && exceeds(bytes.TrimPrefix(text, []byte("-")), maxDoubleInt) {
			added.traits = beyondDouble
		}
	case message.TypeTimestamp, message.TypeInstant:
		if from.Scale < nanoseconds && isFarYear(text) {
			added.traits = beyondNanos
		}
	}

	return added
}

// isFarYear reports whether the text of a timestamp may lie outside the range of nanoseconds.
func isFarYear(text []byte) bool {
	return len(text) < 5 || text[4] != '-' || string(text[:4]) < "1678" || string(text[:4]) > "2261" || text[len(text)-1] == 'C'
}

// editedString classifies a value whose column a transform has removed by changing it. Other records still
// declare the type, and the string may well spell it.
func (c *classifier) editedString(raw []byte, target *field) shape {
	if target.shape.has(kindUUID | kindTime | kindInstant) {
		if _, err := c.scalars.Convert(raw, nil, &target.column); err == nil {
			return c.declaredValue(raw, &target.column)
		}
	}

	return c.cell(raw, nil)
}

// extended classifies an object such as {"$date": …}. It returns false for a document.
func (c *classifier) extended(raw []byte, from *message.Column) (shape, bool) {
	value, _ := c.general.Read(raw, from) // never fails for extended JSON
	switch value.Type {
	case message.TypeJSON:
		return shape{}, false
	case message.TypeInt:
		return c.numberOrWord(value.Text), true
	case message.TypeFloat:
		return c.numberOrWord(value.Text).with(hasFraction), true
	case message.TypeDecimal:
		return c.numberOrWord(value.Text).with(prefersDecimal), true
	case message.TypeInstant:
		at, _ := scalar.MomentOf(value)
		return momentShape(at), true
	}

	return shape{traits: cmp.Or(typeKinds[value.Type], kindText)}, true
}

// cell classifies a string by its content. A spelling that its type wouldn't give back, such as 007, is text.
func (c *classifier) cell(raw []byte, from *message.Column) shape {
	text := unquoted(raw)
	switch string(text) {
	case "":
		return textShape
	case "true", "false":
		return shape{traits: kindBool}
	case "True", "False", "TRUE", "FALSE":
		if c.takesCapitals {
			return shape{traits: kindBool}
		}
	}

	if at, ok := scalar.ParseISO(text); ok {
		return momentShape(at)
	}

	if from != nil && from.Notation != nil {
		return c.localCell(raw, from)
	}

	return c.numberCell(text)
}

// localCell classifies a cell of a file with dates such as 31.01.2024, or numbers such as 1.234,5.
func (c *classifier) localCell(raw []byte, from *message.Column) shape {
	text := unquoted(raw)
	if from.Notation.DateOrder != "" && looksLikeDate(text) {
		value, err := c.general.Convert(raw, from, anyTimestamp)
		if at, ok := scalar.MomentOf(value); err == nil && ok && !bytes.ContainsAny(text, "ZzUu+") {
			if bytes.IndexByte(text, ':') < 0 && at.Seconds%(24*60*60) == 0 {
				at.Type = message.TypeDate
			}

			return momentShape(at)
		}
	}

	if from.Notation.AmbiguousPoint && colconv.MayGroupThousands(text, '.') {
		return textShape
	}

	if !from.Notation.DecimalComma {
		return c.numberCell(text)
	}

	digits := bytes.TrimPrefix(text, []byte("-"))
	if countDigits(digits) == 0 || digits[0] == '0' && countDigits(digits) > 1 || len(bytes.Trim(digits, "0123456789.,")) > 0 {
		return textShape
	}

	value, err := c.general.Convert(raw, from, anyDecimal)
	if err != nil || value.Type != message.TypeDecimal {
		return textShape
	}

	return c.numberCell(value.Text)
}

// looksLikeDate reports whether a text begins with two short numbers, each followed by the same separator.
func looksLikeDate(text []byte) bool {
	first := countDigits(text)
	if first == 0 || first > 2 || len(text) < len("1.1.2024") || text[first] == ' ' {
		return false
	}

	second := countDigits(text[first+1:])

	return second <= 2 && text[first+1+second] == text[first]
}

func momentShape(at scalar.Moment) shape {
	const maxNanoSeconds = 1<<63/1_000_000_000 - 1

	found := shape{traits: typeKinds[at.Type], scale: microseconds}
	if at.Nanos%1000 != 0 {
		found.scale = nanoseconds
	}

	if max(at.Seconds, -at.Seconds) > maxNanoSeconds {
		found.traits |= beyondNanos
	}

	return found
}

func (c *classifier) numberCell(text []byte) shape {
	found := c.numberOrWord(text)
	if text[0] == '-' && len(bytes.Trim(text, "-0.")) == 0 {
		found.traits |= needsFloat // only floats have a negative zero
	}

	if !found.has(hasFraction) {
		if found.whole > 0 {
			found.traits |= hasWholeCell
		}

		return found
	}

	digits := bytes.TrimPrefix(text, []byte("-"))
	whole, fraction, exponent := splitNumber(digits)
	switch {
	case len(exponent) > 0 && (len(whole) > 1 || countDigits(exponent) > 0):
		return textShape // programs print 1e-05, but 12E3 may be a code
	case len(exponent) > 0:
		return found.with(needsFloat)
	case len(fraction) > 1 && fraction[len(fraction)-1] == '0':
		found.traits |= trailingZeros
	case hasPrefix(digits, tinyPrefix):
		found.traits |= hasTinyCell
	}

	return found.with(prefersDecimal)
}

func (c *classifier) numberOrWord(text []byte) shape {
	if jsontext.IsNumber(text) {
		return c.number(text)
	}

	if word := string(text); word == "NaN" || word == "Infinity" || word == "-Infinity" {
		return infiniteShape
	}

	return textShape
}

const (
	doubleDigits = 15 // any number of this length comes back from a double
	maxDoubleInt = "9007199254740992"
)

// number classifies a JSON number.
func (c *classifier) number(text []byte) shape {
	digits, maxInt := text, "9223372036854775807"
	if text[0] == '-' {
		digits, maxInt = text[1:], "9223372036854775808"
	}

	whole, fraction, exponent := splitNumber(digits)
	found := shape{inferredNumber, 63, clamp(len(whole)), clamp(len(fraction))}
	if len(whole) == len(digits) {
		if exceeds(whole, maxDoubleInt) {
			found.traits |= beyondDouble
		}

		if exceeds(whole, maxInt) {
			found.bits++
		}

		return found
	}

	if len(exponent) > 0 {
		power, _ := strconv.ParseInt(string(exponent), 10, 16) // the nearest, if it is out of range
		found.whole, found.scale = clamp(len(whole)+int(power)), clamp(len(fraction)-int(power))
	}

	if (len(whole)+len(fraction) > doubleDigits || len(exponent) > 0) && !c.fitsDouble(text, digits[:len(digits)-len(exponent)]) {
		found.traits |= beyondDouble
	}

	return found.with(hasFraction)
}

func (c *classifier) fitsDouble(text, mantissa []byte) bool {
	const longest = len("1.7976931348623157")
	if len(bytes.Trim(mantissa, "0.eE")) > longest {
		return false
	}

	_, err := c.scalars.Convert(text, nil, anyDouble)

	return err == nil
}

// splitNumber splits a JSON number without a sign.
func splitNumber(text []byte) (whole, fraction, exponent []byte) {
	whole = text[:countDigits(text)]
	rest := text[len(whole):]
	if len(rest) > 0 && rest[0] == '.' {
		fraction = rest[1 : 1+countDigits(rest[1:])]
		rest = rest[1+len(fraction):]
	}

	return whole, fraction, rest[min(1, len(rest)):]
}

func countDigits(text []byte) int {
	count := 0
	for count < len(text) && text[count]-'0' <= 9 {
		count++
	}

	return count
}

func exceeds(digits []byte, limit string) bool {
	return len(digits) > len(limit) || len(digits) == len(limit) && string(digits) > limit
}
