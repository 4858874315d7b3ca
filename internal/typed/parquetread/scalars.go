package parquetread

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/spell"
)

// speller appends the JSON of a value, given as in the encoding PLAIN, without a length. An error refuses
// the record, and continues the sentence "the field …".
type speller func(dst, value []byte) ([]byte, error)

var (
	errNotUTF8     = errors.New("has text that is not UTF-8")
	errNotJSON     = errors.New("has the type JSON, but its value is not valid JSON")
	errDecimalSize = fmt.Errorf("has a decimal of no bytes, or of more than %d", maxDecimalBytes)
)

// signed reads an INT32 or an INT64.
func signed(value []byte) int64 {
	if len(value) == 4 {
		return int64(int32(binary.LittleEndian.Uint32(value)))
	}

	return int64(binary.LittleEndian.Uint64(value))
}

// unsigned reads a little-endian number from the first 8 bytes, or from all if there are fewer.
func unsigned(value []byte) (number uint64) {
	if len(value) >= 8 {
		return binary.LittleEndian.Uint64(value)
	}

	for i, part := range value {
		number |= uint64(part) << (8 * i)
	}

	return number
}

func spellBool(dst, value []byte) ([]byte, error) { return strconv.AppendBool(dst, value[0] != 0), nil }

func spellBytes(dst, value []byte) ([]byte, error) { return spell.Base64(dst, value), nil }

func spellUUID(dst, value []byte) ([]byte, error) { return spell.UUID(dst, [16]byte(value)), nil }

func spellDate(dst, value []byte) ([]byte, error) { return spell.Date(dst, signed(value)), nil }

func spellSigned(dst, value []byte) ([]byte, error) {
	return strconv.AppendInt(dst, signed(value), 10), nil
}

func spellUnsigned(dst, value []byte) ([]byte, error) {
	return strconv.AppendUint(dst, unsigned(value), 10), nil
}

func spellFloat64(dst, value []byte) ([]byte, error) {
	return spell.Float64(dst, math.Float64frombits(binary.LittleEndian.Uint64(value))), nil
}

func spellFloat32(dst, value []byte) ([]byte, error) {
	return spell.Float32(dst, math.Float32frombits(binary.LittleEndian.Uint32(value))), nil
}

func spellFloat16(dst, value []byte) ([]byte, error) {
	half := uint32(binary.LittleEndian.Uint16(value))
	single := half&0x8000<<16 | half&0x7fff<<13
	if half&0x7c00 == 0x7c00 {
		single |= 0x7f800000 // infinite, or not a number
	}

	// The factor is the difference between the biases of the two exponents.
	return spell.Float32(dst, math.Float32frombits(single)*0x1p112), nil
}

func spellText(dst, value []byte) ([]byte, error) {
	dst, ok := spell.Text(dst, value)
	if !ok {
		return dst, errNotUTF8
	}

	return dst, nil
}

func spellJSON(dst, value []byte) ([]byte, error) {
	if !utf8.Valid(value) {
		return dst, errNotUTF8
	}

	if !jsontext.Valid(value) {
		return dst, errNotJSON
	}

	return jsontext.AppendCompact(dst, bytes.TrimSpace(value)), nil
}

func spellInterval(dst, value []byte) ([]byte, error) {
	months, days, millis := unsigned(value[:4]), unsigned(value[4:8]), unsigned(value[8:])
	return spell.Interval(dst, int64(months), int64(days), 0, int64(millis)*1e6), nil
}

func spellSignedInterval(dst, value []byte) ([]byte, error) {
	return spell.Interval(dst, signed(value[:4]), signed(value[4:8]), 0, signed(value[8:])*1e6), nil
}

// int128Speller reads the little-endian integers of polars. Like decimals, they become strings.
func int128Speller(isSigned bool) speller {
	return func(dst, value []byte) ([]byte, error) {
		var number [1 + 16]byte
		copy(number[1:], value)
		slices.Reverse(number[1:])

		if isSigned {
			return spell.DecimalBytes(dst, number[1:], 0), nil
		}

		return spell.DecimalBytes(dst, number[:], 0), nil
	}
}

func int96Speller(appendTime func(dst []byte, seconds, nanos int64) []byte) speller {
	return func(dst, value []byte) ([]byte, error) {
		seconds, nanos := splitInt96(value)
		return appendTime(dst, seconds, nanos), nil
	}
}

// splitInt96 reads the nanoseconds of a day, and a Julian day.
func splitInt96(value []byte) (seconds, nanos int64) {
	const julianEpoch, secondsPerDay, earliest = 2440588, 86400, math.MinInt64 / 1_000_000

	nanos = signed(value[:8])
	seconds = (signed(value[8:])-julianEpoch)*secondsPerDay + nanos/1e9
	nanos %= 1e9

	// Spark adds the Julian epoch to microseconds in 64 bits, which overflows for its last 6,700 years. The
	// same overflow undoes that.
	if seconds <= earliest && seconds >= earliest-julianEpoch*secondsPerDay && nanos%1e3 == 0 {
		micros := seconds*1e6 + nanos/1e3
		seconds, nanos = micros/1e6, micros%1e6*1e3
	}

	return seconds, nanos
}

func decimalSpeller(scale int) speller {
	return func(dst, value []byte) ([]byte, error) { return spell.Decimal(dst, signed(value), scale), nil }
}

func binaryDecimalSpeller(scale int) speller {
	return func(dst, value []byte) ([]byte, error) {
		if len(value) == 0 || len(value) > maxDecimalBytes {
			return dst, errDecimalSize
		}

		return spell.DecimalBytes(dst, value, scale), nil
	}
}

func timeSpeller(appendTime func(dst []byte, seconds, nanos int64) []byte, scale int) speller {
	return func(dst, value []byte) ([]byte, error) {
		switch count := signed(value); scale {
		case 3:
			return appendTime(dst, count/1e3, count%1e3*1e6), nil
		case 6:
			return appendTime(dst, count/1e6, count%1e6*1e3), nil
		default:
			return appendTime(dst, 0, count), nil
		}
	}
}

func withInfinity(finite speller, width int) speller {
	infinity := int64(math.MaxInt64) >> (64 - 8*width)
	return func(dst, value []byte) ([]byte, error) {
		switch signed(value) {
		case infinity:
			return append(dst, `"infinity"`...), nil
		case -infinity:
			return append(dst, `"-infinity"`...), nil
		}

		return finite(dst, value)
	}
}
