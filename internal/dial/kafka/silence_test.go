package kafka

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestASilentBrokerGetsLessTimeUntilItAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout, never = 10 * time.Second, time.Hour
		var brokers silences
		ask := func(address string, answersAfter time.Duration) time.Duration {
			near, far := net.Pipe()
			defer near.Close()

			answer := time.AfterFunc(answersAfter, func() { _, _ = far.Write([]byte{1}) })
			defer answer.Stop()

			conn, _ := brokers.watch(func(context.Context, string, string) (net.Conn, error) { return near, nil })(t.Context(), "tcp", address)
			started := time.Now()
			_ = conn.SetReadDeadline(started.Add(timeout))
			_, _ = conn.Read(make([]byte, 1))

			return time.Since(started)
		}

		for i, step := range []struct {
			address            string
			answersAfter, want time.Duration
		}{
			{"a", never, timeout}, {"a", never, silentPatience}, {"b", time.Second, time.Second},
			{"a", time.Millisecond, time.Millisecond}, {"a", time.Second, time.Second},
			{"a", never, timeout}, {"b", never, timeout}, {"c", never, timeout}, {"d", never, timeout}, {"a", time.Second, time.Second},
		} {
			if got := ask(step.address, step.answersAfter); got != step.want {
				t.Errorf("step %d: waited %s for %s, want %s", i, got, step.address, step.want)
			}
		}
	})
}
