// Package pgbinary turns the text of common values into the binary format of PostgreSQL, without allocations.
package pgbinary

import (
	"encoding/binary"
	"math"
	"strconv"
	"unsafe"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/internal/rows/colconv"
)

// Codec writes values of one type in PostgreSQL's binary format. This saves the server most of
// the parsing, which is the slower side of a COPY. A codec only accepts text that it reads
// exactly like the server. Anything else, such as a timestamp with the name of a month, is
// sent as text.
type Codec uint8

// The codecs. None is for all other types.
const (
	None Codec = iota
	Text
	Bytea
	JSONB
	Int2
	Int4
	Int8
	Float4
	Float8
	Bool
	Timestamptz
	Timestamp
	Date
	UUID
)

var codecs = map[uint32]Codec{
	pgtype.TextOID: Text, pgtype.VarcharOID: Text, pgtype.BPCharOID: Text, pgtype.JSONOID: Text,
	pgtype.ByteaOID: Bytea, pgtype.JSONBOID: JSONB,
	pgtype.Int2OID: Int2, pgtype.Int4OID: Int4, pgtype.Int8OID: Int8,
	pgtype.Float4OID: Float4, pgtype.Float8OID: Float8, pgtype.BoolOID: Bool,
	pgtype.TimestamptzOID: Timestamptz, pgtype.TimestampOID: Timestamp, pgtype.DateOID: Date,
	pgtype.UUIDOID: UUID,
}

// For returns the codec of the type with an OID.
func For(oid uint32) Codec { return codecs[oid] }

// Append appends the content of a JSON string, or the text of another value, with its length.
// ok is false if the value has to be sent as text.
func (c Codec) Append(dst, v []byte) (out []byte, ok bool) {
	switch c {
	case Text, Bytea:
		dst = binary.BigEndian.AppendUint32(dst, uint32(len(v)))
		return append(dst, v...), true
	case JSONB:
		dst = binary.BigEndian.AppendUint32(dst, uint32(len(v)+1))
		return append(append(dst, 1), v...), true
	case Int2:
		n, ok := ParseInt(v, math.MaxInt16)
		return binary.BigEndian.AppendUint16(append(dst, 0, 0, 0, 2), uint16(n)), ok
	case Int4:
		n, ok := ParseInt(v, math.MaxInt32)
		return binary.BigEndian.AppendUint32(append(dst, 0, 0, 0, 4), uint32(n)), ok
	case Int8:
		n, ok := ParseInt(v, math.MaxInt64)
		return binary.BigEndian.AppendUint64(append(dst, 0, 0, 0, 8), uint64(n)), ok
	case Float4:
		f, ok := parseFloat(v, 32)
		return binary.BigEndian.AppendUint32(append(dst, 0, 0, 0, 4), math.Float32bits(float32(f))), ok
	case Float8:
		f, ok := parseFloat(v, 64)
		return binary.BigEndian.AppendUint64(append(dst, 0, 0, 0, 8), math.Float64bits(f)), ok
	case Bool:
		switch string(v) {
		case "true":
			return append(dst, 0, 0, 0, 1, 1), true
		case "false":
			return append(dst, 0, 0, 0, 1, 0), true
		}

		return dst, false
	case Timestamptz, Timestamp:
		micros, zone, ok := ParseTimestamp(v)
		ok = ok && zone == (c == Timestamptz)
		return binary.BigEndian.AppendUint64(append(dst, 0, 0, 0, 8), uint64(micros)), ok
	case Date:
		if len(v) != 10 {
			return dst, false
		}

		days, ok := ParseDate(v)
		return binary.BigEndian.AppendUint32(append(dst, 0, 0, 0, 4), uint32(days)), ok
	case UUID:
		id, ok := colconv.ParseUUID(v)
		return append(append(dst, 0, 0, 0, 16), id[:]...), ok
	}

	return dst, false
}

// ParseInt parses -?[0-9]+ in [-limit-1, limit].
func ParseInt(v []byte, limit uint64) (n int64, ok bool) {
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
)

// ParseTimestamp parses 2006-01-02T15:04:05[.999999][Z|+00|±07:00], or with a space instead
// of the T. zone reports whether it has a time zone. It is faster than package colconv, and
// FuzzBinaryValues checks that both read the same.
func ParseTimestamp(v []byte) (micros int64, zone, ok bool) {
	if len(v) < 19 || v[10] != 'T' && v[10] != ' ' || v[13] != ':' || v[16] != ':' {
		return 0, false, false
	}

	days, ok := ParseDate(v[:10])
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

// ParseDate parses 2006-01-02 as days since 2000-01-01. The first year is 1.
func ParseDate(v []byte) (days int32, ok bool) {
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
