// Package sparkcalendar reads the dates of files in Spark's legacy calendar, which is Julian before 1582-10-15.
// As in Spark, a date keeps its year, month and day.
package sparkcalendar

import (
	"errors"
	"slices"
	"strings"
	"time"
)

// The metadata in which Spark describes its calendar.
const (
	VersionKey     = "org.apache.spark.version"
	ZoneKey        = "org.apache.spark.timeZone"
	LegacyKey      = "org.apache.spark.legacyDateTime"
	LegacyInt96Key = "org.apache.spark.legacyINT96"
)

const (
	secondsPerDay     = 24 * 60 * 60
	firstGregorianDay = -141427
	year1900          = -2208988800
	remedy            = " (write the file again in Spark, with the rebase modes CORRECTED)"
)

// The errors continue a sentence that begins with the name of a field.
var (
	errNoSuchDay = errors.New("has a day of Spark's legacy Julian calendar that today's calendar lacks" + remedy)
	errOldTime   = errors.New("has a time before 1900 in Spark's legacy calendar, which depends on the writer's time zone" + remedy)
)

// MarksLegacy reports whether an entry of the metadata says that dates and timestamps, except INT96, are legacy.
func MarksLegacy(key, value string) bool {
	return key == LegacyKey || key == VersionKey && strings.HasPrefix(value, "2.")
}

// MarksLegacyInt96 is MarksLegacy for INT96.
func MarksLegacyInt96(key, value string) bool {
	return key == LegacyInt96Key || key == VersionKey && (strings.HasPrefix(value, "2.") || strings.HasPrefix(value, "3.0."))
}

// Days converts days since 1970.
func Days(days int64) (int64, error) {
	if days >= firstGregorianDay {
		return days, nil
	}

	// These years begin in March, so that a leap day is their last one. Five months have 153 days.
	const firstYear, firstDay, daysInFourYears = -4800, -2472670, 4*365 + 1

	years := (4*(days-firstDay) + 3) / daysInFourYears
	dayOfYear := int(days - firstDay - years*daysInFourYears/4)
	months := (5*dayOfYear + 2) / 153
	day := 1 + dayOfYear - (153*months+2)/5

	date := time.Date(firstYear+int(years), time.March+time.Month(months), day, 0, 0, 0, 0, time.UTC)
	if date.Day() != day || days < firstDay {
		return 0, errNoSuchDay
	}

	return date.Unix() / secondsPerDay, nil
}

// Zone is the time zone of a writer. The zero value is an unknown one.
type Zone struct {
	location   *time.Location
	standard   int // today's offset in winter
	isDisputed bool
}

// disputedZones have today's offset in our zone database at times when they have another one in Spark's.
var disputedZones = []string{
	"Africa/Bujumbura", "Africa/Kinshasa", "Africa/Lome", "Africa/Mogadishu", "America/Blanc-Sablon", "America/Nipigon",
	"America/Rainy_River", "America/Thunder_Bay", "Europe/Skopje", "Europe/Vaduz", "Indian/Christmas", "Indian/Cocos",
}

// LoadZone returns the zone for the value of ZoneKey.
func LoadZone(name string) Zone {
	location, err := time.LoadLocation(name)
	if err != nil || name == "" {
		return Zone{}
	}

	_, january := time.Date(2025, time.January, 1, 0, 0, 0, 0, location).Zone()
	_, july := time.Date(2025, time.July, 1, 0, 0, 0, 0, location).Zone()

	return Zone{location, min(january, july), slices.Contains(disputedZones, name)}
}

// Seconds converts an instant. Before 1900, the legacy calendar gives a zone today's offset. If it had another
// one, the result would depend on the writer's edition of the zone database, so such a time is refused.
// An unknown zone counts as UTC, but only after the change of calendars.
func (z Zone) Seconds(seconds int64) (int64, error) {
	switch {
	case seconds >= year1900, z.location == nil && seconds >= (firstGregorianDay+1)*secondsPerDay:
		return seconds, nil
	case z.location == nil, z.isDisputed:
		return 0, errOldTime
	}

	if _, offset := time.Unix(seconds, 0).In(z.location).Zone(); offset != z.standard {
		return 0, errOldTime
	}

	stored := (seconds + int64(z.standard) - secondsPerDay + 1) / secondsPerDay // rounds down
	days, err := Days(stored)

	return seconds + (days-stored)*secondsPerDay, err
}
