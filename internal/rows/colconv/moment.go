package colconv

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/text/timetext"
	"github.com/mqbridge/mqb/message"
)

// Moment is a date with a time of day. Year 0 is 1 BC. MySQL allows 0 as month and day.
type Moment struct {
	Year, Month, Day                 int
	Hour, Minute, Second, Nanosecond int

	offset    int // seconds east of UTC
	hasOffset bool
	isFiner   bool // it was written with digits below nanoseconds
}

// Moment returns the parts of a Date, Timestamp or Instant. It returns false for infinity.
func (v Value) Moment() (Moment, bool) { return parseMoment(v.Text, "") }

// IsZeroDate reports whether the calendar lacks the day of a Date, Timestamp or Instant, such as 0000-00-00 or 2024-02-31.
func (v Value) IsZeroDate() bool {
	if len(v.Text) < len(time.DateOnly) {
		return false
	}

	if month, day := v.Text[5:7], v.Text[8:10]; string(month) != "00" && string(day) != "00" && string(day) <= "28" {
		return false
	}

	at, ok := v.Moment()
	_, isDay := at.Time()
	return ok && !isDay
}

func momentOf(t time.Time) Moment {
	year, month, day := t.Date()
	hour, minute, second := t.Clock()
	return Moment{Year: year, Month: int(month), Day: day, Hour: hour, Minute: minute, Second: second, Nanosecond: t.Nanosecond()}
}

// Time returns the moment in UTC. It returns false if the calendar has no such day, as for 0000-00-00.
func (m Moment) Time() (time.Time, bool) {
	return timetext.Parts{Year: m.Year, Month: m.Month, Day: m.Day, Hour: m.Hour, Minute: m.Minute, Second: m.Second, Nanosecond: m.Nanosecond, Offset: m.offset}.Time()
}

// HasClock reports whether it is not at midnight.
func (m Moment) HasClock() bool { return m.Hour|m.Minute|m.Second|m.Nanosecond != 0 }

func (m Moment) inUTC() Moment {
	if t, ok := m.Time(); ok && m.offset != 0 {
		return momentOf(t)
	}

	return m
}

// isBC reports whether it lies before year 1. MySQL's zero date doesn't.
func (m Moment) isBC() bool { return m.Year <= 0 && m.Month > 0 && m.Day > 0 }

func (m Moment) append(dst []byte, withClock bool) []byte {
	year := m.Year
	if m.isBC() {
		year = 1 - year
	}

	dst = appendPadded(dst, year, 4)
	dst = appendPadded(append(dst, '-'), m.Month, 2)
	dst = appendPadded(append(dst, '-'), m.Day, 2)
	if withClock {
		dst = m.appendClock(append(dst, ' '))
	}

	if m.isBC() {
		dst = append(dst, " BC"...)
	}

	return dst
}

func (m Moment) appendClock(dst []byte) []byte {
	dst = appendPadded(dst, m.Hour, 2)
	dst = appendPadded(append(dst, ':'), m.Minute, 2)
	dst = appendPadded(append(dst, ':'), m.Second, 2)
	if m.Nanosecond > 0 {
		dst = bytes.TrimRight(appendPadded(append(dst, '.'), m.Nanosecond, 9), "0")
	}

	return dst
}

func appendPadded(dst []byte, number, width int) []byte {
	for limit := 10; width > 1; width, limit = width-1, limit*10 {
		if number < limit {
			dst = append(dst, '0')
		}
	}

	return strconv.AppendInt(dst, int64(number), 10)
}

func isInfinite(text []byte) bool { return string(text) == "infinity" || string(text) == "-infinity" }

// needsOrder reports whether a text begins with a date whose first number may be day, month or year.
func needsOrder(text []byte) bool {
	_, digits, ok := timetext.LeadingNumbers(text)
	return ok && digits[0] <= 2
}

func parseMoment(text []byte, order string) (Moment, bool) {
	return momentOfParts(timetext.Scan(text, order))
}

func momentOfParts(p timetext.Parts, ok bool) (Moment, bool) {
	return Moment{p.Year, p.Month, p.Day, p.Hour, p.Minute, p.Second, p.Nanosecond, p.Offset, p.HasOffset, p.IsFiner}, ok
}

func (c *Converter) fitMoment(v Value, to *message.Column) (Value, error) {
	isMoment := isMomentType(v.Type)
	text := bytes.TrimSpace(v.Text)
	switch {
	case (v.isNumber() || v.isText()) && c.guessesDate(text, to):
		return Value{}, v.refuse("convert it with transform, or write dates as YYYY-MM-DD", "which is a number and not a date")
	case v.isNumber():
		return v.forServer(), nil // such as seconds since 1970 in ClickHouse
	case !isMoment && !v.isText(), isInfinite(text) && c.Target != message.SystemPostgres:
		return Value{}, Unfit(v, to)
	case isInfinite(text):
		return v.as(to.Type, text), nil
	}

	at, ok := parseMoment(text, v.notation().DateOrder)
	if !ok {
		at, ok = parseMoment(text, c.inferDateOrder(v, text))
	}

	if !ok && c.ReadsAllTimes {
		at, ok = momentOfParts(timetext.ScanAny(text))
	}

	if !ok {
		return c.fitOddMoment(v, text, to)
	}

	if _, isDay := at.Time(); !isDay && (c.Target != message.SystemMySQL || at.offset != 0) {
		return Value{}, Unfit(v, to)
	}

	if c.Target == message.SystemMySQL && to.Type == message.TypeTimestamp {
		at = at.inUTC() // a DATETIME is MySQL's only type for instants after 2038
	}

	// Neither dropping an offset nor applying it keeps a time as its author wrote it.
	if at.offset != 0 && to.Type != message.TypeInstant && !c.rounds() {
		return Value{}, lostOffset(v, to)
	}

	typ := to.Type
	if typ == message.TypeInstant && v.Type != message.TypeInstant && !at.hasOffset {
		typ = message.TypeTimestamp
	}

	isExact := !at.isFiner && fractionDigits(at.Nanosecond) <= to.Scale && (to.Type != message.TypeDate || !at.HasClock())
	if !isExact && !c.rounds() && (to.Type == message.TypeDate || !c.tolerateSeconds(to.Scale)) {
		return Value{}, Inexact(v, to)
	}

	if to.Type == message.TypeInstant {
		at = at.inUTC()
	}

	switch {
	case c.HasFirstRounding && c.Target != message.SystemSQLite:
		return c.fitFirstMoment(v, at, typ, to)
	case isExact || to.Type == message.TypeDate:
	case c.rounds():
		at = at.rounded(to.Scale) // some servers would cut the digits
	default:
		at = c.withFinestDigits(v, at)
	}

	return c.spellMoment(v, at, typ, to)
}

// guessesDate reports whether the server would read a number such as 240131 or 1701011230 as some date.
// Only 20240131 and, with a time, 20240131120000 are clear.
func (c *Converter) guessesDate(text []byte, to *message.Column) bool {
	if c.Target != message.SystemPostgres && c.Target != message.SystemMySQL || !jsontext.IsNumber(text) {
		return false
	}

	isWhole := bytes.IndexByte(text, '.') < 0
	return !isWhole || len(text) != len("20240131") && (len(text) != len("20240131120000") || to.Type == message.TypeDate)
}

// rounded returns the nearest moment with scale digits after the point. It drops the offset.
func (m Moment) rounded(scale int) Moment {
	unit := time.Second
	for range min(scale, 9) {
		unit /= 10
	}

	m.offset = 0
	if t, ok := m.Time(); ok {
		return momentOf(t.Round(unit))
	}

	return m
}

func (c *Converter) spellMoment(v Value, at Moment, typ message.Type, to *message.Column) (Value, error) {
	// MySQL has a year 0, but no era. Its own values return as they were.
	if isBC := at.isBC(); c.Target != message.SystemPostgres && c.Target != message.SystemMongoDB && (isBC || at.Year > 9999) {
		if isBC && c.Target == message.SystemMySQL && bytes.HasPrefix(v.spelled, []byte("0000-")) {
			return v.forServer(), nil
		}

		return Value{}, Unfit(v, to)
	}

	c.fitted = at.append(c.fitted[:0], typ != message.TypeDate)
	return v.as(typ, c.fitted), nil
}

// fitOddMoment leaves a text such as "Jan 5, 2026" to the server, unless that would guess or cut.
func (c *Converter) fitOddMoment(v Value, text []byte, to *message.Column) (Value, error) {
	// PostgreSQL reads such a date rightly or not at all. Other servers may take its first number for the year.
	isClear := c.Target == message.SystemPostgres && c.inferDateOrder(v, text) != ""

	switch order := v.notation().DateOrder; {
	case needsOrder(text) && order != "":
		return Value{}, v.refuse("correct it, or csv.date_format", "which is not a date with a year of four digits in the order %s", order)
	case needsOrder(text) && !c.HasDateOrder && !isClear:
		hint := v.advise("set csv.date_format on the input, such as DD.MM.YYYY", "add the step parse_date")
		return Value{}, v.refuse(hint+", or write dates as YYYY-MM-DD", "in which day and month could be swapped")
	case c.rounds():
	case to.Type == message.TypeDate && hasClockText(text), writtenFraction(text) > to.Scale && !c.tolerateSeconds(to.Scale):
		return Value{}, Inexact(v, to)
	case to.Type != message.TypeInstant && hasZoneText(text):
		return Value{}, lostOffset(v, to)
	}

	return v.forServer(), nil
}

func lostOffset(v Value, to *message.Column) error {
	return v.refuseInexact("use a column with a time zone, or drop the offset with on_inexact: round", "whose offset %s would lose", typeName(to))
}

// hasClockText reports whether a text has a time such as 10:30 or 20240131T1030, other than midnight.
func hasClockText(text []byte) bool {
	if day, clock, ok := bytes.Cut(text, []byte("T")); ok && jsontext.IsNumber(day) {
		return bytes.ContainsAny(clock, "123456789")
	}

	colon := bytes.IndexByte(text, ':')
	return colon >= 0 && bytes.ContainsAny(text[max(0, colon-2):min(len(text), colon+6)], "123456789")
}

// zonelessWords may follow the time of a text that is in UTC or has no zone.
var zonelessWords = [...]string{"AM", "PM", "AD", "BC", "Z", "UTC", "GMT", "+00", "+0000", "+00:00"}

// hasZoneText reports whether a zone such as CET or -0700 follows the time in a text.
func hasZoneText(text []byte) bool {
	_, rest, _ := bytes.Cut(text, []byte(":"))
	for word := range bytes.FieldsSeq(bytes.TrimLeft(rest, "0123456789:.")) {
		isYear := word[0] != '-' && jsontext.IsNumber(word)
		if !isYear && !slices.ContainsFunc(zonelessWords[:], func(known string) bool { return strings.EqualFold(known, string(word)) }) {
			return true
		}
	}

	return false
}

// fractionDigits returns how many digits the fraction of a second needs.
func fractionDigits(nanoseconds int) int {
	digits := 9
	for ; digits > 0 && nanoseconds%10 == 0; nanoseconds /= 10 {
		digits--
	}

	return digits
}

// writtenFraction returns how many digits the seconds in a text such as 12:00:00.50 need after the point.
func writtenFraction(text []byte) int {
	_, seconds, hasColon := bytes.Cut(text, []byte(":"))
	if !hasColon && (jsontext.IsNumber(text) || bytes.HasSuffix(text, []byte("S"))) { // 0.5 or PT0.5S
		seconds = text
	}

	_, fraction, _ := bytes.Cut(seconds, []byte("."))
	end := 0
	for end < len(fraction) && fraction[end]-'0' <= 9 {
		end++
	}

	return len(bytes.TrimRight(fraction[:end], "0"))
}

// fitClock converts to a time of day or an interval.
func (c *Converter) fitClock(v Value, to *message.Column) (Value, error) {
	isClock := isClockType(v.Type)
	switch {
	case !isClock && !v.isText() && !v.isNumber():
		return Value{}, Unfit(v, to)
	case writtenFraction(v.Text) > to.Scale && !c.rounds() && !c.tolerateSeconds(to.Scale):
		return Value{}, Inexact(v, to)
	case v.isNumber():
		return v.forServer(), nil
	case isPlainClock(v.Text) || v.Type == to.Type:
		return v.as(to.Type, v.Text), nil
	case to.Type == message.TypeTime && isClock:
		return Value{}, Unfit(v, to) // an interval with days or months
	case to.Type == message.TypeTime && len(v.Text) > 1 && bytes.ContainsAny(v.Text[1:], "+-/") && !c.rounds():
		return Value{}, Inexact(v, to) // the server would drop the date or the offset
	}

	return v.forServer(), nil
}

// isPlainClock reports whether a text has the form 12:00:00.5 or -838:59:59.
func isPlainClock(text []byte) bool {
	return bytes.Count(text, []byte(":")) == 2 && len(bytes.Trim(bytes.TrimPrefix(text, []byte("-")), "0123456789:.")) == 0
}
