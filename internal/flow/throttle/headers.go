package throttle

import (
	"cmp"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

// AskedPause returns how long an HTTP answer wants no requests, up to fault.MaxPause, or 0. That is its
// Retry-After. A 403 or 429 without one asks to wait for the last reset of the quotas that have nothing remaining.
// The names in header may have any case.
func AskedPause(status int, header http.Header) time.Duration {
	if status < http.StatusBadRequest && header["Retry-After"] == nil {
		return 0 // most answers end here, without an allocation
	}

	fields := make(map[string]string, len(header))
	for name, values := range header {
		fields[strings.ToLower(name)] = strings.TrimSpace(strings.Join(values, ","))
	}

	// The clock of the service may differ from ours.
	now, err := http.ParseTime(fields["date"])
	if err != nil {
		now = time.Now()
	}

	asked := cmp.Or(header.Get("Retry-After"), fields["retry-after"])
	pause := fault.RetryAfterAt(asked, now)

	if pause > 0 || asked == "0" || status != http.StatusForbidden && status != http.StatusTooManyRequests {
		return pause
	}

	for _, reset := range exhaustedResets(fields) {
		if wait, ok := parseReset(reset, now); ok {
			// A reset that has passed still shows that the refusal is about the quota.
			pause = max(pause, cmp.Or(max(wait, 0), time.Second))
		}
	}

	return min(pause, fault.MaxPause)
}

// Meaning returns 429 for a 403 that asks for a pause, as GitHub's does at its rate limit. Other statuses stay.
func Meaning(status int, pause time.Duration) int {
	if status == http.StatusForbidden && pause > 0 {
		return http.StatusTooManyRequests
	}

	return status
}

var (
	// remainingName matches x-ratelimit-remaining, and variants such as OpenAI's x-ratelimit-remaining-tokens.
	remainingName = regexp.MustCompile(`rate-?limit.*-remaining`)
	quotedString  = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
)

// exhaustedResets returns the resets of the quotas that have nothing remaining.
func exhaustedResets(fields map[string]string) (resets []string) {
	add := func(remaining, reset string) {
		if left, err := strconv.ParseFloat(remaining, 64); err == nil && left == 0 {
			resets = append(resets, reset)
		}
	}

	for name, value := range fields {
		// A quota of 0 is for something that the client never does.
		if remainingName.MatchString(name) && fields[strings.Replace(name, "-remaining", "-limit", 1)] != "0" {
			add(value, fields[strings.Replace(name, "-remaining", "-reset", 1)])
		}
	}

	// The IETF's draft 7 has `limit=9, remaining=0, reset=5`. Later ones have `"hour";r=0;t=5, "day";r=7;t=900`.
	field := quotedString.ReplaceAllString(fields["ratelimit"], "")
	whole := parameters(field)
	add(whole["remaining"], whole["reset"])

	for item := range strings.SplitSeq(field, ",") {
		quota := parameters(item)
		add(quota["r"], quota["t"])
	}

	return resets
}

func parameters(text string) map[string]string {
	values := map[string]string{}
	for pair := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == ';' }) {
		name, value, _ := strings.Cut(strings.TrimSpace(pair), "=")
		values[name] = value
	}

	return values
}

// From these numbers on, a reset is a Unix time. Both are in 2001, and no quota lasts for 31 years.
const firstEpochSecond, firstEpochMilli = 1e9, 1e12

// parseReset returns the time until a reset, which is negative if that has passed.
func parseReset(text string, now time.Time) (wait time.Duration, ok bool) {
	if seconds, err := strconv.ParseFloat(text, 64); err == nil && seconds >= 0 {
		if seconds >= firstEpochMilli {
			seconds /= 1000
		}

		if seconds >= firstEpochSecond {
			seconds = max(seconds-float64(now.Unix()), 0)
		}

		return time.Duration(min(seconds, fault.MaxPause.Seconds()) * float64(time.Second)), true
	}

	// Jira leaves out the seconds.
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00", http.TimeFormat} {
		if date, err := time.Parse(layout, text); err == nil {
			return date.Sub(now), true
		}
	}

	wait, err := time.ParseDuration(text) // OpenAI sends 6m0s

	return wait, err == nil && wait >= 0
}
