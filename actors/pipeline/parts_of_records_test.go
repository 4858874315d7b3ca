package pipeline

import (
	"context"
	"strconv"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
)

func splitInThree(_ context.Context, b *message.Batch) error {
	out := message.NewBatch()
	for i := range b.Len() {
		for part := range int64(3) {
			n := b.Msg(i).Ordinal
			out.Append(strconv.AppendInt(nil, 3*n+part, 10), n, n+1)
		}
	}

	b.Exchange(out)
	return nil
}

// Each record becomes three messages, and the sink refuses one of them. The run stops before the
// whole record, and the next one loses and repeats nothing.
func TestASplitRecordIsWrittenAsAWhole(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{tx, state} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			bubbleOf(t, func(t *testing.T, w *world) {
				w.refuse["16"] = true // of record 5
				l := w.claim(kind)
				l.workers(1, splitInThree)
				c, err := l.run(t.Context(), reads(0, 10, 4))
				if connectors.Classify(err) != connectors.ClassData {
					t.Fatal(err)
				}

				w.at(5)
				w.once(15)
				if c.Written != 15 {
					t.Errorf("%+v", c)
				}

				delete(w.refuse, "16")
				l = w.claim(kind)
				l.workers(1, splitInThree)
				if c, err = l.run(t.Context(), reads(5, 10, 4)); err != nil {
					t.Fatal(err)
				}

				w.once(30)
				wantCounters(t, c, lease.Counters{Read: 15, Written: 15})
			})
		})
	}
}

// An inbox knows the first message of a record, and the output refuses the second one.
func TestACoveredMessageIsReturnedWithItsRecord(t *testing.T) {
	t.Parallel()
	bubbleOf(t, func(t *testing.T, w *world) {
		w.writtenBefore, w.refuse["16"] = map[string]bool{"15": true}, true
		l := w.claim(tx)
		l.workers(1, splitInThree)

		if c, err := l.run(t.Context(), reads(0, 10, 4)); connectors.Classify(err) != connectors.ClassData || c.Written != 15 || c.Covered != 0 {
			t.Fatalf("%+v: %v", c, err)
		}

		w.at(5)
		w.once(15)
	})
}

func TestARunThatStartsAtABadRecordWritesNoLaterOne(t *testing.T) {
	t.Parallel()
	bubbleOf(t, func(t *testing.T, w *world) {
		w.refuse["2"] = true
		l := w.claim(plain)
		l.workers(1, splitInThree)

		if _, err := l.run(t.Context(), reads(0, 4, 4)); err == nil {
			t.Fatal("the run has passed the bad record")
		}

		w.once(2)
	})
}
