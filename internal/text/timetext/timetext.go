// Package timetext reads dates and times, in ISO 8601 and as databases and people write them. It allocates nothing.
//
// It reads no numbers, such as 1775210400 or 20260403, because each setting has its own meaning for them.
package timetext

import (
	"bytes"
	"time"
	"unsafe"
)

// Parts are the parts of a date and its time of day. Year 0 is 1 BC. MySQL allows 0 as month and day.
type Parts struct {
	Year, Month, Day                 int
	Hour, Minute, Second, Nanosecond int

	Offset    int // seconds east of UTC
	HasOffset bool
	IsFiner   bool // it was written with digits below nanoseconds
}

// Time returns the time in UTC. It returns false if the calendar has no such day, as for 0000-00-00.
func (p Parts) Time() (time.Time, bool) {
	day := time.Date(p.Year, time.Month(p.Month), p.Day, 0, 0, 0, 0, time.UTC)
	seconds := p.Hour*3600 + p.Minute*60 + p.Second - p.Offset

	return day.Add(time.Duration(seconds)*time.Second + time.Duration(p.Nanosecond)), day.Day() == p.Day && int(day.Month()) == p.Month
}

// Scan reads the forms of databases, also for days that don't exist. With the order DMY or MDY, it also
// reads dates that end with a year of four digits.
func Scan(text []byte, order string) (Parts, bool) {
	s := scanner{rest: text}
	return s.read(order)
}

// ScanAny reads all forms that begin with the year: the forms of Scan, and others such as 20260403T1000.
func ScanAny(text []byte) (Parts, bool) {
	s := scanner{rest: bytes.TrimSpace(text), isLenient: true}
	return s.read("")
}

// Parse is ScanAny for the days that exist, up to the year 9999. zone applies if the text has no offset, and is the result's zone.
func Parse(text string, zone *time.Location) (time.Time, bool) {
	parts, ok := ScanAny(unsafe.Slice(unsafe.StringData(text), len(text)))
	t, isDay := parts.Time()
	if !parts.HasOffset {
		t, _, _ = Resolve(t, zone)
	}

	return t.In(zone), ok && isDay && max(parts.Year, -parts.Year) <= 9999
}

// LeadingNumbers returns the three numbers of the date with which a text begins, and their counts of digits.
func LeadingNumbers(text []byte) (numbers, digits [3]int, ok bool) {
	s := scanner{rest: text}
	return s.dateParts()
}

// Resolve returns when the clocks of a zone show the time of clock, which is in UTC. If they show it twice or skip it,
// first has the offset from before their change, and second that after it. Otherwise the two are equal.
func Resolve(clock time.Time, zone *time.Location) (first, second time.Time, exists bool) {
	withOffsetAt := func(distance time.Duration) (t time.Time, exists bool) {
		_, assumed := clock.Add(distance).In(zone).Zone()
		t = clock.Add(-time.Duration(assumed) * time.Second).In(zone)
		_, actual := t.Zone()

		return t, actual == assumed
	}

	before, existsBefore := withOffsetAt(-24 * time.Hour)
	after, existsAfter := withOffsetAt(24 * time.Hour)
	switch {
	case existsBefore == existsAfter:
		return before, after, existsBefore
	case existsBefore:
		return before, before, true
	}

	return after, after, true
}
