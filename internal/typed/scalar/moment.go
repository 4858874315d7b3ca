package scalar

import (
	"math"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/message"
)

const (
	secondsPerDay = 24 * 60 * 60
	nanoDigits    = 9
)

// Moment is a date, a timestamp or an instant.
type Moment struct {
	Type message.Type
	// Seconds count from 1970. Nanos is never negative.
	Seconds, Nanos int64
}

// MomentOf returns false for infinity, and for a day that the calendar lacks.
func MomentOf(value colconv.Value) (Moment, bool) {
	parts, isFinite := value.Moment()
	at, isDay := parts.Time()

	return Moment{Type: value.Type, Seconds: at.Unix(), Nanos: int64(at.Nanosecond())}, isFinite && isDay
}

// In returns the moment in the unit of a column, if that holds it exactly.
func (m Moment) In(to *message.Column) (int64, bool) {
	if to.Type == message.TypeDate {
		days := m.Seconds / secondsPerDay
		return days, m.Seconds%secondsPerDay == 0 && m.Nanos == 0 && max(days, -days) < math.MaxInt32
	}

	perSecond, unit := powersOfTen[to.Scale], powersOfTen[nanoDigits-to.Scale]
	if m.Nanos == 0 && max(m.Seconds, -m.Seconds) < math.MaxInt64/1_000_000_000 {
		return m.Seconds * perSecond, true
	}

	// Within these bounds, an overflow flips the sign.
	limit := math.MaxInt64 / perSecond
	number := m.Seconds*perSecond + m.Nanos/unit

	return number, m.Nanos%unit == 0 && -limit-1 <= m.Seconds && m.Seconds <= limit && (number < 0) == (m.Seconds < 0)
}

// ParseISO reads 2024-01-31, which may continue with T or a space, 12:00:00.5, and Z, +00 or +00:00.
func ParseISO(text []byte) (Moment, bool) {
	at, offset, ok := cutISO(text)
	return at, ok && len(offset) == 0
}

// ParseZonedISO is ParseISO that also reads other offsets, such as +02, -0330 and +05:45. The offset is in seconds east of UTC.
func ParseZonedISO(text []byte) (at Moment, offset int64, ok bool) {
	at, zone, ok := cutISO(text)
	if !ok || len(zone) == 0 {
		return at, 0, ok
	}

	var minutes uint32
	switch {
	case len(zone) == len("+0200"), len(zone) == len("+02:00") && zone[3] == ':':
		minutes = twoDigits(zone[len(zone)-2:])
	case len(zone) != len("+02"):
		return at, 0, false
	}

	hours := twoDigits(zone[1:])
	if offset = int64(hours*3600 + minutes*60); zone[0] == '-' {
		offset = -offset
	}

	at.Type, at.Seconds = message.TypeInstant, at.Seconds-offset

	return at, offset, (zone[0] == '+' || zone[0] == '-') && hours < 24 && minutes < 60
}

// cutISO returns the text after the time of day too, unless that means UTC.
func cutISO(text []byte) (_ Moment, rest []byte, ok bool) {
	const dateEnd, clockEnd = len("2024-01-31"), len("2024-01-31T12:00:00")
	if len(text) < dateEnd || text[4] != '-' || text[7] != '-' {
		return Moment{}, nil, false
	}

	days, ok := daysOf(twoDigits(text)*100+twoDigits(text[2:]), twoDigits(text[5:]), twoDigits(text[8:]))
	at := Moment{Type: message.TypeDate, Seconds: days * secondsPerDay}
	if len(text) < clockEnd || !ok {
		return at, nil, ok && len(text) == dateEnd
	}

	seconds, nanos, zone, ok := cutClock(text[dateEnd+1:])
	at.Seconds, at.Nanos = at.Seconds+seconds, nanos
	switch string(zone) {
	case "":
		at.Type = message.TypeTimestamp
	case "Z", "+00", "+00:00":
		at.Type = message.TypeInstant
	default:
		rest = zone
	}

	return at, rest, ok && (text[dateEnd] == 'T' || text[dateEnd] == ' ')
}

// notDigits is too large for any part of a date.
const notDigits = 10000

func twoDigits(text []byte) uint32 {
	tens, ones := text[0]-'0', text[1]-'0'
	if tens > 9 || ones > 9 {
		return notDigits
	}

	return uint32(tens*10 + ones)
}

var daysBeforeMonth = [...]uint32{0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365}

// daysOf returns the days since 1970. Unlike time.Date, it refuses February 30.
func daysOf(year, month, day uint32) (int64, bool) {
	if year < 1 || year >= notDigits || month < 1 || month > 12 || day < 1 {
		return 0, false
	}

	first, next := daysBeforeMonth[month-1], daysBeforeMonth[month]
	if month >= 2 && year%4 == 0 && (year%100 != 0 || year%400 == 0) {
		if next++; month > 2 {
			first++
		}
	}

	const daysBefore1970 = 719162
	past := year - 1

	return int64(past*365+past/4-past/100+past/400+first+day-1) - daysBefore1970, first+day <= next
}

// cutClock reads 12:00, 12:00:00 or 12:00:00.5 at the start of a text.
func cutClock(text []byte) (seconds, nanos int64, rest []byte, ok bool) {
	if len(text) < len("12:00") || text[2] != ':' {
		return 0, 0, nil, false
	}

	hour, minute, second, rest := twoDigits(text), twoDigits(text[3:]), uint32(0), text[5:]
	if len(rest) >= len(":00") && rest[0] == ':' {
		second = twoDigits(rest[1:])
		nanos, rest = cutFraction(rest[3:])
	}

	return int64(hour*3600 + minute*60 + second), nanos, rest, hour < 24 && minute < 60 && second < 60
}

func cutFraction(text []byte) (nanos int64, rest []byte) {
	if len(text) < 2 || text[0] != '.' || text[1]-'0' > 9 {
		return 0, text
	}

	i := 1
	for ; i <= nanoDigits && i < len(text) && text[i]-'0' <= 9; i++ {
		nanos += int64(text[i]-'0') * powersOfTen[nanoDigits-i]
	}

	return nanos, text[i:]
}

// parseClock returns the nearest time of the same day, in units of 10^-scale seconds. The caller has
// checked whether it may be rounded.
func parseClock(text []byte, scale int) (int64, bool) {
	seconds, nanos, rest, ok := cutClock(text)
	perSecond, unit := powersOfTen[scale], powersOfTen[nanoDigits-scale]

	return min(seconds*perSecond+(nanos+unit/2)/unit, secondsPerDay*perSecond-1), ok && len(rest) == 0
}

// infinity returns the number that stands for an infinite date or timestamp. Nanoseconds have none: their
// greatest number is a time in 2262, which users of pandas store.
func infinity(text []byte, to *message.Column) (number int64, ok bool) {
	switch {
	case to.Type == message.TypeDate:
		number = math.MaxInt32
	case (to.Type == message.TypeTimestamp || to.Type == message.TypeInstant) && to.Scale < nanoDigits:
		number = math.MaxInt64
	default:
		return 0, false
	}

	if string(text) == "-infinity" {
		return -number, true
	}

	return number, string(text) == "infinity"
}
