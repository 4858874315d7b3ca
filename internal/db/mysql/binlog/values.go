package binlog

import (
	"encoding/binary"
	"encoding/hex"
	"net/netip"
	"strconv"
	"time"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"
)

const (
	maxSecondDigits = 6
	groupDigits     = 9 // of a DECIMAL, in four bytes
)

var (
	powersOfTen = [...]uint64{1, 10, 100, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9}
	// groupBytes is the size of a group of a DECIMAL, by its digits.
	groupBytes = [...]int{0, 1, 1, 2, 2, 3, 3, 4, 4, 4}
)

// appendPadded appends a number with at least some digits.
func appendPadded(dst []byte, number uint64, digits int) []byte {
	for ; digits > 1 && number < powersOfTen[digits-1]; digits-- {
		dst = append(dst, '0')
	}

	return strconv.AppendUint(dst, number, 10)
}

// trimZeros removes the zeros at the start of a number, except the one before the point.
func trimZeros(number []byte) []byte {
	for len(number) > 1 && number[0] == '0' && number[1] != '.' {
		number = number[1:]
	}

	return number
}

// appendDecimal reads a DECIMAL. It is stored in groups of digits, counted from the point. The first bit
// is set, and a negative number has all bits inverted.
func appendDecimal(dst []byte, in *input, digits, scale int) []byte {
	if len(in.rest) == 0 || digits < max(scale, 1) {
		in.fail()
		return dst
	}

	var inverted uint64
	if in.rest[0]&0x80 == 0 {
		dst, inverted = append(dst, '-'), ^uint64(0)
	}

	firstBit := uint64(0x80)
	appendGroup := func(digits int) {
		bits := 8 * groupBytes[digits]
		group := (in.big(bits/8) ^ inverted ^ firstBit<<(bits-8)) & (1<<bits - 1)
		dst, firstBit = appendPadded(dst, group, digits), 0
	}

	start := len(dst)
	dst = append(dst, '0')
	for left := digits - scale; left > 0; {
		size := (left-1)%groupDigits + 1
		appendGroup(size)
		left -= size
	}

	if dst = append(dst[:start], trimZeros(dst[start:])...); scale > 0 {
		dst = append(dst, '.')
	}

	for left := scale; left > 0; left -= groupDigits {
		appendGroup(min(left, groupDigits))
	}

	return dst
}

// moment is a date and a time, or a duration. Each part of a date may be 0.
type moment struct {
	year, month, day, hour, minute, second, micros uint64
	isNegative                                     bool
}

// unpackMoment reads the form in which the server calculates: 24 bits of microseconds, then six bits each
// for seconds and minutes, then the hours. Those of a date have five bits, and the date follows.
func unpackMoment(packed int64, hasDate bool) moment {
	bits := uint64(max(packed, -packed))
	m := moment{micros: bits & 0xFFFFFF, second: bits >> 24 & 63, minute: bits >> 30 & 63, hour: bits >> 36, isNegative: packed < 0}
	if hasDate {
		m.hour, m.day, m.month, m.year = m.hour&31, bits>>41&31, bits>>46%13, bits>>46/13
	}

	return m
}

// decimalMoment reads the digits YYYYMMDDhhmmss.
func decimalMoment(n uint64) moment {
	return moment{year: n / 1e10, month: n / 1e8 % 100, day: n / 1e6 % 100, hour: n / 1e4 % 100, minute: n / 100 % 100, second: n % 100}
}

// unixMoment returns a TIMESTAMP in UTC. 0 stands for the zero date.
func unixMoment(seconds, micros uint64) moment {
	if seconds == 0 && micros == 0 {
		return moment{}
	}

	at := time.Unix(int64(seconds), 0).UTC()
	year, month, day := at.Date()
	return moment{
		year: uint64(year), month: uint64(month), day: uint64(day),
		hour: seconds / 3600 % 24, minute: seconds / 60 % 60, second: seconds % 60, micros: micros,
	}
}

func (m moment) appendDate(dst []byte) []byte {
	dst = append(appendPadded(dst, m.year, 4), '-')
	return appendPadded(append(appendPadded(dst, m.month, 2), '-'), m.day, 2)
}

func (m moment) appendTime(dst []byte, scale int) []byte {
	if m.isNegative {
		dst = append(dst, '-')
	}

	dst = append(appendPadded(dst, m.hour, 2), ':')
	dst = appendPadded(append(appendPadded(dst, m.minute, 2), ':'), m.second, 2)
	if scale == 0 {
		return dst
	}

	return appendPadded(append(dst, '.'), m.micros/powersOfTen[maxSecondDigits-scale], scale)
}

func (m moment) appendBoth(dst []byte, scale int) []byte {
	return m.appendTime(append(m.appendDate(dst), ' '), scale)
}

// appendTemporal reads a date or a time.
func appendTemporal(dst []byte, in *input, c *Column) []byte {
	fractionBytes := (c.Scale + 1) / 2
	unit := powersOfTen[maxSecondDigits-2*fractionBytes] // of the fraction, in microseconds
	switch c.Type {
	case gomysql.MYSQL_TYPE_DATE:
		date := in.little(3)
		return moment{year: date >> 9, month: date >> 5 & 15, day: date & 31}.appendDate(dst)
	case gomysql.MYSQL_TYPE_TIMESTAMP2:
		return unixMoment(in.big(4), in.big(fractionBytes)*unit).appendBoth(dst, c.Scale)
	case gomysql.MYSQL_TYPE_DATETIME2:
		return unpackMoment(int64((in.big(5)&^(1<<39))<<24+in.big(fractionBytes)*unit), true).appendBoth(dst, c.Scale)
	case gomysql.MYSQL_TYPE_TIME2: // one number with the fraction, in which half of the range stands for 0
		fractionBits := 8 * fractionBytes
		signed := int64(in.big(3+fractionBytes)) - 1<<(23+fractionBits)
		size := max(signed, -signed)
		m := unpackMoment(size>>fractionBits<<24, false)
		m.micros, m.isNegative = uint64(size&(1<<fractionBits-1))*unit, signed < 0
		return m.appendTime(dst, c.Scale)
	case gomysql.MYSQL_TYPE_TIMESTAMP:
		return unixMoment(in.little(4), 0).appendBoth(dst, 0)
	case gomysql.MYSQL_TYPE_DATETIME:
		return decimalMoment(in.little(8)).appendBoth(dst, 0)
	}

	signed := in.signed(3) // a TIME from before MySQL 5.6
	size := uint64(max(signed, -signed))
	m := decimalMoment(size)
	m.hour, m.isNegative = size/1e4, signed < 0
	return m.appendTime(dst, 0)
}

// appendAliased appends MariaDB's text for a UUID or an address.
func appendAliased(dst []byte, alias string, stored []byte) []byte {
	var whole [16]byte
	copy(whole[:], stored)
	switch alias {
	case "inet4":
		return netip.AddrFrom4([4]byte(whole[:4])).AppendTo(dst)
	case "inet6":
		return appendInet6(dst, whole)
	}

	start := 0
	for _, end := range [...]int{4, 6, 8, 10} {
		dst, start = append(hex.AppendEncode(dst, whole[start:end]), '-'), end
	}

	return hex.AppendEncode(dst, whole[start:])
}

// appendInet6 differs from netip, as the server does: it shortens even a single zero, and writes ::1.2.3.4.
func appendInet6(dst []byte, address [16]byte) []byte {
	const words = 8
	word := func(i int) uint64 { return uint64(binary.BigEndian.Uint16(address[2*i:])) }
	gap, gapSize := -1, 0
	for i, zeros := 0, 0; i < words; i++ {
		if zeros++; word(i) != 0 {
			zeros = 0
		} else if zeros > gapSize {
			gap, gapSize = i+1-zeros, zeros
		}
	}

	for i := 0; i < words; i++ {
		switch {
		case i == gap:
			if i == 0 {
				dst = append(dst, ':')
			}

			dst, i = append(dst, ':'), i+gapSize-1
		case i == 6 && gap == 0 && (gapSize == 6 || gapSize == 5 && word(5) == 0xFFFF):
			return netip.AddrFrom4([4]byte(address[12:])).AppendTo(dst)
		default:
			if dst = strconv.AppendUint(dst, word(i), 16); i < words-1 {
				dst = append(dst, ':')
			}
		}
	}

	return dst
}
