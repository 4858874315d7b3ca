package debezium

import (
	"bytes"
	"strconv"
	"time"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/connect"
)

const infinity, minusInfinity = "infinity", "-infinity"

const (
	secondsPerDay = 24 * 60 * 60
	// secondsPerMonth is the length that Debezium gives a month: a twelfth of 365.25 days.
	secondsPerMonth = secondsPerDay * 36525 / 1200
)

var powersOfTen = [...]int64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9}

// appendDate appends the date that is some days after 1970-01-01.
func appendDate(dst []byte, days int64) []byte {
	if word := connect.InfinityOfDate(days); word != "" {
		return append(dst, word...)
	}

	return appendMoment(dst, time.Unix(days*secondsPerDay, 0), "-01-02")
}

// appendTimestamp appends the time that is some units after 1970-01-01. A second has 10^scale units.
func appendTimestamp(dst []byte, units int64, scale int) []byte {
	if word := connect.InfinityOfTimestamp(units, scale); word != "" {
		return append(dst, word...)
	}

	perSecond := powersOfTen[scale]
	return appendMoment(dst, time.Unix(units/perSecond, units%perSecond*powersOfTen[9-scale]), "-01-02 15:04:05.999999999")
}

// appendMoment appends a time as PostgreSQL writes it. layout is for the part after the year.
func appendMoment(dst []byte, at time.Time, layout string) []byte {
	at = at.UTC()
	if year := int64(at.Year()); year < 1 {
		return append(at.AppendFormat(appendPadded(dst, uint64(1-year), 4), layout), " BC"...)
	}

	return at.AppendFormat(appendPadded(dst, uint64(at.Year()), 4), layout)
}

// appendFromISO appends a date or a time of ISO 8601 as databases read it. They take no sign before a year.
func appendFromISO(dst, text []byte) []byte {
	if len(text) < 2 || text[0] != '+' && text[0] != '-' || text[1]-'0' > 9 {
		return append(dst, text...)
	}

	switch string(bytes.TrimSuffix(text, []byte("Z"))) {
	case "+292278994-08-16", "+294247-01-10T04:00:25.2":
		return append(dst, infinity...)
	case "+292269055-12-02", "-290308-12-21T19:59:27.6":
		return append(dst, minusInfinity...)
	}

	digits, rest, _ := bytes.Cut(text[1:], []byte("-"))
	year, err := strconv.ParseUint(view(digits), 10, 32)
	if text[0] == '+' || err != nil {
		return append(dst, text[1:]...)
	}

	return append(append(append(appendPadded(dst, year+1, 4), '-'), rest...), " BC"...)
}

// appendInstant appends a time in UTC as ISO 8601, with scale digits after the point.
func appendInstant(dst []byte, at time.Time, scale int) []byte {
	year := at.Year()
	switch {
	case year < 0:
		dst, year = append(dst, '-'), -year
	case year > 9999:
		dst = append(dst, '+')
	}

	dst = at.AppendFormat(appendPadded(dst, uint64(year), 4), "-01-02T15:04:05")
	if at.Nanosecond()%int(powersOfTen[9-scale]) != 0 {
		scale = 9
	}

	if scale > 0 {
		dst = appendPadded(append(dst, '.'), uint64(at.Nanosecond())/uint64(powersOfTen[9-scale]), scale)
	}

	return append(dst, 'Z')
}

// unitsOf returns a time as units since 1970. It returns false if they can't express it.
func unitsOf(at time.Time, scale int) (units int64, ok bool) {
	perSecond, nanosPerUnit := powersOfTen[scale], powersOfTen[9-scale]
	limit := connect.InfiniteMicros / max(perSecond, 1e6)
	seconds, nanos := at.Unix(), int64(at.Nanosecond())
	return seconds*perSecond + nanos/nanosPerUnit, -limit < seconds && seconds < limit && nanos%nanosPerUnit == 0
}

// appendClock appends units as hours, minutes and seconds, such as -838:59:59.5.
func appendClock(dst []byte, units int64, scale int) []byte {
	dst, seconds, fraction := splitUnits(dst, units, scale)
	dst = append(appendPadded(dst, seconds/3600, 2), ':')
	dst = append(appendPadded(dst, seconds/60%60, 2), ':')
	return appendFraction(appendPadded(dst, seconds%60, 2), fraction, scale)
}

// splitUnits appends the sign of negative units, and returns their magnitude.
func splitUnits(dst []byte, units int64, scale int) (_ []byte, seconds, fraction uint64) {
	magnitude, perSecond := uint64(units), uint64(powersOfTen[scale])
	if units < 0 {
		dst, magnitude = append(dst, '-'), -magnitude
	}

	return dst, magnitude / perSecond, magnitude % perSecond
}

func appendFraction(dst []byte, fraction uint64, scale int) []byte {
	if fraction == 0 {
		return dst
	}

	return bytes.TrimRight(appendPadded(append(dst, '.'), fraction, scale), "0")
}

func appendPadded(dst []byte, number uint64, width int) []byte {
	for ; width > 1 && number < uint64(powersOfTen[width-1]); width-- {
		dst = append(dst, '0')
	}

	return strconv.AppendUint(dst, number, 10)
}

// parseClock is the reverse of appendClock. It also takes a leading plus.
func parseClock(text []byte, scale int) (units int64, ok bool) {
	text, isNegative := bytes.CutPrefix(bytes.TrimPrefix(text, []byte("+")), []byte("-"))
	hours, text, _ := bytes.Cut(text, []byte(":"))
	minutes, seconds, _ := bytes.Cut(text, []byte(":"))
	if !isDigits(hours) || !isDigits(minutes) || len(seconds) == 0 || seconds[0] == '-' {
		return 0, false
	}

	units, ok = parseSeconds(seconds, scale)
	ok = ok && addProduct(&units, minutes, 60*powersOfTen[scale]) && addProduct(&units, hours, 3600*powersOfTen[scale])
	if isNegative {
		units = -units
	}

	return units, ok
}

// parseSeconds returns the units in a number of seconds, such as -6.78.
func parseSeconds(text []byte, scale int) (units int64, ok bool) {
	text, isNegative := bytes.CutPrefix(text, []byte("-"))
	whole, fraction, _ := bytes.Cut(text, []byte("."))
	fraction = bytes.TrimRight(fraction, "0")
	if !isDigits(whole) || len(fraction) > scale || !addProduct(&units, whole, powersOfTen[scale]) {
		return 0, false
	}

	ok = len(fraction) == 0 || isDigits(fraction) && addProduct(&units, fraction, powersOfTen[scale-len(fraction)])
	if isNegative {
		units = -units
	}

	return units, ok
}

// addProduct adds a multiple of a whole number to sum. It returns false for another text, and on overflow.
func addProduct(sum *int64, text []byte, factor int64) bool {
	number, err := strconv.ParseInt(view(text), 10, 64)
	return err == nil && addMultiple(sum, number, factor)
}

func addMultiple(sum *int64, number, factor int64) bool {
	product, before := number*factor, *sum
	*sum += product
	return product/factor == number && (*sum >= before) == (product >= 0)
}

// interval has the three parts of PostgreSQL's interval, each with its own sign.
type interval struct{ months, days, micros int64 }

// parseInterval reads PostgreSQL's default style, such as "1 year 2 mons -3 days +04:05:06.7".
func parseInterval(text []byte) (span interval, ok bool) {
	for ok = len(text) > 0; ok && len(text) > 0; {
		var number, unit []byte
		number, text, _ = bytes.Cut(text, []byte(" "))
		unit, text, _ = bytes.Cut(text, []byte(" "))
		switch string(bytes.TrimSuffix(unit, []byte("s"))) {
		case "year":
			ok = addProduct(&span.months, number, 12)
		case "mon":
			ok = addProduct(&span.months, number, 1)
		case "day":
			ok = addProduct(&span.days, number, 1)
		case "":
			span.micros, ok = parseClock(number, 6)
		default:
			ok = false
		}
	}

	return span, ok
}

// parseISOInterval reads a text such as P1Y2M-3DT4H5M6.7S.
func parseISOInterval(text []byte) (span interval, ok bool) {
	text, ok = bytes.CutPrefix(text, []byte("P"))
	for isClock := false; ok && len(text) > 0; {
		end := bytes.IndexAny(text, "YMDTHS")
		if end < 0 {
			return span, false
		}

		number, unit := text[:end], text[end]
		switch text = text[end+1:]; {
		case unit == 'T':
			isClock, ok = true, end == 0
		case unit == 'Y':
			ok = addProduct(&span.months, number, 12)
		case unit == 'M' && !isClock:
			ok = addProduct(&span.months, number, 1)
		case unit == 'D':
			ok = addProduct(&span.days, number, 1)
		case unit == 'H':
			ok = addProduct(&span.micros, number, 3600e6)
		case unit == 'M':
			ok = addProduct(&span.micros, number, 60e6)
		default:
			micros, isNumber := parseSeconds(number, 6)
			ok = isNumber && addMultiple(&span.micros, micros, 1)
		}
	}

	return span, ok
}

// append appends the interval for PostgreSQL. After a negative part, the others need their own sign: with
// the IntervalStyle sql_standard, a single leading minus would apply to all.
func (span interval) append(dst []byte) []byte {
	start, needsSign := len(dst), false
	for _, part := range [...]struct {
		number int64
		unit   string
	}{{span.months / 12, " year"}, {span.months % 12, " mon"}, {span.days, " day"}} {
		if part.number == 0 {
			continue
		}

		if needsSign && part.number > 0 {
			dst = append(dst, '+')
		}

		if dst = append(strconv.AppendInt(dst, part.number, 10), part.unit...); part.number != 1 {
			dst = append(dst, 's')
		}

		dst, needsSign = append(dst, ' '), part.number < 0
	}

	if span.micros == 0 && len(dst) > start {
		return dst[:len(dst)-1]
	}

	if needsSign && span.micros > 0 {
		dst = append(dst, '+')
	}

	return appendClock(dst, span.micros, 6)
}

// appendISO is the reverse of parseISOInterval.
func (span interval) appendISO(dst []byte) []byte {
	dst = append(strconv.AppendInt(append(dst, 'P'), span.months/12, 10), 'Y')
	dst = append(strconv.AppendInt(dst, span.months%12, 10), 'M')
	dst = append(strconv.AppendInt(dst, span.days, 10), "DT"...)
	dst = append(strconv.AppendInt(dst, span.micros/3600e6, 10), 'H')
	dst = append(strconv.AppendInt(dst, span.micros/60e6%60, 10), 'M')

	dst, seconds, fraction := splitUnits(dst, span.micros%60e6, 6)
	return append(appendFraction(strconv.AppendUint(dst, seconds, 10), fraction, 6), 'S')
}

// appendZonedTime appends a timetz such as 12:00:00+02 as a JSON string with ISO 8601.
func appendZonedTime(dst, text []byte) []byte {
	dst = append(dst, '"')
	if clock, isUTC := bytes.CutSuffix(text, []byte("+00")); isUTC {
		return append(jsontext.AppendEscaped(dst, clock), `Z"`...)
	}

	if dst = jsontext.AppendEscaped(dst, text); bytes.LastIndexAny(text, "+-") == len(text)-len("+02") {
		dst = append(dst, ":00"...)
	}

	return append(dst, '"')
}
