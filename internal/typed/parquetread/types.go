package parquetread

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/internal/typed/spell"
	"github.com/mqbridge/mqb/message"
)

const (
	maxDecimalDigits = 1000
	maxDecimalBytes  = 512
)

// widthOf returns the bytes of a value, or 0 if they vary. A decoded boolean has one.
func widthOf(e *element) int {
	switch e.physical {
	case format.Boolean:
		return 1
	case format.Int32, format.Float:
		return 4
	case format.Int64, format.Double:
		return 8
	case format.Int96:
		return 12
	case format.FixedLenByteArray:
		return e.length
	}

	return 0
}

// hasInfinity reports whether the greatest value of a type and its negative are infinite. The format doesn't
// say, so the writer decides. In nanoseconds they are the limits of pandas, which people use as real times.
func hasInfinity(l logicalType, createdBy string) bool {
	isMoment := l.kind == logicalDate || l.kind == logicalTimestamp
	return isMoment && (strings.HasPrefix(createdBy, "DuckDB") || strings.HasPrefix(createdBy, "mqb ") && l.scale < 9)
}

// scalarType maps the type of a leaf.
func scalarType(e *element, createdBy string) (message.Column, speller) {
	if e.physical != format.ByteArray && widthOf(e) <= 0 {
		failField(e, "has an unknown type, or values of no bytes")
	}

	description, speller := annotatedType(e)
	if speller == nil {
		failField(e, fmt.Sprintf("has the type %s stored as %s, which is not supported", e.logical, e.physical))
	}

	if hasInfinity(e.logical, createdBy) {
		speller = withInfinity(speller, widthOf(e))
	}

	description.Native = cmp.Or(e.logical.String(), e.physical.String())

	return withWriterType(e, description, speller)
}

// withWriterType corrects the type of a leaf by the metadata of its file.
func withWriterType(e *element, description message.Column, stored speller) (message.Column, speller) {
	writer := e.writer
	if e.physical == format.Int96 && (writer.unit.Type == message.TypeInstant || writer.legacyZone != nil) {
		description.Type, stored = message.TypeInstant, int96Speller(spell.Instant)
		if writer.unit.Tick >= time.Microsecond {
			description.Scale = 6
		}
	}

	switch {
	case writer.legacyZone != nil && description.Type == message.TypeDate:
		return description, spellLegacyDate
	case writer.legacyZone != nil:
		return description, legacyInstantSpeller(writer.legacyZone, e.logical.scale)
	case writer.isInt128 && e.logical.kind == logicalNone && widthOf(e) == 16:
		return message.Column{Type: message.TypeInt, Size: 128, Unsigned: !writer.isSigned, Native: "Int128"}, int128Speller(writer.isSigned)
	case writer.isSigned && description.Type == message.TypeInterval:
		return description, spellSignedInterval
	case writer.name != "" && e.isInteger():
		description.Unit, description.Native = writer.unit, description.Native+", "+writer.name
	}

	return description, stored
}

// annotatedType returns no speller if the annotation doesn't fit the stored type.
func annotatedType(e *element) (message.Column, speller) {
	if e.logical.kind == logicalNone || e.logical.kind == logicalNull {
		description, speller := storedType(e)
		if e.logical.kind == logicalNull {
			description = message.Column{}
		}

		return description, speller
	}

	switch e.physical {
	case format.Int32, format.Int64:
		return integerType(e.logical, 8*widthOf(e))
	case format.ByteArray, format.FixedLenByteArray:
		return binaryType(e)
	}

	return message.Column{}, nil
}

func storedType(e *element) (message.Column, speller) {
	switch width := widthOf(e); e.physical {
	case format.Boolean:
		return message.Column{Type: message.TypeBool}, spellBool
	case format.Int32, format.Int64:
		return message.Column{Type: message.TypeInt, Size: 8 * width}, spellSigned
	case format.Int96:
		return message.Column{Type: message.TypeTimestamp, Scale: 9}, int96Speller(spell.Timestamp)
	case format.Float:
		return message.Column{Type: message.TypeFloat, Size: 32}, spellFloat32
	case format.Double:
		return message.Column{Type: message.TypeFloat, Size: 64}, spellFloat64
	default:
		return message.Column{Type: message.TypeBytes, Size: width, Padded: width > 0, Spelling: message.SpellingBase64}, spellBytes
	}
}

func integerType(l logicalType, bits int) (message.Column, speller) {
	isInt := l.kind == logicalInt && l.size <= bits && (l.size == 8 || l.size == 16 || l.size == 32 || l.size == 64)
	isTimestamp := l.kind == logicalTimestamp && l.scale > 0 && bits == 64

	switch {
	case isInt && l.isUnsigned:
		return message.Column{Type: message.TypeInt, Size: l.size, Unsigned: true}, spellUnsigned
	case isInt:
		return message.Column{Type: message.TypeInt, Size: l.size}, spellSigned
	case isDecimal(l):
		return message.Column{Type: message.TypeDecimal, Size: l.size, Scale: l.scale}, decimalSpeller(l.scale)
	case l.kind == logicalDate && bits == 32:
		return message.Column{Type: message.TypeDate}, spellDate
	case l.kind == logicalTime && l.scale > 0:
		return message.Column{Type: message.TypeTime, Scale: l.scale, InUTC: l.isUTC}, timeSpeller(spell.Time, l.scale)
	case isTimestamp && l.isUTC:
		return message.Column{Type: message.TypeInstant, Scale: l.scale}, timeSpeller(spell.Instant, l.scale)
	case isTimestamp:
		return message.Column{Type: message.TypeTimestamp, Scale: l.scale}, timeSpeller(spell.Timestamp, l.scale)
	}

	return message.Column{}, nil
}

func binaryType(e *element) (message.Column, speller) {
	switch l, width := e.logical, widthOf(e); {
	case l.kind == logicalString, l.kind == logicalEnum: // the file doesn't list an enum's labels
		return message.Column{Type: message.TypeText}, spellText
	case l.kind == logicalJSON:
		return message.Column{Type: message.TypeJSON}, spellJSON
	case l.kind == logicalBSON, l.kind == logicalGeometry, l.kind == logicalGeography:
		return storedType(e)
	case isDecimal(l):
		return message.Column{Type: message.TypeDecimal, Size: l.size, Scale: l.scale}, binaryDecimalSpeller(l.scale)
	case l.kind == logicalUUID && width == 16:
		return message.Column{Type: message.TypeUUID}, spellUUID
	case l.kind == logicalFloat16 && width == 2:
		return message.Column{Type: message.TypeFloat, Size: 32}, spellFloat16
	case l.kind == logicalInterval && width == 12:
		return message.Column{Type: message.TypeInterval, Scale: 3}, spellInterval
	}

	return message.Column{}, nil
}

func isDecimal(l logicalType) bool {
	return l.kind == logicalDecimal && 0 <= l.scale && l.scale <= l.size && l.size <= maxDecimalDigits
}
