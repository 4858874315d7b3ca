package expr

import (
	"cmp"
	"errors"
	"math"
	"regexp"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/mqbridge/mqb/internal/text/timetext"
)

// moment is the result of d("2024-02-29"). A date that cannot be parsed gives an
// invalid moment, so that isValid can test it. For other uses, see invalid_date.go.
type moment struct {
	time.Time
	valid bool
	// isAbsent marks an invalid moment that was made of null or an empty text. Its time is zero, so it comes first.
	isAbsent bool
}

func (m moment) String() string { return m.Format(time.RFC3339) }

// weekday counts from Monday, 1.
func weekday(t time.Time) int { return (int(t.Weekday())+6)%7 + 1 }

func week(t time.Time) int {
	_, n := t.ISOWeek()
	return n
}

func quarterOf(t time.Time) int { return (int(t.Month())-1)/3 + 1 }

// maxSeconds is about 262,000 years.
const maxSeconds = 262_000 * 31_557_600

// dateArgument reads a text, or seconds since 1970.
func dateArgument(v any) (time.Time, error) {
	switch v := v.(type) {
	case string:
		if v == "now" {
			return time.Now().UTC(), nil
		}

		if t, ok := timetext.Parse(v, time.UTC); ok {
			return t, nil
		}

		return time.Time{}, errNoDate
	case moment:
		if !v.valid {
			return time.Time{}, errNoDate
		}

		return dateArgument(v.String())
	}

	d, ok, err := toDecimal(v)
	if !ok {
		err = wrongArgument("a date", v)
	}

	if err == nil && d.Abs().Cmp(decimal.NewFromInt(maxSeconds)) > 0 {
		err = errNoDate
	}

	return time.Unix(d.IntPart(), 0).UTC(), err
}

func ofDate(f func(time.Time) any) func([]any) (any, error) {
	return func(a []any) (any, error) {
		t, err := dateArgument(a[0])
		return f(t), err
	}
}

// unixSeconds converts a date to seconds since 1970. Numbers do not change.
func unixSeconds(a []any) (any, error) {
	if d, ok, err := toDecimal(a[0]); ok {
		return d.Truncate(0), err
	}

	t, err := dateArgument(a[0])
	return int(t.Unix()), err
}

// timeOfDay is the seconds since midnight.
func timeOfDay(a []any) (any, error) {
	if s, ok := a[0].(string); ok {
		for _, layout := range []string{"15:4:5", "15:4"} {
			if t, err := time.Parse(layout, s); err == nil {
				return t.Hour()*3600 + t.Minute()*60 + t.Second(), nil
			}
		}
	}

	if d, ok, err := toDecimal(a[0]); ok {
		if d.Sign() < 0 || d.Cmp(decimal.NewFromInt(math.MaxUint32)) > 0 {
			err = errors.New("needs a time such as 10:30")
		}

		return d.Truncate(0), err
	}

	t, err := dateArgument(a[0])
	return t.Hour()*3600 + t.Minute()*60 + t.Second(), err
}

// unitNames are the ways to write a unit.
var unitNames = map[string]string{
	"s": "second", "sec": "second", "secs": "second", "m": "minute", "min": "minute", "mins": "minute",
	"h": "hour", "hr": "hour", "hrs": "hour", "d": "day", "w": "week", "wk": "week", "wks": "week",
	"M": "month", "mo": "month", "q": "quarter", "qtr": "quarter", "y": "year", "yr": "year", "yrs": "year",
}

// unitSeconds is the average length of a unit.
var unitSeconds = map[string]int{
	"second": 1, "minute": 60, "hour": 3600, "day": 86400, "week": 604800, "month": 2630016, "quarter": 3 * 2630016, "year": 31557600,
}

func unitOf(v any) (string, error) {
	name, _ := v.(string)
	if unit, ok := unitNames[name]; ok {
		return unit, nil
	}

	if unit := strings.TrimSuffix(strings.ToLower(name), "s"); unitSeconds[unit] > 0 {
		return unit, nil
	}

	return "", errors.New("needs a unit: second, minute, hour, day, week, month, quarter or year")
}

// unitMonths has the units whose length depends on the date.
var unitMonths = map[string]int{"month": 1, "quarter": 3, "year": 12}

// secondFractions are the units below a second, as powers of ten.
var secondFractions = map[string]int32{"ms": -3, "msec": -3, "millis": -3, "us": -6, "usec": -6, "ns": -9, "nsec": -9, "nanos": -9}

type timeSpan struct {
	count decimal.Decimal
	unit  string
}

func (s timeSpan) inSeconds() decimal.Decimal {
	return s.count.Mul(decimal.NewFromInt(int64(unitSeconds[s.unit])))
}

var spanPattern = regexp.MustCompile(`^\s*(\d{1,18}(?:\.\d{1,9})?)\s*([a-zA-Z]+)\s*`)

var errNoDuration = errors.New("needs a duration such as 1d 2h")

// parseSpans reads a duration such as "1d 2h".
func parseSpans(text string) (spans []timeSpan, err error) {
	for text != "" || spans == nil {
		match := spanPattern.FindStringSubmatch(text)
		if match == nil {
			return nil, errNoDuration
		}

		span := timeSpan{decimal.RequireFromString(match[1]), "second"}
		if power, ok := secondFractions[match[2]]; ok {
			span.count = span.count.Shift(power)
		} else if span.unit, err = unitOf(match[2]); err != nil {
			return nil, errNoDuration
		}

		spans, text = append(spans, span), text[len(match[0]):]
	}

	return spans, nil
}

func parseDuration(a []any) (any, error) {
	text, ok := a[0].(string)
	if !ok {
		d, err := numberArgument(a[0])
		if err == nil && d.Sign() < 0 {
			err = errors.New("needs a number of seconds from 0 on")
		}

		return d.Truncate(0), err
	}

	spans, err := parseSpans(text)
	seconds := decimal.Zero
	for _, span := range spans {
		seconds = seconds.Add(span.inSeconds())
	}

	return seconds.Truncate(0), err
}

func startOf(t time.Time, unit string) time.Time {
	year, month, day := t.Date()
	switch unit {
	case "year":
		month, day = 1, 1
	case "quarter":
		month, day = (month-1)/3*3+1, 1
	case "month":
		day = 1
	case "week":
		day = day - weekday(t) + 1
	case "day":
	default: // An hour may repeat when clocks change, so don't look it up by its number.
		return time.Unix(t.Unix()-int64((t.Minute()*60+t.Second())%unitSeconds[unit]), 0).In(t.Location())
	}

	return time.Date(year, month, day, 0, 0, 0, 0, t.Location())
}

func endOf(t time.Time, unit string) time.Time {
	start, seconds := startOf(t, unit), unitSeconds[unit]
	switch days := seconds / unitSeconds["day"]; {
	case unitMonths[unit] > 0:
		return start.AddDate(0, unitMonths[unit], 0).Add(-1)
	case days > 0:
		return start.AddDate(0, 0, days).Add(-1)
	}

	return start.Add(time.Duration(seconds)*time.Second - 1)
}

// addMonths keeps the day of the month, or uses the last day of a shorter month.
func addMonths(t time.Time, months int) time.Time {
	if months == 0 {
		return t
	}

	to := t.AddDate(0, months, 0)
	if to.Day() != t.Day() {
		to = to.AddDate(0, 0, -to.Day())
	}

	return to
}

func edgeFunction(f func(time.Time, string) time.Time) func([]any) (any, error) {
	return func(a []any) (any, error) {
		t, err := dateArgument(a[0])
		if err != nil {
			return nil, err
		}

		unit, err := unitOf(a[1])
		if err != nil {
			return nil, err
		}

		return int(f(t, unit).Unix()), nil
	}
}

// newMoment is d(date, zone). d() and d(zone) are the current time.
func newMoment(a []any) (any, error) {
	switch len(a) {
	case 0:
		return moment{Time: time.Now().UTC(), valid: true}, nil
	case 2:
		zone, err := zoneArgument(a[1])
		if err != nil {
			return nil, err
		}

		m := momentOf(a[0], zone)
		m.Time = m.In(zone)

		return m, nil
	}

	m := momentOf(a[0], time.UTC)
	if !m.valid {
		if zone, err := zoneArgument(a[0]); err == nil {
			m = moment{Time: time.Now().In(zone), valid: true}
		}
	}

	return m, nil
}

// momentOf converts a text, or milliseconds since 1970.
func momentOf(v any, zone *time.Location) moment {
	switch v := v.(type) {
	case nil:
		return moment{isAbsent: true}
	case moment:
		return v
	case string:
		t, err := parseDate(v, zone)
		return moment{Time: t, valid: err == nil, isAbsent: v == ""}
	}

	d, ok, err := toDecimal(v)
	if !ok || err != nil || d.Abs().Cmp(decimal.NewFromInt(maxSeconds*1000)) > 0 {
		return moment{}
	}

	return moment{Time: time.UnixMilli(d.IntPart()).In(zone), valid: true}
}

// orderOfDates compares a date with a date or with its text. ok is false for other values.
func orderOfDates(a, b any) (order int, ok bool) {
	m, isDate := a.(moment)
	if !isDate {
		if _, isDate = b.(moment); isDate {
			order, ok = orderOfDates(b, a)
		}

		return -order, ok
	}

	switch b := b.(type) {
	case moment:
		return m.Compare(b.Time), true
	case string:
		other, err := parseDate(b, time.UTC)
		return m.Compare(other), m.valid && err == nil
	}

	return 0, false
}

// callMethod is d(…).name(…). A method that returns a date passes an invalid one on.
func callMethod(a []any) (any, error) {
	m, ok := a[0].(moment)
	if !ok {
		return nil, wrongArgument("a date: d(…)", a[0])
	}

	name := a[1].(string)
	result, err := dateMethods[name](m, a[2:])
	switch {
	case err != nil || m.valid || name == "isValid":
		return result, err
	case isMoment(result):
		return m, nil
	case m.isAbsent:
		return result, nil
	}

	return nil, errInvalidDate
}

// datePart returns a method that gives null for an absent date.
func datePart[T any](f func(time.Time) T) dateMethod {
	return func(m moment, _ []any) (any, error) {
		if m.isAbsent {
			return nil, nil
		}

		return f(m.Time), nil
	}
}

// isDaysFromNow compares calendar days in the zone of the date.
func isDaysFromNow(days int) dateMethod {
	return datePart(func(t time.Time) bool {
		day := time.Now().In(t.Location()).AddDate(0, 0, days)
		return t.Year() == day.Year() && t.YearDay() == day.YearDay()
	})
}

// spanArguments reads a text such as "1d 2h", or a number and a unit.
func spanArguments(a []any) ([]timeSpan, error) {
	if text, ok := firstArgument(a).(string); ok {
		return parseSpans(text)
	}

	if len(a) == 2 {
		count, countErr := numberArgument(a[0])
		if unit, err := unitOf(a[1]); err == nil && countErr == nil {
			return []timeSpan{{count, unit}}, nil
		}
	}

	return nil, errors.New(`needs a duration, or a number and a unit: add("1d 2h") or add(1, "day")`)
}

// moveDate is add or sub. As in mq-bridge, a day has 24 hours, and months are added last.
func moveDate(sign int64) dateMethod {
	return func(m moment, a []any) (any, error) {
		spans, err := spanArguments(a)
		if err != nil || !m.valid {
			return m, err
		}

		seconds, months := m.Unix(), 0
		for _, span := range spans {
			switch {
			case span.inSeconds().Abs().Cmp(decimal.NewFromInt(maxSeconds)) > 0:
				return moment{}, nil
			case unitMonths[span.unit] > 0:
				months += int(sign*span.count.IntPart()) * unitMonths[span.unit]
			default:
				seconds += sign * span.inSeconds().IntPart()
			}
		}

		return moment{Time: addMonths(time.Unix(seconds, int64(m.Nanosecond())).In(m.Location()), months), valid: true}, nil
	}
}

func firstArgument(a []any) any {
	if len(a) == 0 {
		return nil
	}

	return a[0]
}

func unitEdge(f func(time.Time, string) time.Time) dateMethod {
	return func(m moment, a []any) (any, error) {
		unit, err := unitOf(firstArgument(a))
		if err != nil || !m.valid {
			return m, err
		}

		return moment{Time: f(m.Time, unit), valid: true}, nil
	}
}

// setDatePart is set("hour", 3). A part that the date cannot have makes it invalid.
func setDatePart(m moment, a []any) (any, error) {
	unit, err := unitOf(firstArgument(a))
	if err != nil || len(a) != 2 {
		return nil, errors.New(`needs a unit and a number: set("hour", 3)`)
	}

	value, err := numberArgument(a[1])
	if err != nil || value.Sign() < 0 {
		return nil, cmp.Or(err, errors.New("needs a number that is not negative"))
	}

	year, month, day := m.Date()
	hour, minute, second := m.Clock()
	part, n := map[string]*int{"year": &year, "month": (*int)(&month), "day": &day, "hour": &hour, "minute": &minute, "second": &second}[unit], int(value.IntPart())
	if part == nil {
		return m, nil // as in mq-bridge, weeks and quarters can't be set
	}

	*part = n
	to := time.Date(year, month, day, hour, minute, second, m.Nanosecond(), m.Location())
	if !m.valid || to.Day() != day || to.Month() != month || to.Hour() != hour || to.Minute() != minute || to.Second() != second {
		return moment{}, nil
	}

	return moment{Time: to, valid: true}, nil
}

// zoneName calls the default zone Etc/UTC, as mq-bridge does.
func zoneName(t time.Time) string {
	if t.Location() == time.UTC {
		return "Etc/UTC"
	}

	return t.Location().String()
}

// dateAndUnit reads the arguments of a method that takes another date, and maybe a unit.
func dateAndUnit(a []any) (other moment, unit string, err error) {
	if len(a) > 1 {
		unit, err = unitOf(a[1])
	}

	if other = momentOf(firstArgument(a), time.UTC); isInvalidDate(other, 0) && err == nil {
		err = errInvalidDate
	}

	return other, unit, err
}

// compareDates compares with another date, as a whole or down to a unit.
func compareDates(holds func(order int) bool) dateMethod {
	return func(m moment, a []any) (any, error) {
		other, unit, err := dateAndUnit(a)
		switch {
		case err != nil || m.isAbsent || other.isAbsent:
			return false, err
		case unit == "":
			return holds(m.Compare(other.Time)), nil
		}

		return holds(startOf(m.Time, unit).Compare(startOf(other.In(m.Location()), unit))), nil
	}
}

// dateDifference is in milliseconds, or in whole units.
func dateDifference(m moment, a []any) (any, error) {
	other, unit, err := dateAndUnit(a)
	if err != nil || m.isAbsent || other.isAbsent {
		return nil, err
	}

	millis := int(m.UnixMilli() - other.UnixMilli())
	switch unit {
	case "":
		return millis, nil
	case "month", "quarter", "year":
		return wholeMonths(other.Time, m.Time) / unitMonths[unit], nil
	case "day", "week": // by the clocks of both dates
		_, offset := m.Zone()
		_, otherOffset := other.Zone()
		millis += (offset - otherOffset) * 1000
	}

	return millis / 1000 / unitSeconds[unit], nil
}

// wholeMonths counts from the date with the higher day, so 31 January to 29 February is a month.
func wholeMonths(from, to time.Time) int {
	if from.Day() < to.Day() {
		return -wholeMonths(to, from)
	}

	months := (to.Year()-from.Year())*12 + int(to.Month()-from.Month())
	if direction := cmp.Compare(months, 0); addMonths(from, months).Compare(to) == direction {
		months -= direction
	}

	return months
}
