package tabular

import (
	"math/bits"

	"github.com/mqbridge/mqb/internal/typed/scalar"
	"github.com/mqbridge/mqb/message"
)

// shape sums up the values that a field has had. It only grows, and its type holds all of these values.
// So a record that fits a schema fits each later one, and alternating sources settle on one schema.
type shape struct {
	traits traits
	bits   uint8 // of the greatest integer, without its sign
	whole  uint8 // the most digits before the point
	scale  uint8 // the most digits after the point, of a number or of seconds
}

// traits are stored in the state: add new ones at the end.
type traits uint32

const (
	kindBool traits = 1 << iota
	kindNumber
	kindText
	kindBytes
	kindUUID
	kindDate
	kindTime
	kindTimestamp
	kindInstant
	kindStruct
	kindList
	kindMap
	kindJSON

	fromTable // a source has declared the type
	fromCell  // a CSV file has no types, so its columns may become text

	isSigned
	hasFraction
	mixedScales    // 1.5 and 1.25
	trailingZeros  // the cell 1.50, which a double would shorten
	beyondFloat32  // any number but a declared float of 32 bits
	beyondDouble   // 2^53 + 1
	needsFloat     // NaN, or a declared float
	prefersDecimal // a cell with a fraction, or a declared decimal
	openPrecision  // nobody has declared how many digits there can be
	beyondNanos    // a year that 64 bits of nanoseconds don't reach
	hasWholeCell   // the cell 5, which a decimal or a double would lengthen
	hasTinyCell    // the cell 0.000001, which a double would print as 1e-6

	allKinds       = kindJSON<<1 - 1
	inferredNumber = kindNumber | isSigned | openPrecision | beyondFloat32
	nestedKinds    = kindStruct | kindList | kindMap
)

// maxPrecision is the most digits of a decimal in DuckDB, Spark and Trino.
const maxPrecision = 38

// The digits of seconds.
const (
	milliseconds = 3
	microseconds = 6
	nanoseconds  = 9
)

func (s shape) has(anyOf traits) bool { return s.traits&anyOf != 0 }
func (s shape) kinds() traits         { return s.traits & allKinds }

func (s shape) with(more traits) shape {
	s.traits |= more
	return s
}

func (s shape) join(other shape) shape {
	if s.scale != other.scale && s.scale > 0 && other.scale > 0 {
		s.traits |= mixedScales
	}

	return shape{s.traits | other.traits, max(s.bits, other.bits), max(s.whole, other.whole), max(s.scale, other.scale)}
}

// covers reports whether joining would leave the shape as it is.
func (s shape) covers(other shape) bool {
	return other.traits&^s.traits == 0 && other.bits <= s.bits && other.whole <= s.whole &&
		(other.scale == s.scale || other.scale == 0 || other.scale < s.scale && s.has(mixedScales))
}

// column returns the type for all values. isMixed means that only their texts have a common type. A nested
// kind gets TypeJSON, without Nested.
func (s shape) column() (column message.Column, isMixed bool) {
	switch s.kinds() {
	case 0:
	case kindBool:
		column.Type = message.TypeBool
	case kindNumber:
		return s.numberColumn()
	case kindUUID:
		column.Type = message.TypeUUID
	case kindDate:
		column.Type = message.TypeDate
	case kindTime:
		return s.clockColumn(message.TypeTime)
	case kindTimestamp:
		return s.clockColumn(message.TypeTimestamp)
	case kindInstant:
		return s.clockColumn(message.TypeInstant)
	default:
		column.Type = message.TypeText
		if s.has(nestedKinds | kindJSON) {
			column.Type = message.TypeJSON
		} else if s.has(kindBytes) {
			column.Type = message.TypeBytes
		}
	}

	return column, bits.OnesCount32(uint32(s.kinds())) > 1 && !s.has(kindJSON)
}

func (s shape) clockColumn(typ message.Type) (column message.Column, isMixed bool) {
	switch {
	case s.scale <= milliseconds:
		return message.Column{Type: typ, Scale: milliseconds}, false
	case s.scale <= microseconds:
		return message.Column{Type: typ, Scale: microseconds}, false
	case s.scale <= nanoseconds && !s.has(beyondNanos):
		return message.Column{Type: typ, Scale: nanoseconds}, false
	}

	return message.Column{Type: message.TypeText}, true
}

func (s shape) numberColumn() (column message.Column, isMixed bool) {
	width := uint(s.bits)
	if s.has(isSigned) {
		width++
	}

	isWhole := !s.has(hasFraction | needsFloat | prefersDecimal)
	if isWhole && width <= 64 {
		return message.Column{Type: message.TypeInt, Size: 1 << bits.Len(max(width, 8)-1), Unsigned: !s.has(isSigned)}, false
	}

	// One scale would make the cells 1.1 and 1.10 equal.
	fitsDecimal := s.precision() <= maxPrecision && !s.has(needsFloat) && !(s.has(fromCell) && s.has(mixedScales))
	fitsDouble := !isWhole && !s.has(beyondDouble|trailingZeros)
	switch {
	case fitsDecimal && (s.has(prefersDecimal) || !fitsDouble):
		return message.Column{Type: message.TypeDecimal, Size: s.precision(), Scale: int(s.scale)}, false
	case fitsDouble && s.has(beyondFloat32):
		return message.Column{Type: message.TypeFloat, Size: 64}, false
	case fitsDouble:
		return message.Column{Type: message.TypeFloat, Size: 32}, false
	}

	return message.Column{Type: message.TypeText}, true
}

// precision leaves the room of an int64 for longer numbers, unless their length is declared. More room
// would do harm: DuckDB unites decimal(38,1) and decimal(38,3) by rounding to one digit.
func (s shape) precision() int {
	digits := max(1, int(s.whole)+int(s.scale))
	if s.has(openPrecision) {
		return max(digits, scalar.MaxIntDigits)
	}

	return digits
}

// isDeclared reports whether a source's column has a type, which otherwise only its values have.
func isDeclared(from *message.Column) bool {
	return from != nil && from.Type != message.TypeUnknown && from.Spelling != message.SpellingExtendedJSON
}

// declaredShape returns the shape of a source's column.
func declaredShape(from *message.Column) shape {
	declared := shape{traits: kindOf(from) | fromTable}
	switch from.Type {
	case message.TypeBits:
		if number := scalar.BitsAsNumber(from); number != nil {
			return declaredShape(number).with(beyondDouble)
		}
	case message.TypeInt:
		size := from.Size
		if size == 0 {
			size = 64
		}

		if !from.Unsigned {
			declared.traits |= isSigned
			size--
		}

		declared.traits |= beyondFloat32
		declared.bits, declared.whole = clamp(size), clamp(size*30103/100000+1) // log10(2)
	case message.TypeDecimal:
		declared.traits |= prefersDecimal | beyondFloat32
		declared.whole, declared.scale = clamp(from.Size-from.Scale), clamp(from.Scale)
		if from.Size == 0 {
			declared.traits |= openPrecision
		} else if declared.precision() > doubleDigits {
			declared.traits |= beyondDouble
		}
	case message.TypeFloat:
		if declared.traits |= needsFloat; from.Size != 32 {
			declared.traits |= beyondFloat32
		}
	case message.TypeTime, message.TypeTimestamp, message.TypeInstant:
		if declared.scale = clamp(from.Scale); from.Scale == 0 { // some sources don't know it
			declared.scale = microseconds
		}
	}

	return declared
}

var (
	typeKinds = [...]traits{
		message.TypeBool: kindBool, message.TypeInt: kindNumber, message.TypeDecimal: kindNumber, message.TypeFloat: kindNumber,
		message.TypeBytes: kindBytes, message.TypeUUID: kindUUID, message.TypeJSON: kindJSON, message.TypeArray: kindList,
		message.TypeDate: kindDate, message.TypeTime: kindTime, message.TypeTimestamp: kindTimestamp, message.TypeInstant: kindInstant,
	}
	nestingKinds = [...]traits{message.NestedStruct: kindStruct, message.NestedList: kindList, message.NestedMap: kindMap}
)

func kindOf(column *message.Column) traits {
	switch {
	case column.Nested != nil:
		return nestingKinds[column.Nested.Kind]
	case int(column.Type) < len(typeKinds) && typeKinds[column.Type] != 0:
		return typeKinds[column.Type]
	}

	return kindText
}

func clamp(count int) uint8 { return uint8(min(max(count, 0), 255)) }
