package fault_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

func TestRetryAfterHasSecondsOrADate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := func(d time.Duration) string { return time.Now().Add(d).UTC().Format(http.TimeFormat) }
		for header, want := range map[string]time.Duration{
			"8": 8 * time.Second, " 1.5 ": 1500 * time.Millisecond, in(time.Minute): time.Minute,
			"99999999999999999999": time.Hour, in(48 * time.Hour): time.Hour,
			"": 0, "-3": 0, "NaN": 0, "soon": 0, in(-time.Minute): 0,
		} {
			if got := fault.RetryAfter(header); got != want {
				t.Errorf("%q gives %v, want %v", header, got, want)
			}
		}
	})
}
