package pipeline

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// The next run removes what a run wrote without a commit. This includes the first run, which has
// no record before it begins.
func TestBytesOfARunThatNeverCommittedAreTakenBack(t *testing.T) {
	for _, before := range []int64{0, 10} {
		bubbleOf(t, func(t *testing.T, w *world) {
			if before > 0 {
				if _, err := w.claim(state).run(t.Context(), reads(0, before, 10)); err != nil {
					t.Fatal(err)
				}
			}

			l := w.claim(state)
			gone := connectors.Connection(errors.New("disk gone"))
			writes := 0
			w.onWrite = func() error {
				if writes++; writes == 2 {
					return gone
				}

				return nil
			}
			if _, err := l.run(t.Context(), reads(l.from(), 40, 10)); !errors.Is(err, gone) {
				t.Fatal(err)
			}

			w.at(before)
			w.onWrite = nil
			l = w.claim(state)
			if _, err := l.run(t.Context(), reads(l.from(), 40, 10)); err != nil {
				t.Fatal(err)
			}

			w.once(40)
			w.at(40)
		})
	}
}

type bulkWriter struct{ *flakyWriter }

func (bulkWriter) BulkRows() int { return 50 }

func TestABulkWriterGetsJoinedBatchesOnlyFromAnInputWithABacklog(t *testing.T) {
	// Each count includes the first record, which is written alone.
	for pause, writes := range map[time.Duration]int{0: 5, bulkPause + time.Millisecond: 41} {
		bubbleOf(t, func(t *testing.T, w *world) {
			l := w.claim(plain)
			writer := &flakyWriter{plainWriter: plainWriter{w}, say: func(context.Context, string) error { return nil }}
			l.cfg.Writer = bulkWriter{writer}
			reader := reads(0, 200, 5)
			for i, step := range reader.steps {
				reader.steps[i] = func(ctx context.Context) (*message.Batch, error) {
					time.Sleep(pause) // of the bubble's clock
					return step(ctx)
				}
			}

			if _, err := l.run(t.Context(), reader); err != nil {
				t.Fatal(err)
			}

			w.once(200)
			if w.at(200); writer.n != writes {
				t.Errorf("%d writes with pauses of %v, want %d", writer.n, pause, writes)
			}
		})
	}
}
