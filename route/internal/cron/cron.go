// Package cron computes the times of a schedule.
//
// The library only sees a clock without summer time. This package maps its readings to instants, since the
// library would leave out a time that the clock skips, and return one twice that the clock repeats.
package cron

import (
	"errors"
	"fmt"
	"sort"
	"strings"
	"time"

	library "github.com/robfig/cron/v3"
)

// everyPrefix starts a schedule with a fixed interval.
const everyPrefix = "@every "

// allHours has a bit for each hour of a day.
const allHours = 1<<24 - 1

// Schedule is a cron expression in a zone, or an interval. Safe for concurrent use.
type Schedule struct {
	text     string
	zone     *time.Location
	fields   *library.SpecSchedule // nil for an interval
	interval time.Duration
}

// Parse reads five fields, a name such as @daily, or an interval such as "@every 30s".
func Parse(expression string, zone *time.Location) (*Schedule, error) {
	expression = strings.Join(strings.Fields(expression), " ")
	s := &Schedule{text: expression, zone: zone}

	if text, ok := strings.CutPrefix(expression, everyPrefix); ok {
		interval, err := time.ParseDuration(text)
		if err != nil || interval < time.Second || interval > 24*time.Hour || interval%time.Second != 0 {
			return nil, errors.New("@every needs whole seconds from 1s to 24h, such as 30s or 5m")
		}

		s.interval = interval
		return s, nil
	}

	if strings.Contains(expression, "TZ=") {
		return nil, errors.New("the zone has a key of its own")
	}

	parsed, err := library.ParseStandard(expression)
	if err != nil {
		return nil, err
	}

	fields, ok := parsed.(*library.SpecSchedule)
	if !ok {
		return nil, errors.New("it has no fields")
	}

	fields.Location, s.fields = time.UTC, fields
	if s.Next(time.Unix(0, 0)).IsZero() {
		return nil, errors.New("no day matches it")
	}

	return s, nil
}

// String returns the expression and its zone.
func (s *Schedule) String() string {
	if s.fields == nil {
		return s.text
	}

	return fmt.Sprintf("%s (%s)", s.text, s.zone)
}

// Zone returns the zone of the expression.
func (s *Schedule) Zone() *time.Location { return s.zone }

// Next returns the first time after the given one, in UTC. It is zero if there is none within five years.
//
// A time that the clock repeats counts once, and one that it skips moves to the end of the gap.
// A schedule for every hour keeps its rhythm instead. Intervals count from 1970.
func (s *Schedule) Next(after time.Time) time.Time {
	if s.fields == nil {
		seconds := int64(s.interval / time.Second)
		return time.Unix((after.Unix()/seconds+1)*seconds, 0).UTC()
	}

	if s.fields.Hour&allHours == allHours {
		return s.nextInEveryHour(after)
	}

	for reading := s.fields.Next(s.reading(after)); !reading.IsZero(); reading = s.fields.Next(reading) {
		if at := s.firstInstant(reading); at.After(after) {
			return at
		}
	}

	return time.Time{}
}

// Latest returns the last time that isn't after now. known is one such time.
func (s *Schedule) Latest(known, now time.Time) time.Time {
	// Years may have passed, so look at the recent past first.
	for back := time.Second; back > 0 && now.Add(-back).After(known); back *= 2 {
		if at := s.Next(now.Add(-back)); !at.IsZero() && !at.After(now) {
			known = at
			break
		}
	}

	for at := s.Next(known); !at.IsZero() && !at.After(now); at = s.Next(at) {
		known = at
	}

	return known
}

// nextInEveryHour returns the first instant at which the clock shows a matching time.
func (s *Schedule) nextInEveryHour(after time.Time) time.Time {
	for period := after; ; {
		offset := s.offset(period)
		reading := s.fields.Next(after.UTC().Add(offset))
		if reading.IsZero() {
			return reading
		}

		// Zones keep an offset for more than a day, so a change can't hide between two samples.
		at, end := reading.Add(-offset), period
		for end.Before(at) && s.offset(end) == offset {
			period, end = end, earlier(end.Add(24*time.Hour), at)
		}

		if s.offset(end) == offset {
			return at
		}

		period = s.changeBetween(period, end)
		after = period.Add(-time.Second)
	}
}

// firstInstant returns when the clock first shows the reading, or jumps over it.
func (s *Schedule) firstInstant(reading time.Time) time.Time {
	byOld := reading.Add(-s.offset(reading.Add(-24 * time.Hour)))
	byNew := reading.Add(-s.offset(reading.Add(24 * time.Hour)))

	switch {
	case s.reading(byOld).Equal(reading):
		return byOld
	case s.reading(byNew).Equal(reading):
		return byNew
	}

	return s.changeBetween(byNew, byOld)
}

// changeBetween returns the first second that has another offset than from. to must have one.
func (s *Schedule) changeBetween(from, to time.Time) time.Time {
	offset, low := s.offset(from), from.Unix()
	seconds := sort.Search(int(to.Unix()-low), func(i int) bool { return s.offset(time.Unix(low+int64(i), 0)) != offset })

	return time.Unix(low+int64(seconds), 0).UTC()
}

// reading returns what the clock of the zone shows at an instant, as a time in UTC.
func (s *Schedule) reading(at time.Time) time.Time { return at.UTC().Add(s.offset(at)) }

func (s *Schedule) offset(at time.Time) time.Duration {
	_, seconds := at.In(s.zone).Zone()
	return time.Duration(seconds) * time.Second
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}

	return a
}
