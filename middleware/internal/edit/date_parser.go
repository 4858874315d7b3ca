package edit

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
	"time"
)

// checkReadable refuses a pattern that can't name one day and time.
func (f *dateFormat) checkReadable() error {
	count := func(letters string) (n int) {
		for _, letter := range letters {
			n += strings.Count(f.letters, string(letter))
		}

		return n
	}

	switch {
	case f.isISO || f.isEpoch:
	case count("Yy") > 1 || count("mbBj") != 1 || count("dej") > 1:
		return errors.New("needs one month, at most one year and at most one day (%m is the month, and %M the minute)")
	case !f.has("Yydej"):
		return errors.New("needs a year or a day")
	case f.has("I") != f.has("p"):
		return errors.New("needs both %I and %p, or %H for 24 hours")
	}

	return nil
}

// parseEpoch reads a number of units, which may have a fraction. A year after 9999 means that the unit is wrong.
func (f *dateFormat) parseEpoch(text string) (_ time.Time, ok bool) {
	whole, fraction, _ := strings.Cut(text, ".")
	fraction = strings.TrimRight(fraction, "0")
	if strings.Trim(strings.TrimPrefix(whole, "-"), digits) != "" || strings.Trim(fraction, digits) != "" || len(fraction) > nanoDigits-f.digits {
		return time.Time{}, false
	}

	number, err := strconv.ParseInt(whole, 10, 64)
	parser := dateParser{rest: fraction}
	perSecond := powerOfTen(f.digits)
	nanos := int64(parser.fraction()) / perSecond
	if strings.HasPrefix(whole, "-") {
		nanos = -nanos
	}

	const yearOne, year10000 = -62135596800, 253402300800
	t := time.Unix(number/perSecond, number%perSecond*powerOfTen(nanoDigits-f.digits)+nanos).UTC()

	return t, err == nil && yearOne <= t.Unix() && t.Unix() < year10000
}

const digits = "0123456789"

// dateParser reads a pattern. time.Parse can't take all literal text, refuses 3.4.2026 for %d.%m.%Y, and
// allocates for each format that doesn't match.
type dateParser struct {
	rest      string
	hasFailed bool
	isPacked  bool   // a neighbor is a directive, so a number must have all its digits
	mark      string // before a fraction

	year, month, day, yearDay, weekday  int
	hour, minute, second, nanos, offset int
}

// parsePattern returns a time in UTC. Without %z, that is the time as it was written. r is the record that has the text.
func (f *dateFormat) parsePattern(text string, r *record) (_ time.Time, ok bool) {
	p := dateParser{rest: text, mark: cmp.Or(f.decimalMark, "."), month: 1, day: 1, weekday: -1}
	for i, item := range f.items {
		p.isPacked = f.isNumberAt(i-1) || f.isNumberAt(i+1)
		if p.read(item); p.hasFailed {
			return time.Time{}, false
		}
	}

	switch {
	case p.rest != "":
		return time.Time{}, false
	case p.year == 0:
		return p.latestUntil(r.knownAt().Add(maxAhead))
	}

	return p.timeIn(p.year)
}

// timeIn returns false if the year lacks the day, or has it on another weekday.
func (p *dateParser) timeIn(year int) (_ time.Time, exists bool) {
	t := time.Date(year, time.Month(p.month), max(p.day, p.yearDay), p.hour, p.minute, p.second, p.nanos, time.UTC)
	exists = t.Year() == year && (p.yearDay > 0 || t.Day() == p.day) && (p.weekday < 0 || int(t.Weekday()) == p.weekday)

	return t.Add(-time.Duration(p.offset) * time.Minute), exists
}

const (
	// maxAhead is how far a time without a year may be in the future, because of its zone or a wrong clock.
	maxAhead = 7 * 24 * time.Hour
	// maxYearsBack reaches the last 29 February, and the last year in which any other day had a given weekday.
	maxYearsBack = 12
)

// latestUntil chooses the year of a time that has none. The result is the same for all limits in the
// 365 days after it, so a repeat needs no stored state.
func (p *dateParser) latestUntil(limit time.Time) (_ time.Time, exists bool) {
	for year := limit.Year() + 1; year >= limit.Year()-maxYearsBack; year-- { // an offset can cross New Year
		if t, exists := p.timeIn(year); exists && !t.After(limit) {
			return t, true
		}
	}

	return time.Time{}, false
}

// knownAt returns when the record existed: the time of its message, which a repeat has too, or else now.
func (r *record) knownAt() time.Time {
	if millis, ok := r.batch.Time(r.index); ok && millis > 0 {
		return time.UnixMilli(millis).UTC()
	}

	return time.Now().UTC()
}

func (f *dateFormat) isNumberAt(i int) bool {
	return i >= 0 && i < len(f.items) && strings.IndexByte("YymdjHIMS", f.items[i].letter) >= 0
}

var (
	monthNames   = strings.Fields("January February March April May June July August September October November December")
	weekdayNames = strings.Fields("Sunday Monday Tuesday Wednesday Thursday Friday Saturday")
	halfDayNames = []string{"AM", "PM"}
)

func (p *dateParser) read(item dateItem) {
	switch item.letter {
	case 'Y':
		p.year = p.fullNumber(4, 1, 9999)
	case 'y':
		p.year = 1969 + (p.fullNumber(2, 0, 99)+31)%100 // as in POSIX
	case 'm':
		p.month = p.number(2, 1, 12)
	case 'b', 'B':
		p.month = 1 + p.name(monthNames)
	case 'd', 'e':
		p.skip(" ")
		p.day = p.number(2, 1, 31)
	case 'j':
		p.yearDay = p.number(3, 1, 366)
	case 'a', 'A':
		p.weekday = p.name(weekdayNames)
	case 'H':
		p.hour = p.number(2, 0, 23)
	case 'I':
		p.hour += p.number(2, 1, 12) % 12
	case 'p':
		p.hour += 12 * p.name(halfDayNames)
	case 'M':
		p.minute = p.number(2, 0, 59)
	case 'S':
		p.second = p.number(2, 0, 59)
	case 'f':
		if item.text[1] != '.' || p.skip(p.mark) {
			p.nanos = p.fraction()
		}
	case 'z':
		p.readOffset()
	default:
		p.hasFailed = !p.skip(item.text)
	}
}

func (p *dateParser) skip(text string) bool {
	ok := len(p.rest) >= len(text) && strings.EqualFold(p.rest[:len(text)], text)
	if ok {
		p.rest = p.rest[len(text):]
	}

	return ok
}

func (p *dateParser) number(width, least, most int) (number int) {
	n := 0
	for ; n < width && n < len(p.rest) && p.rest[n]-'0' <= 9; n++ {
		number = number*10 + int(p.rest[n]-'0')
	}

	p.rest = p.rest[n:]
	p.hasFailed = p.hasFailed || n == 0 || p.isPacked && n < width || number < least || number > most

	return number
}

func (p *dateParser) fullNumber(width, least, most int) int {
	p.isPacked = true
	return p.number(width, least, most)
}

// fraction reads the digits after a point as nanoseconds.
func (p *dateParser) fraction() int {
	before := len(p.rest)
	p.isPacked = false
	number := p.number(nanoDigits, 0, 1e9)

	return number * int(powerOfTen(nanoDigits-before+len(p.rest)))
}

// name reads a name or its first three letters, and returns its index.
func (p *dateParser) name(names []string) int {
	for i, name := range names {
		if p.skip(name) || p.skip(name[:min(len(name), 3)]) {
			return i
		}
	}

	p.hasFailed = true

	return 0
}

func (p *dateParser) readOffset() {
	if p.skip("Z") || p.skip("UTC") || p.skip("GMT") {
		return
	}

	isWest := p.skip("-")
	p.hasFailed = !isWest && !p.skip("+")
	p.offset = 60 * p.fullNumber(2, 0, 23)
	if p.skip(":") || p.rest != "" && p.rest[0]-'0' <= 9 {
		p.offset += p.fullNumber(2, 0, 59)
	}

	if isWest {
		p.offset = -p.offset
	}
}
