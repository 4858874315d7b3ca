package tabular

import (
	"bytes"
	"math"

	"github.com/mqbridge/mqb/internal/typed/scalar"
	"github.com/mqbridge/mqb/message"
)

// parseCommonCell classifies and converts a cell in one step, which is most of the work for a CSV file. text
// begins after the opening quote. It returns the size of the cell, or 0 to leave it to the general path.
func parseCommonCell(target *field, text []byte) (value int64, size int) {
	switch column := &target.column; column.Type {
	case message.TypeBool:
		if hasPrefix(text, `true"`) {
			return 1, len("true")
		}

		if hasPrefix(text, `false"`) {
			return 0, len("false")
		}
	case message.TypeInt, message.TypeDecimal, message.TypeFloat:
		number, found, size := cutShortNumber(text)
		switch {
		case !target.shape.covers(found):
		case column.Type == message.TypeFloat:
			return int64(math.Float64bits(float64(number) / math.Pow10(int(found.scale)))), size
		case column.Type == message.TypeInt, column.Size <= scalar.MaxIntDigits && column.Scale == int(found.scale):
			return number, size
		}
	case message.TypeDate, message.TypeTimestamp, message.TypeInstant:
		size = max(0, bytes.IndexByte(text, '"'))
		if at, ok := scalar.ParseISO(text[:size]); ok && target.shape.covers(momentShape(at)) {
			if value, ok = at.In(column); ok {
				return value, size
			}
		}
	}

	return 0, 0
}

const tinyPrefix = "0.00000"

// cutShortNumber reads a cell such as -12.50 up to its quote. size is 0 for any other.
func cutShortNumber(text []byte) (unscaled int64, found shape, size int) {
	start := 0
	if byteAt(text, 0) == '-' {
		start = 1
	}

	unscaled, point := addDigits(0, text, start)
	found, size = shape{traits: inferredNumber, bits: 63, whole: uint8(point - start)}, point
	if byteAt(text, point) == '.' {
		unscaled, size = addDigits(unscaled, text, point+1)
		found.traits, found.scale = found.traits|hasFraction|prefersDecimal, uint8(size-point-1)
		if found.scale > 1 && text[size-1] == '0' {
			found.traits |= trailingZeros
		} else if hasPrefix(text[start:], tinyPrefix) {
			found.traits |= hasTinyCell
		}
	} else {
		found.traits |= hasWholeCell
	}

	isNumber := byteAt(text, size) == '"' && point > start && size != point+1 && (text[start] != '0' || found.whole == 1)
	if !isNumber || size > doubleDigits || start > 0 && unscaled == 0 {
		return 0, shape{}, 0
	}

	if start > 0 {
		unscaled = -unscaled
	}

	return unscaled, found, size
}

func addDigits(number int64, text []byte, at int) (sum int64, end int) {
	for ; at < len(text) && text[at]-'0' <= 9; at++ {
		number = number*10 + int64(text[at]-'0')
	}

	return number, at
}
