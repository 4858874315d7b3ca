package pipeline

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// aheadWriter takes a second of the bubble's clock for each write, and for each encoding.
type aheadWriter struct {
	bulkWriter
	encoded, forgotten atomic.Int64
	panicsAt           int64
}

func newAheadWriter(w *world, failsAt string, failure error) *aheadWriter {
	hasFailed := false
	return &aheadWriter{bulkWriter: bulkWriter{&flakyWriter{
		plainWriter: plainWriter{w},
		all:         func(context.Context) error { time.Sleep(time.Second); return nil },
		say: func(_ context.Context, payload string) error {
			if hasFailed = hasFailed || payload == failsAt; hasFailed {
				return failure
			}

			return nil
		},
	}}}
}

func (a *aheadWriter) EncodeAhead(*message.Batch) func() {
	if time.Sleep(time.Second); a.encoded.Add(1) == a.panicsAt {
		panic("in the encoder")
	}

	return func() { a.forgotten.Add(1) }
}

func TestTheNextBatchIsEncodedDuringAWrite(t *testing.T) {
	bubbleOf(t, func(t *testing.T, w *world) {
		l, writer, began := w.claim(plain), newAheadWriter(w, "", nil), time.Now()
		l.cfg.Writer = writer
		if _, err := l.run(t.Context(), reads(0, 520, 5)); err != nil {
			t.Fatal(err)
		}

		w.once(520)
		w.at(520)
		if seconds := int(time.Since(began).Seconds()); writer.encoded.Load() != 9 || seconds != writer.n+1 {
			t.Errorf("%d writes and %d encodings took %d s", writer.n, writer.encoded.Load(), seconds)
		}
	})
}

func TestAnEncodedBatchIsWrittenWhenTheInputPauses(t *testing.T) {
	bubbleOf(t, func(t *testing.T, w *world) {
		l, reader := w.claim(plain), reads(0, 150, 50)
		l.cfg.Writer = newAheadWriter(w, "", nil)
		last := reader.steps[2]
		reader.steps[2] = func(ctx context.Context) (*message.Batch, error) {
			time.Sleep(10 * time.Second) // of the bubble's clock
			w.once(100)
			return last(ctx)
		}

		if _, err := l.run(t.Context(), reader); err != nil {
			t.Fatal(err)
		}

		w.once(150)
	})
}

func TestNoHeldBatchOvertakesAFailedWrite(t *testing.T) {
	for _, failure := range []error{away, errors.New("bad")} {
		for at := int64(1); at < 220; at += 7 {
			bubbleOf(t, func(t *testing.T, w *world) {
				l, writer := w.claim(plain), newAheadWriter(w, strconv.FormatInt(at, 10), failure)
				l.cfg.Writer = writer
				if _, err := l.run(t.Context(), reads(0, 220, 5)); err == nil {
					t.Fatal("the run has ended without an error")
				}

				if w.at(at); writer.encoded.Load() != writer.forgotten.Load() {
					t.Errorf("%d of %d encodings were forgotten", writer.forgotten.Load(), writer.encoded.Load())
				}

				l = w.claim(plain)
				if _, err := l.run(t.Context(), reads(l.from(), 220, 5)); err != nil {
					t.Fatal(err)
				}

				w.once(220)
			})
		}
	}
}

func TestAPanicWhileEncodingAheadEndsOnlyTheRun(t *testing.T) {
	bubbleOf(t, func(t *testing.T, w *world) {
		l, writer := w.claim(plain), newAheadWriter(w, "", nil)
		l.cfg.Writer, writer.panicsAt = writer, 2
		if _, err := l.run(t.Context(), reads(0, 220, 5)); connectors.Classify(err) != connectors.ClassBug {
			t.Fatal(err)
		}

		w.once(100)
	})
}

func TestABufferIsWrittenWhenItsReaderNeedsTheMemory(t *testing.T) {
	bubbleOf(t, func(t *testing.T, w *world) {
		l, began := w.claim(plain), time.Now()
		l.cfg.Claim.Budget, l.cfg.WritePolicy.Buffer = message.NewBudget(1<<20), &connectors.Buffer{Messages: 1000, Delay: time.Hour}

		small := l.cfg.Claim.Budget.NewBatch(1<<10, message.Lease{})
		small.AppendAll(batch(0, 5))
		small.From, small.End, small.Read = batch(0, 5).From, batch(0, 5).End, 5
		reader := &scriptedReader{}
		reader.steps = append(reader.steps, gives(small), func(ctx context.Context) (*message.Batch, error) {
			<-time.After(time.Second)
			all, err := l.cfg.Claim.Budget.Acquire(ctx, 1<<20)
			all.Release()

			return batch(5, 10), err
		})

		if _, err := l.run(t.Context(), reader); err != nil || time.Since(began) > time.Minute {
			t.Errorf("after %v: %v", time.Since(began), err)
		}

		w.once(10)
	})
}
