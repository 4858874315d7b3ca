package pipeline

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/rows/deleteguard"
	"github.com/mqbridge/mqb/internal/rows/displaced"
	"github.com/mqbridge/mqb/message"
)

var errQuota = connectors.Unavailable(throttle.Mark(cause.Mark(errors.New("429"), cause.Cause{Kind: cause.Overloaded})), time.Hour)

// quotaWriter takes 4 messages an hour. Like concurrent requests, it takes some after one that it refuses.
type quotaWriter struct {
	plainWriter
	opens time.Time
	left  int
}

func (q *quotaWriter) Write(ctx context.Context, b *message.Batch, i, j int) error {
	if !time.Now().Before(q.opens) {
		q.opens, q.left = time.Now().Add(time.Hour), 4
	}

	var failed connectors.RowsError
	for m := i; m < j; m++ {
		if q.left == 0 || q.left == 2 && m == i+1 && j > m+2 {
			failed.Add(m, errQuota)
		} else if q.left--; q.plainWriter.Write(ctx, b, m, m+1) != nil {
			failed.Add(m, errors.New("refused"))
		}
	}

	return failed.AsError()
}

func TestABusyServiceGetsEachMessageOnceInOneRun(t *testing.T) {
	t.Parallel()
	bubbleOf(t, func(t *testing.T, w *world) {
		l, letters := w.claim(plain), &dlqWriter{}
		l.dlq(letters)
		l.cfg.Writer, l.cfg.WritePolicy.Retry = &quotaWriter{plainWriter: plainWriter{w}}, &connectors.Retry{Attempts: 1}

		defer time.AfterFunc(90*time.Minute, func() {
			w.at(6) // record 6 waits, and a crash would not repeat those before it
			if by := l.stats.HeldBackBy(); by != (cause.Cause{Kind: cause.Throttled, Side: cause.Output, Until: time.Now().Add(30 * time.Minute).UTC()}) || l.stats.Obstacle() != nil || l.stats.Written.Load() != 6 {
				t.Errorf("while it waits: %+v, %v, %+v", by, l.stats.Obstacle(), l.stats.Counters())
			}
		}).Stop()

		began := time.Now()
		counters, err := l.run(t.Context(), reads(0, 20, 100))

		if got := w.content(); err != nil || counters.Written != 20 || len(got) != 20 || len(count(got)) != 20 || time.Since(began) != 4*time.Hour {
			t.Errorf("after %v: %v, %+v, %v", time.Since(began), got, counters, err)
		}
	})
}

func TestAWaitForABusyServiceCommitsNoBadRecordEarly(t *testing.T) {
	t.Parallel()
	bubbleOf(t, func(t *testing.T, w *world) {
		l := w.claim(plain)
		l.dlq(&dlqWriter{})
		l.cfg.Writer = &quotaWriter{plainWriter: plainWriter{w}}
		l.cfg.Middlewares = [][]connectors.Middleware{{refusing(func(n int64) bool { return n == 1 })}}

		ctx, kill := context.WithTimeout(t.Context(), 90*time.Minute)
		defer kill()

		_, _ = l.run(ctx, reads(0, 20, 100))
		w.at(0)
	})
}

func TestADrainEndsTheWaitForABusyServiceThatTakesNothing(t *testing.T) {
	t.Parallel()
	bubbleOf(t, func(t *testing.T, w *world) {
		l, drain := w.claim(plain), make(chan struct{})
		l.cfg.Drain, w.onWrite = drain, func() error { return errQuota }

		time.AfterFunc(150*time.Minute, func() {
			if !errors.Is(l.stats.Obstacle(), errQuota) {
				t.Errorf("the status hides the error: %v", l.stats.Obstacle())
			}

			close(drain)
		})

		began := time.Now()
		if counters, err := l.run(t.Context(), reads(0, 5, 100)); !errors.Is(err, errQuota) || counters.Returned != 5 || time.Since(began) != 150*time.Minute {
			t.Errorf("after %v: %+v, %v", time.Since(began), counters, err)
		}
	})
}

// Hazard: a follower of an early attempt is repeated at each later one, after newer messages of its key.
func TestAFollowerIsNotRepeatedWhileAnotherKeyWaits(t *testing.T) {
	t.Parallel()
	bubbleOf(t, func(t *testing.T, w *world) {
		writer := &keyedWriter{failures: map[string]int{"a1": 3, "b1": 1}, cause: connectors.Unavailable(throttle.Mark(errors.New("429")), 0), hidesKey: true}
		err := writer.writeWithRetries(w.claim(plain).cfg.withThrottle(t.Context()), "a1", "b1", "b2")

		if want := []string{"b2", "b1", "b2", "a1"}; err != nil || !slices.Equal(writer.written, want) {
			t.Errorf("written %v, %v", writer.written, err)
		}
	})
}

// swappingWriter displaces a row with record 1, and writes that row with record 2.
type swappingWriter struct {
	quotaWriter
	rows *displaced.Rows
}

func (s *swappingWriter) Write(ctx context.Context, b *message.Batch, i, j int) error {
	switch b.Msg(i).Ordinal {
	case 0:
		s.rows.Put("t", 1, []byte("key"), nil)
	case 2:
		_, _, _ = s.rows.Take("t", 1, []byte("key"))
	}

	return s.quotaWriter.Write(ctx, b, i, j)
}

// A bad record keeps the position before the second batch, so the next run gets the displaced row's change again.
func TestAWaitForABusyServiceCommitsTheDisplacedRowsOfItsPosition(t *testing.T) {
	t.Parallel()
	bubbleOf(t, func(t *testing.T, w *world) {
		l, rows := w.claim(plain), displaced.Load("out", nil)
		l.dlq(&dlqWriter{})
		deleteguard.SetDisplaced(&l.cfg.Claim.Removals, rows)
		l.cfg.Writer = &swappingWriter{quotaWriter{plainWriter: plainWriter{w}}, rows}
		l.cfg.Middlewares = [][]connectors.Middleware{{refusing(func(n int64) bool { return n == 5 })}}

		ctx, kill := context.WithTimeout(t.Context(), 30*time.Minute)
		defer kill()

		_, _ = l.run(ctx, &scriptedReader{steps: slices.Concat(reads(0, 2, 2).steps, reads(2, 20, 100).steps)})
		w.at(2)
		if displaced.Load("out", w.record().Displaced).IsEmpty() {
			t.Error("the record has no displaced row")
		}
	})
}
