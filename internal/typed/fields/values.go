package fields

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/scalar"
	"github.com/mqbridge/mqb/internal/typed/spell"
	"github.com/mqbridge/mqb/message"
)

const (
	// MaxDecimalDigits limits precision and scale. It is the greatest precision of a PostgreSQL column.
	MaxDecimalDigits = 1000
	// MaxDecimalBytes hold MaxDecimalDigits.
	MaxDecimalBytes = 416
)

// A table repeats a named type wherever it is used, which can double its size with each level. Beyond
// these limits, nested values are described as any JSON.
const (
	MaxNestedColumns = 10_000
	MaxNestedDepth   = 32
)

// ErrNotUTF8 refuses a string that JSON can't hold.
var ErrNotUTF8 = errors.New("the string is not valid UTF-8 (declare the field as bytes)")

var errLongDecimal = fmt.Errorf("the decimal has more than %d digits", MaxDecimalDigits)

// TextExceeds reports whether a text needs more than room bytes in JSON, where it can be six times as long.
func TextExceeds(text []byte, room int) bool {
	return len(text)*len(`\u0000`) > room && escapedLength(text) > room
}

func escapedLength(text []byte) int {
	length := len(text)
	for _, c := range text {
		if c < ' ' || c == '"' || c == '\\' {
			_, size := jsontext.Escape(c)
			length += size - 1
		}
	}

	return length
}

// DoubleBits is math.Float64bits, but with the NaN that Java and Python write, and that Avro demands.
func DoubleBits(number float64) uint64 {
	if math.IsNaN(number) {
		return 0x7ff8 << 48
	}

	return math.Float64bits(number)
}

// AppendDecimal appends the JSON of a big-endian two's complement with any scale.
func AppendDecimal(dst, unscaled []byte, scale int64) ([]byte, error) {
	if len(unscaled) > MaxDecimalBytes || scale > MaxDecimalDigits || scale < -MaxDecimalDigits {
		return dst, errLongDecimal
	}

	dst = spell.DecimalBytes(dst, unscaled, int(max(scale, 0)))
	for ; scale < 0 && !bytes.HasSuffix(dst, []byte(`"0"`)); scale++ {
		dst = append(dst[:len(dst)-1], '0', '"')
	}

	return dst, nil
}

// AnyScale asks Decimal for the scale that the value is written with.
const AnyScale = -1

// Decimal converts a number of any precision. The bytes are valid until the next call.
func (r *Reader) Decimal(value Value, scale int) (unscaled []byte, _ int, _ error) {
	// A number in MongoDB's extended JSON is the string after the colon.
	text := bytes.Trim(value.JSON[bytes.LastIndexByte(value.JSON, ':')+1:], `" }`)
	exponent := 0
	if at := bytes.IndexAny(text, "eE"); at >= 0 {
		parsed, _ := strconv.ParseInt(string(text[at+1:]), 10, 16) // Scalar refuses what isn't a number
		text, exponent = text[:at], int(parsed)
	}

	if scale == AnyScale {
		fraction := 0
		if point := bytes.LastIndexAny(text, ".,"); point >= 0 {
			fraction = len(text) - 1 - point
		}

		scale = min(max(fraction-exponent, 0), MaxDecimalDigits)
	}

	precision := min(1+len(text)+max(exponent, 0)+scale, MaxDecimalDigits)
	r.decimal = message.Column{Type: message.TypeDecimal, Size: precision, Scale: scale, Native: "decimal"}
	converted, err := r.Scalar(value, &r.decimal)
	r.unscaled = scalar.AppendDecimal(r.unscaled[:0], converted, 0)

	return r.unscaled, scale, err
}

// Moment converts a date or a timestamp. Unlike Scalar, it keeps the nanoseconds of any year.
func (r *Reader) Moment(value Value, to *message.Column) (scalar.Moment, error) {
	if at, ok := scalar.ParseISO(bytes.Trim(value.JSON, `"`)); ok && at.Type == to.Type {
		return at, nil
	}

	read, err := r.general.Read(value.JSON, value.From)
	if err != nil {
		return scalar.Moment{}, err
	}

	fitted, err := r.converter.Fit(read, to, r.tolerantName(value))
	if err != nil {
		return scalar.Moment{}, err
	}

	at, ok := scalar.MomentOf(fitted)
	if !ok || fitted.Type == message.TypeUnknown {
		return at, r.Unfit(value, to.Native)
	}

	return at, nil
}

// Interval is a span of time. Seconds and Nanos have the same sign.
type Interval struct{ Months, Days, Seconds, Nanos int64 }

// ParseInterval reads a JSON string as spell.Interval writes it, or seconds such as "1.5s".
func ParseInterval(quoted []byte) (span Interval, ok bool) {
	if len(quoted) <= len(`""`) || quoted[0] != '"' {
		return span, false
	}

	for text := quoted[1 : len(quoted)-1]; len(text) > 0; {
		number, rest, hasUnit := bytes.Cut(text, []byte(" "))
		if !hasUnit {
			span.Seconds, span.Nanos, ok = parseClock(text)
			return span, ok
		}

		count, err := strconv.ParseInt(string(number), 10, 34)
		if err != nil {
			return span, false
		}

		var unit []byte
		switch unit, text, _ = bytes.Cut(rest, []byte(" ")); string(unit) {
		case "year", "years":
			span.Months += 12 * count
		case "mon", "mons", "month", "months":
			span.Months += count
		case "day", "days":
			span.Days += count
		default:
			return span, false
		}
	}

	return span, true
}

// parseClock reads -838:59:59.5 or -1.5s.
func parseClock(text []byte) (seconds, nanos int64, ok bool) {
	const nanoDigits = 9

	text, isNegative := bytes.CutPrefix(bytes.TrimPrefix(text, []byte("+")), []byte("-"))
	text, isSeconds := bytes.CutSuffix(text, []byte("s"))
	whole, fraction, _ := bytes.Cut(text, []byte("."))

	parts := 0
	for hasMore := true; hasMore; parts++ {
		var part []byte
		part, whole, hasMore = bytes.Cut(whole, []byte(":"))
		number, err := strconv.ParseUint(string(part), 10, 48)
		if err != nil || parts > 0 && number >= 60 {
			return 0, 0, false
		}

		seconds = seconds*60 + int64(number)
	}

	for i := range nanoDigits {
		if nanos *= 10; i < len(fraction) {
			nanos += int64(fraction[i] - '0')
		}
	}

	if isNegative {
		seconds, nanos = -seconds, -nanos
	}

	ok = len(fraction) <= nanoDigits && len(bytes.Trim(fraction, "0123456789")) == 0

	return seconds, nanos, ok && (isSeconds && parts == 1 || !isSeconds && parts == 3)
}
