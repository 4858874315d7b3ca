package pipeline

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// loadWriter is a T1 sink whose rows appear together.
type loadWriter struct {
	txWriter
	rows []string
}

func (x *loadWriter) Begin() connectors.Txn { return &loadTxn{txn{w: x.w}, x} }

func (x *loadWriter) CommitLoad(ctx context.Context, s connectors.Swap) error {
	all := txn{w: x.w, rows: x.rows}
	return all.Commit(ctx, s)
}

type loadTxn struct {
	txn
	load *loadWriter
}

func (x *loadTxn) Commit(context.Context, connectors.Swap) error {
	x.load.rows = append(x.load.rows, x.rows...)
	return nil
}

func TestALoadIsDurableOnlyAtTheEndOfTheInput(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		start := func() *life {
			l := w.claim(tx)
			l.cfg.Writer = &loadWriter{txWriter: txWriter{w}}
			return l
		}
		interrupted := func(how string, counts int64, err, want error) {
			t.Helper()
			if !errors.Is(err, want) || counts != 20 || len(w.content()) != 0 {
				t.Errorf("%s: %v, %d returned, %d rows", how, err, counts, len(w.content()))
			}

			w.at(0)
		}

		// The input fails in the middle.
		broken := errors.New("broken")
		s := reads(0, 20, 10)
		s.steps = append(s.steps, fails(broken))
		counts, err := start().run(t.Context(), s)
		interrupted("a failed input", counts.Returned, err, broken)

		// The partition moves to another node.
		drain := make(chan struct{})
		s = reads(0, 20, 10)
		s.steps = append(s.steps, func(ctx context.Context) (*message.Batch, error) {
			close(drain)
			<-ctx.Done()
			return nil, ctx.Err()
		})
		l := start()
		l.cfg.Drain = drain
		counts, err = l.run(t.Context(), s)
		interrupted("a drain", counts.Returned, err, nil)
		if len(s.settled) != 0 {
			t.Errorf("the source was told that %v is durable", s.settled)
		}

		if counts, err := start().run(t.Context(), reads(0, 30, 10)); err != nil || counts.Written != 30 || len(w.content()) != 30 {
			t.Errorf("%v, %+v, %d rows", err, counts, len(w.content()))
		}

		w.at(30)

		// At the end, nothing is left to load.
		if counts, err := start().run(t.Context(), reads(30, 30, 10)); err != nil || counts.Read != 0 {
			t.Errorf("%v, %+v", err, counts)
		}

		w.at(30)
	})
}

func TestALoadIsUnresumableUntilItsRunEnds(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l, drain := w.claim(tx), make(chan struct{})
		l.cfg.Writer, l.cfg.Drain = &loadWriter{txWriter: txWriter{w}}, drain

		var during bool
		s := reads(0, 20, 10)
		s.steps = append(s.steps, func(ctx context.Context) (*message.Batch, error) {
			<-time.After(time.Minute)
			during = l.cfg.Stats.Unresumable.Load()
			close(drain)
			<-ctx.Done()
			return nil, ctx.Err()
		})
		if _, err := l.run(t.Context(), s); err != nil || !during || l.cfg.Stats.Unresumable.Load() {
			t.Fatalf("%v; unresumable during the load %v, and afterwards %v", err, during, l.cfg.Stats.Unresumable.Load())
		}
	})
}
