package middleware_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/connectors"
)

func TestDelayAfterTheTimeOfAMessage(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		ages []time.Duration
		want time.Duration
	}{
		{nil, 0},
		{[]time.Duration{2 * time.Hour, time.Hour}, 0},
		{[]time.Duration{50 * time.Minute, 20 * time.Minute, 2 * time.Hour}, 40 * time.Minute},
		{[]time.Duration{-1000 * time.Hour}, time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, start := batch(), time.Now()
			for i, age := range c.ages {
				b.Append(nil, int64(i), int64(i+1))
				b.SetTime(start.Add(-age).UnixMilli())
			}

			err := build(t, "delay: {delay_ms: 3600000, after: message_time}", "stop").Process(t.Context(), b)
			if took := time.Since(start); err != nil || took != c.want {
				t.Errorf("ages %v: waited %v, want %v (%v)", c.ages, took, c.want, err)
			}
		})
	}
}

func TestDelayRefusesAMessageWithoutATime(t *testing.T) {
	t.Parallel()
	b := batch("without", "old")
	b.SetTime(1)

	err := build(t, "delay: {delay_ms: 3600000, after: message_time}", "stop").Process(t.Context(), b)
	if bad, ok := errors.AsType[*connectors.RowsError](err); !ok || len(bad.Rows) != 1 || bad.Rows[0].Index != 0 {
		t.Errorf("got %v", err)
	}
}
