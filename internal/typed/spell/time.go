package spell

import (
	"strconv"
	"time"
)

const secondsPerDay = 24 * 60 * 60

// Date appends the day that is some days after 1970-01-01, in the Gregorian calendar. As in PostgreSQL,
// a year may have more than four digits, and the day before "0001-01-01" is "0001-12-31 BC".
func Date(dst []byte, days int64) []byte {
	return endEra(appendDay(append(dst, '"'), days))
}

// Time appends a time of day. One outside of the day is written as in MySQL, such as "-25:00:00".
// Here and below, seconds and nanos are added, and each may have any sign and size.
func Time(dst []byte, seconds, nanos int64) []byte {
	return append(appendDuration(append(dst, '"'), seconds, nanos), '"')
}

// Timestamp appends a time after 1970-01-01T00:00:00 that has no time zone.
func Timestamp(dst []byte, seconds, nanos int64) []byte {
	return endEra(appendMoment(dst, seconds, nanos))
}

// Instant appends a time after 1970-01-01T00:00:00Z, in UTC.
func Instant(dst []byte, seconds, nanos int64) []byte {
	dst, isBC := appendMoment(dst, seconds, nanos)
	return endEra(append(dst, 'Z'), isBC)
}

// Interval appends an interval as PostgreSQL writes it, such as "1 year 2 mons 3 days 04:05:06.5".
func Interval(dst []byte, months, days, seconds, nanos int64) []byte {
	dst = append(dst, '"')
	units, followsMinus := [...]string{" year", " mon", " day"}, false

	for i, count := range [...]int64{months / 12, months % 12, days} {
		if count == 0 {
			continue
		}

		if followsMinus && count > 0 {
			dst = append(dst, '+')
		}

		if dst = append(strconv.AppendInt(dst, count, 10), units[i]...); count != 1 {
			dst = append(dst, 's')
		}

		dst, followsMinus = append(dst, ' '), count < 0
	}

	seconds, nanos = carrySeconds(seconds, nanos)
	if seconds|nanos == 0 && months|days != 0 {
		return append(dst[:len(dst)-1], '"')
	}

	if followsMinus && seconds >= 0 {
		dst = append(dst, '+')
	}

	return append(appendDuration(dst, seconds, nanos), '"')
}

func appendMoment(dst []byte, seconds, nanos int64) (_ []byte, isBC bool) {
	seconds, nanos = carrySeconds(seconds, nanos)
	days, clock := floorDivide(seconds, secondsPerDay)
	dst, isBC = appendDay(append(dst, '"'), days)

	return appendClock(append(dst, 'T'), clock/3600, clock%3600, nanos), isBC
}

func appendDay(dst []byte, days int64) (_ []byte, isBC bool) {
	year, month, day := time.Unix(days*secondsPerDay, 0).UTC().Date()
	if isBC = year < 1; isBC {
		year = 1 - year
	}

	dst = appendPair(appendTwoOrMore(dst, int64(year/100)), int64(year%100))
	dst = appendPair(append(dst, '-'), int64(month))

	return appendPair(append(dst, '-'), int64(day)), isBC
}

func endEra(dst []byte, isBC bool) []byte {
	if isBC {
		dst = append(dst, " BC"...)
	}

	return append(dst, '"')
}

func appendDuration(dst []byte, seconds, nanos int64) []byte {
	if seconds, nanos = carrySeconds(seconds, nanos); seconds >= 0 {
		return appendClock(dst, seconds/3600, seconds%3600, nanos)
	}

	if nanos > 0 {
		seconds, nanos = seconds+1, 1e9-nanos
	}

	return appendClock(append(dst, '-'), -(seconds / 3600), -(seconds % 3600), nanos)
}

func appendClock(dst []byte, hours, seconds, nanos int64) []byte {
	dst = appendTwoOrMore(dst, hours)
	dst = appendPair(append(dst, ':'), seconds/60)
	dst = appendPair(append(dst, ':'), seconds%60)
	if nanos == 0 {
		return dst
	}

	// The added 1 keeps the leading zeros, and becomes the point.
	point := len(dst)
	dst = strconv.AppendInt(dst, 1e9+nanos, 10)
	dst[point] = '.'

	return trimZeros(dst)
}

func appendTwoOrMore(dst []byte, number int64) []byte {
	if number < 100 {
		return appendPair(dst, number)
	}

	return strconv.AppendInt(dst, number, 10)
}

// carrySeconds returns the same sum with 0 <= nanos < 1e9.
func carrySeconds(seconds, nanos int64) (_, _ int64) {
	carry, nanos := floorDivide(nanos, 1e9)
	return seconds + carry, nanos
}

func floorDivide(number, divisor int64) (quotient, rest int64) {
	if quotient, rest = number/divisor, number%divisor; rest < 0 {
		return quotient - 1, rest + divisor
	}

	return quotient, rest
}
