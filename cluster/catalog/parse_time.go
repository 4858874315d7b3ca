package catalog

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// TimeForms has an example of each form that ParseTime reads.
const TimeForms = "2026-03-01T14:30:00+01:00, 2026-03-01 (UTC), or a duration ago such as 90m or 7d"

// timeLayouts are tried in this order. time.Parse also accepts a fraction after the seconds.
var timeLayouts = []string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly}

// agoPattern has days and the rest of a duration. Five digits of days can't overflow a time.Duration.
var agoPattern = regexp.MustCompile(`^-?(?:(\d{1,5})d)?((?:\d+(?:\.\d+)?[hms])*)(?: ago)?$`)

// ParseTime reads a time that a person wrote: RFC 3339, a date, now, or a duration before now. A time
// without a zone is in UTC, so that it means the same on every machine. The result is in UTC.
func ParseTime(text string, now time.Time) (time.Time, error) {
	t, ok := parseAbsolute(text)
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

func parseAbsolute(text string) (time.Time, bool) {
	text = strings.Replace(strings.ToUpper(text), " ", "T", 1)
	for _, layout := range timeLayouts {
		if t, err := time.Parse(layout, text); err == nil {
			return t, true
		}
	}

	return time.Time{}, false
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
