package fault

import (
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// MaxPause is the longest pause that a service can ask for.
const MaxPause = time.Hour

// pauseError has the time for which a service wants no requests.
type pauseError struct {
	error
	pause time.Duration
}

func (e *pauseError) Unwrap() error { return e.error }

// Unavailable marks trouble of a service, such as a full disk or a blocked index. The messages are healthy,
// so they wait and never become dead letters. The next attempt comes after pause at the earliest.
func Unavailable(err error, pause time.Duration) error {
	if pause > 0 {
		err = &pauseError{err, min(pause, MaxPause)}
	}

	return Connection(err)
}

// PauseOf returns the pause that was given to Unavailable, or 0.
func PauseOf(err error) time.Duration {
	if asked, ok := errors.AsType[*pauseError](err); ok {
		return asked.pause
	}

	return 0
}

// RetryAfter reads the HTTP header Retry-After: seconds or a date. It returns 0 for anything else.
func RetryAfter(header string) time.Duration { return RetryAfterAt(header, time.Now()) }

// RetryAfterAt is RetryAfter with the time of the service.
func RetryAfterAt(header string, now time.Time) time.Duration {
	header = strings.TrimSpace(header)

	// Some services send fractions of a second.
	if seconds, err := strconv.ParseFloat(header, 64); err == nil && seconds > 0 {
		return time.Duration(min(seconds, MaxPause.Seconds()) * float64(time.Second))
	}

	if date, err := http.ParseTime(header); err == nil {
		return min(max(date.Sub(now), 0), MaxPause)
	}

	return 0
}
