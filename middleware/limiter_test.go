package middleware_test

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mqbridge/mqb/internal/flow/throttle"
)

func TestLimiterAsksForSmallPortionsAndSaysThatItHoldsBack(t *testing.T) {
	t.Parallel()

	for perSecond, want := range map[string]int{"0.5": 1, "2": 1, "200": 20, "1000000": 100_000} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			run := &throttle.Run{Gauge: new(throttle.Gauge), Log: slog.New(slog.NewTextHandler(&log, nil))}
			m := build(t, "limiter: {messages_per_second: "+perSecond+"}", "stop")

			if got := m.(throttle.Pacer).Portion(); got != want {
				t.Errorf("%s/s: portions of %d", perSecond, got)
			}

			for range 100 {
				_ = m.Process(throttle.WithRun(t.Context(), run), batch("1"))
			}

			isHeld := want < 100
			if (run.Gauge.Cause() == throttle.ByLimiter) != isHeld || (strings.Count(log.String(), "holds the route back") == 1) != isHeld {
				t.Errorf("%s/s: %+v, %s", perSecond, run.Gauge.Cause(), &log)
			}
		})
	}
}
