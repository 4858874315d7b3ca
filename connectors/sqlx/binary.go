package sqlx

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"unsafe"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/connectors/convert"
	"github.com/mqbridge/mqb/message"
)

// codec writes values of one type in PostgreSQL's binary format. This saves the server most of
// the parsing, which is the slower side of a COPY. A codec only accepts text that it reads
// exactly like the server. Anything else, such as a timestamp with the name of a month, is
// sent as text.
type codec uint8

const (
	codecNone codec = iota
	codecText
	codecBytea
	codecJSONB
	codecInt2
	codecInt4
	codecInt8
	codecFloat4
	codecFloat8
	codecBool
	codecTimestamptz
	codecTimestamp
	codecDate
	codecUUID
)

var codecs = map[uint32]codec{
	pgtype.TextOID: codecText, pgtype.VarcharOID: codecText, pgtype.BPCharOID: codecText, pgtype.JSONOID: codecText,
	pgtype.ByteaOID: codecBytea, pgtype.JSONBOID: codecJSONB,
	pgtype.Int2OID: codecInt2, pgtype.Int4OID: codecInt4, pgtype.Int8OID: codecInt8,
	pgtype.Float4OID: codecFloat4, pgtype.Float8OID: codecFloat8, pgtype.BoolOID: codecBool,
	pgtype.TimestamptzOID: codecTimestamptz, pgtype.TimestampOID: codecTimestamp, pgtype.DateOID: codecDate,
	pgtype.UUIDOID: codecUUID,
}

// codecsOf returns the codecs of a row's values, or nil if a type has none.
func codecsOf(types []columnType) []codec {
	out := make([]codec, len(types))
	for i, typ := range types {
		out[i] = codecs[typ.oid]
		if typ.is(message.TypeEnum) {
			out[i] = codecText // labels are text in both formats
		}

		if out[i] == codecNone {
			return nil
		}
	}

	return out
}

// Header and trailer of a binary COPY.
var (
	binaryHeader  = append([]byte("PGCOPY\n\xff\r\n\x00"), make([]byte, 8)...)
	binaryTrailer = []byte{0xff, 0xff}
)

const binaryNull = "\xff\xff\xff\xff"

// append appends the content of a JSON string, or the text of another value, with its length.
// ok is false if the value has to be sent as text.
func (c codec) append(dst, v []byte) (out []byte, ok bool) {
	switch c {
	case codecText, codecBytea:
		dst = binary.BigEndian.AppendUint32(dst, uint32(len(v)))
		return append(dst, v...), true
	case codecJSONB:
		dst = binary.BigEndian.AppendUint32(dst, uint32(len(v)+1))
		return append(append(dst, 1), v...), true
	case codecInt2:
		n, ok := parseInt(v, math.MaxInt16)
		return binary.BigEndian.AppendUint16(append(dst, 0, 0, 0, 2), uint16(n)), ok
	case codecInt4:
		n, ok := parseInt(v, math.MaxInt32)
		return binary.BigEndian.AppendUint32(append(dst, 0, 0, 0, 4), uint32(n)), ok
	case codecInt8:
		n, ok := parseInt(v, math.MaxInt64)
		return binary.BigEndian.AppendUint64(append(dst, 0, 0, 0, 8), uint64(n)), ok
	case codecFloat4:
		f, ok := parseFloat(v, 32)
		return binary.BigEndian.AppendUint32(append(dst, 0, 0, 0, 4), math.Float32bits(float32(f))), ok
	case codecFloat8:
		f, ok := parseFloat(v, 64)
		return binary.BigEndian.AppendUint64(append(dst, 0, 0, 0, 8), math.Float64bits(f)), ok
	case codecBool:
		switch string(v) {
		case "true":
			return append(dst, 0, 0, 0, 1, 1), true
		case "false":
			return append(dst, 0, 0, 0, 1, 0), true
		}

		return dst, false
	case codecTimestamptz, codecTimestamp:
		micros, zone, ok := parseTimestamp(v)
		ok = ok && zone == (c == codecTimestamptz)
		return binary.BigEndian.AppendUint64(append(dst, 0, 0, 0, 8), uint64(micros)), ok
	case codecDate:
		if len(v) != 10 {
			return dst, false
		}

		days, ok := parseDate(v)
		return binary.BigEndian.AppendUint32(append(dst, 0, 0, 0, 4), uint32(days)), ok
	case codecUUID:
		id, ok := convert.ParseUUID(v)
		return append(append(dst, 0, 0, 0, 16), id[:]...), ok
	}

	return dst, false
}

// parseInt parses -?[0-9]+ in [-limit-1, limit].
func parseInt(v []byte, limit uint64) (n int64, ok bool) {
	negative := len(v) > 0 && v[0] == '-'
	if negative {
		v = v[1:]
		limit++
	}

	if len(v) == 0 || len(v) > 19 {
		return 0, false
	}

	var u uint64
	for _, c := range v {
		if c -= '0'; c > 9 {
			return 0, false
		} else {
			u = u*10 + uint64(c)
		}
	}

	if negative {
		return -int64(u), u <= limit
	}

	return int64(u), u <= limit
}

// parseFloat parses decimal numbers that are neither infinite nor rounded to zero.
func parseFloat(v []byte, bits int) (float64, bool) {
	if len(v) == 0 {
		return 0, false
	}

	zero := true
	for _, c := range v {
		switch {
		case c >= '1' && c <= '9':
			zero = false
		case c == '0', c == '.', c == '-':
		case c == 'e', c == 'E', c == '+':
			zero = false // send a zero with an exponent as text
		default:
			return 0, false
		}
	}

	f, err := strconv.ParseFloat(unsafe.String(&v[0], len(v)), bits)
	// Let the server decide about numbers at the limits of the range.
	return f, err == nil && (zero || math.Abs(f) > 1e-30) && (bits == 64 || math.Abs(f) < 1e30)
}

// PostgreSQL counts days from 2000-01-01.
const (
	daysTo2000   = 730119 // from 0001-01-01
	microsPerDay = 86_400_000_000
	microDigits  = 6
)

// parseTimestamp parses 2006-01-02T15:04:05[.999999][Z|+00|±07:00], or with a space instead
// of the T. zone reports whether it has a time zone. It is faster than package convert, and
// FuzzBinaryValues checks that both read the same.
func parseTimestamp(v []byte) (micros int64, zone, ok bool) {
	if len(v) < 19 || v[10] != 'T' && v[10] != ' ' || v[13] != ':' || v[16] != ':' {
		return 0, false, false
	}

	days, ok := parseDate(v[:10])
	hour, minute, second := parseTwoDigits(v[11:]), parseTwoDigits(v[14:]), parseTwoDigits(v[17:])
	if !ok || hour > 23 || minute > 59 || second > 59 {
		return 0, false, false
	}

	micros = int64(days)*microsPerDay + (int64(hour)*3600+int64(minute)*60+int64(second))*1e6
	v = v[19:]
	if len(v) > 0 && v[0] == '.' {
		unit, n := int64(100_000), 1
		for ; n < len(v) && v[n]-'0' <= 9; n++ {
			if unit == 0 {
				return 0, false, false // the server rounds it
			}

			micros += int64(v[n]-'0') * unit
			unit /= 10
		}

		if n == 1 {
			return 0, false, false
		}

		v = v[n:]
	}

	switch {
	case len(v) == 0:
		return micros, false, true
	case string(v) == "Z", string(v) == "+00":
		return micros, true, true
	case len(v) == 6 && (v[0] == '+' || v[0] == '-') && v[3] == ':':
		hour, minute := parseTwoDigits(v[1:]), parseTwoDigits(v[4:])
		offset := (int64(hour)*60 + int64(minute)) * 60e6
		if v[0] == '+' {
			offset = -offset
		}

		return micros + offset, true, hour < 15 && minute < 60
	}

	return 0, false, false
}

// parseTwoDigits returns the value of two digits, or more than 99 if there are other characters.
func parseTwoDigits(v []byte) uint {
	a, b := uint(v[0]-'0'), uint(v[1]-'0')
	if a > 9 || b > 9 {
		return 100
	}

	return a*10 + b
}

var daysBefore = [...]int32{0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365}

// parseDate parses 2006-01-02 as days since 2000-01-01. The first year is 1.
func parseDate(v []byte) (days int32, ok bool) {
	if v[4] != '-' || v[7] != '-' {
		return 0, false
	}

	century, year, month, day := parseTwoDigits(v), parseTwoDigits(v[2:]), parseTwoDigits(v[5:]), parseTwoDigits(v[8:])
	if century > 99 || year > 99 || month < 1 || month > 12 || day < 1 {
		return 0, false
	}

	y := int32(century*100 + year)
	leap := y%4 == 0 && (y%100 != 0 || y%400 == 0)
	last := daysBefore[month] - daysBefore[month-1]
	days = daysBefore[month-1] + int32(day) - 1
	if leap {
		if month == 2 {
			last++
		} else if month > 2 {
			days++
		}
	}

	if y == 0 || int32(day) > last {
		return 0, false
	}

	y--
	return days + y*365 + y/4 - y/100 + y/400 - daysTo2000, true
}

// wholePayloadEncoder writes unchanged payloads into one column, in COPY's binary format.
type wholePayloadEncoder struct{ codec codec }

func (e wholePayloadEncoder) AppendRow(dst []byte, batch *message.Batch, i int) ([]byte, rowKind, error) {
	payload := batch.Payload(i)
	if e.codec != codecBytea {
		if err := checkText(payload); err != nil {
			return dst, 0, fmt.Errorf("payload %w", err)
		}
	}

	dst, _ = e.codec.append(append(dst, 0, 1), payload)
	return dst, 0, nil
}

// wholeCodec returns the codec for whole payloads in a column of this type, or codecNone for
// text.
func wholeCodec(typ columnType) codec {
	switch c := codecs[typ.oid]; c {
	case codecBytea, codecText, codecJSONB:
		if typ.column == nil || typ.column.Size == 0 { // the server would cut spaces to the size
			return c
		}
	}

	return codecNone
}

// appendBinaryField appends a value in COPY's binary format. ok is false if the row has to be
// sent as text.
func (e *values) appendBinaryField(dst []byte, v fieldValue, to *columnType, c codec) (out []byte, ok bool, err error) {
	if v.isNull() {
		return append(dst, binaryNull...), true, nil
	}

	if v.from == nil || to.readsPlainly(v.from) {
		text := v.raw
		if text[0] == '"' {
			if text = text[1 : len(text)-1]; bytes.IndexByte(text, '\\') >= 0 {
				e.text = appendUnescaped(e.text[:0], text)
				if text = e.text; c != codecBytea && bytes.IndexByte(text, 0) >= 0 {
					return dst, false, errNUL
				}
			}
		}

		if c == codecFloat8 {
			if number, ok := parseDouble(text); ok {
				return binary.BigEndian.AppendUint64(append(dst, 0, 0, 0, 8), math.Float64bits(number)), true, nil
			}
		} else if c.isExactFor(to.column) || to.keeps(text) {
			if out, ok = c.append(dst, text); ok {
				return out, true, nil
			}
		}
	}

	value, err := e.convert(v, to)
	switch {
	case err != nil:
		return dst, false, err
	case value.IsNull():
		return append(dst, binaryNull...), true, nil
	case c != codecBytea && bytes.IndexByte(value.Text, 0) >= 0:
		return dst, false, errNUL
	case value.Type == message.TypeInstant:
		c = codecTimestamp // the text is in UTC, and both types have the same format
	}

	out, ok = c.append(dst, value.Text)
	return out, ok, nil
}

// isExactFor reports whether the column keeps each text that the codec accepts.
func (c codec) isExactFor(column *message.Column) bool {
	switch c {
	case codecInt2, codecInt4, codecInt8, codecBool, codecDate, codecUUID:
		return true
	case codecTimestamp, codecTimestamptz:
		return column == nil || column.Scale == microDigits
	case codecText:
		return column == nil || column.Type == message.TypeText && column.Size == 0
	}

	return column == nil
}
