package catalog

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/mqbridge/mqb/internal/text/timetext"
)

// TimeForms has an example of each form that ParseTime reads.
const TimeForms = "2026-03-01T14:30:00+01:00, 2026-03-01 (UTC), or a duration ago such as 90m or 7d"

// agoPattern has days and the rest of a duration. Five digits of days can't overflow a time.Duration.
var agoPattern = regexp.MustCompile(`^-?(?:(\d{1,5})d)?((?:\d+(?:\.\d+)?[hms])*)(?: ago)?$`)

// ParseTime reads a time that a person wrote: a date with an optional time, now, or a duration before now. A time
// without a zone is in UTC, so that it means the same on every machine. The result is in UTC.
func ParseTime(text string, now time.Time) (time.Time, error) {
	t, ok := timetext.Parse(text, time.UTC)
	if !ok {
		var ago time.Duration
		if ago, ok = parseAgo(text); !ok {
			return time.Time{}, fmt.Errorf("%q is not a time", text)
		}

		t = now.Add(-ago).Truncate(time.Second)
	}

	// The zero time means "no time", and RFC 3339 has four digits for the year.
	if t = t.UTC(); t.Year() < 1000 || t.Year() > 9999 {
		return time.Time{}, errors.New("the year must be between 1000 and 9999")
	}

	return t, nil
}

func parseAgo(text string) (time.Duration, bool) {
	if text == "now" {
		return 0, true
	}

	parts := agoPattern.FindStringSubmatch(text)
	if parts == nil || parts[1] == "" && parts[2] == "" {
		return 0, false
	}

	days, _ := strconv.Atoi(parts[1]) // 0 if there are none
	ago, err := time.ParseDuration(strconv.Itoa(24*days) + "h" + parts[2])
	return ago, err == nil
}

// FormatTime writes a time so that ParseTime reads it exactly.
func FormatTime(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }
