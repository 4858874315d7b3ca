package throttle_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/flow/throttle"
)

// answerHeader reads lines such as "name: value". The clock of the service is at the Unix time 1700000000.
func answerHeader(lines string) http.Header {
	header := http.Header{"Date": {"Tue, 14 Nov 2023 22:13:20 GMT"}}
	for line := range strings.Lines(lines) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		header[name] = append(header[name], value)
	}

	return header
}

const usedUp = "x-ratelimit-remaining: 0\nx-ratelimit-reset: "

var pauses = map[string]struct {
	status int
	lines  string
	want   time.Duration
}{
	"GitHub":          {403, usedUp + "1700000045", 45 * time.Second},
	"GitLab":          {429, "RateLimit-Remaining: 0\nRateLimit-Reset: 1700000060", time.Minute},
	"Zendesk":         {429, "X-Rate-Limit-Remaining: 0\nratelimit-remaining: 0\nratelimit-reset: 41", 41 * time.Second},
	"Jira":            {429, usedUp + "2023-11-14T22:15Z", 100 * time.Second},
	"Discord":         {429, usedUp + "1700000002.5", 2500 * time.Millisecond},
	"OpenAI":          {429, "x-ratelimit-remaining-requests: 5\nx-ratelimit-reset-requests: 9m\nx-ratelimit-remaining-tokens: 0\nx-ratelimit-reset-tokens: 6m0s", 6 * time.Minute},
	"with a dash":     {429, "X-Rate-Limit-Remaining: 0.0\nX-Rate-Limit-Reset: 7", 7 * time.Second},
	"milliseconds":    {429, usedUp + "1700000030000", 30 * time.Second},
	"RFC 3339":        {429, usedUp + "2023-11-14T23:13:50+01:00", 30 * time.Second},
	"HTTP date":       {429, usedUp + "Tue, 14 Nov 2023 22:13:50 GMT", 30 * time.Second},
	"draft 7":         {429, "RateLimit: limit=100, remaining=0, reset=5", 5 * time.Second},
	"later drafts":    {403, `RateLimit: "a";r=0;t=5, "b;r=0;t=99,";r=1;t=900` + "\n" + `RateLimit: "c"; r=0; t=20`, 20 * time.Second},
	"passed":          {403, usedUp + "1699999990", time.Second},
	"tomorrow":        {403, usedUp + "1700086400", fault.MaxPause},
	"Retry-After":     {403, usedUp + "60\nRetry-After: 3", 3 * time.Second},
	"at once":         {429, usedUp + "600\nRetry-After: 0", 0},
	"no quota":        {429, "x-ratelimit-limit-uploads: 0\nx-ratelimit-remaining-uploads: 0\nx-ratelimit-reset-uploads: 600", 0},
	"its date":        {503, "retry-after: Tue, 14 Nov 2023 22:13:50 GMT", 30 * time.Second},
	"quota remains":   {403, "x-ratelimit-remaining: 1\nx-ratelimit-reset: 60\nRateLimit: \"a\";r=3;t=5", 0},
	"no reset":        {403, usedUp + "soon", 0},
	"negative reset":  {403, usedUp + "-1", 0},
	"another refusal": {401, usedUp + "60", 0},
	"last success":    {200, usedUp + "60", 0},
}

func TestAnAnswerAsksForAPause(t *testing.T) {
	for name, c := range pauses {
		if got := throttle.AskedPause(c.status, answerHeader(c.lines)); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func FuzzAPauseIsWithinItsBounds(f *testing.F) {
	for _, c := range pauses {
		f.Add(c.lines)
	}

	f.Add(usedUp + "NaN")
	f.Add(usedUp + "+Inf")
	f.Fuzz(func(t *testing.T, lines string) {
		if got := throttle.AskedPause(http.StatusForbidden, answerHeader(lines)); got < 0 || got > fault.MaxPause {
			t.Errorf("got %v", got)
		}
	})
}

func TestALongPauseIsNewsAndShowsItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var gauge throttle.Gauge
		service := cause.Cause{Kind: cause.Throttled, Side: cause.Input}

		if gauge.Note(service, time.Second); gauge.Cause() != service {
			t.Errorf("a short pause: %v", gauge.Cause())
		}

		if !gauge.Note(service, time.Hour) || gauge.Note(service, time.Hour) || gauge.Note(service, time.Second) {
			t.Error("only the first long pause is news")
		}

		if got := gauge.Cause().Until; !got.Equal(time.Now().Add(time.Hour)) {
			t.Errorf("until %v", got)
		}
	})
}
