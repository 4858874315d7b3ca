package pipeline

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/message"
)

// grower pretends that some records fill a portion. It marks each message that it processes, and refuses one record.
type grower struct {
	growth.Meter
	name    string
	records int
	refuses int64
}

func (g *grower) Process(_ context.Context, b *message.Batch) error {
	var bad connectors.RowsError
	for i := 0; i < b.Len() && !g.Postpones(b, i, i/g.records*2*growth.LargePortionBytes); i++ {
		if _, isMarked := b.Meta(i, g.name); isMarked || b.Msg(i).Ordinal == g.refuses {
			bad.Add(i, errors.New("bad"))
		}

		b.PutMeta(i, g.name, nil)
	}

	return bad.AsError()
}

func (*grower) Close() error { return nil }

// afterGrowers takes some time, and checks that each message has passed the growers, in a small portion.
func afterGrowers(t *testing.T, most int, names ...string) each {
	return each{func(ctx context.Context, b *message.Batch) error {
		for i := range b.Len() {
			for _, name := range names {
				if _, isMarked := b.Meta(i, name); !isMarked || i == most {
					t.Errorf("record %d is number %d of its portion, and has passed %s: %t", b.Msg(i).Ordinal, i, name, isMarked)
				}
			}
		}

		return wait.Sleep(ctx, 100*time.Millisecond)
	}}
}

// Hazard: a portion commits a position that passes the postponed messages, or dead letters that aren't written yet.
func TestAGrowingBatchPassesInPortionsWhenRunsAreKilled(t *testing.T) {
	t.Parallel()

	for _, kind := range []string{tx, part, state} {
		for seed := range uint64(20) {
			bubbleOf(t, func(t *testing.T, w *world) {
				const total = 60
				random, letters := rand.New(rand.NewPCG(seed, 0)), &dlqWriter{}
				w.spec.CheckpointInterval, w.spec.Roll.Records = 150*time.Millisecond, 7

				for runs, err := 0, context.Canceled; err != nil; runs++ {
					if runs > 500 {
						t.Fatalf("%s, seed %d: %v", kind, seed, err)
					}

					l, size := w.claim(kind), 1+random.IntN(4)
					l.dlq(letters)
					for range 1 + seed%3 { // workers
						l.cfg.Middlewares = append(l.cfg.Middlewares, []connectors.Middleware{
							filter{func(n int64) bool { return n != 3 }}, refusing(func(n int64) bool { return n%20 == 5 }),
							&grower{name: "a", records: size, refuses: 30}, &grower{name: "b", records: 2, refuses: 31}, afterGrowers(t, min(size, 2), "a", "b"),
						})
					}

					ctx, kill := context.WithTimeout(t.Context(), time.Duration(random.IntN(3000))*time.Millisecond+time.Microsecond)
					_, err = l.run(ctx, reads(l.from(), total, 25))

					kill()
				}

				w.once(total, 3, 5, 25, 30, 31, 45)
				// TestWhatARunWithoutACommitLeavesBehind pins that a letter may be repeated.
				if got := letters.letters; !sameSet(got, "5", "25", "30", "31", "45") {
					t.Errorf("%s, seed %d: dead letters %v", kind, seed, got)
				}
			})
		}
	}
}

func TestAGrowingBatchStopsAtABadRecordAndCountsEachMessageOnce(t *testing.T) {
	t.Parallel()

	bubbleOf(t, func(t *testing.T, w *world) {
		l, count := w.claim(tx), &StepCount{}
		l.cfg.Counts.Middlewares = []*StepCount{count}
		l.cfg.Middlewares = [][]connectors.Middleware{{&grower{name: "a", records: 3, refuses: 7}, afterGrowers(t, 3, "a")}}

		counters, err := l.run(t.Context(), reads(0, 20, 100))
		if connectors.Classify(err) != connectors.ClassData || counters.Written != 7 || counters.Returned != 13 {
			t.Errorf("got %+v, %v", counters, err)
		}

		if count.In.Load() != 20 || count.Out.Load() != 7 {
			t.Errorf("the step counts %d in and %d out", count.In.Load(), count.Out.Load())
		}

		w.once(7)
	})
}

func TestNoPortionPassesAfterAnEarlierBatchHasFailed(t *testing.T) {
	t.Parallel()

	for range 20 {
		bubbleOf(t, func(t *testing.T, w *world) {
			l := w.claim(tx)
			for range 3 {
				l.cfg.Middlewares = append(l.cfg.Middlewares, []connectors.Middleware{&grower{name: "a", records: 3, refuses: 7}, afterGrowers(t, 3, "a")})
			}

			if counters, err := l.run(t.Context(), reads(0, 30, 10)); connectors.Classify(err) != connectors.ClassData || counters.Written+counters.Returned != counters.Read {
				t.Errorf("got %+v, %v", counters, err)
			}

			w.once(7)
		})
	}
}

// Hazard: a part of a transaction is committed alone, and breaks a deferred constraint of the target.
func TestChangesAreNotDividedWhenTheyGrow(t *testing.T) {
	t.Parallel()

	bubbleOf(t, func(t *testing.T, w *world) {
		asChanges := each{func(_ context.Context, b *message.Batch) error {
			for i := range b.Len() {
				b.SetRow(i, message.Row{Table: &message.Table{}, Op: message.OpInsert})
			}

			return nil
		}}

		var sizes []int
		l := w.claim(tx)
		l.cfg.Middlewares = [][]connectors.Middleware{{asChanges, &grower{name: "a", records: 3, refuses: -1}, each{func(_ context.Context, b *message.Batch) error {
			sizes = append(sizes, b.Len())
			return nil
		}}}}

		if _, err := l.run(t.Context(), reads(0, 20, 100)); err != nil || len(sizes) != 1 {
			t.Errorf("the batch has passed as %v: %v", sizes, err)
		}
	})
}

// Hazard: a record that is alone in its request is taken for bad while the service refuses all.
func TestNoRecordIsLeftAloneBeforeAService(t *testing.T) {
	t.Parallel()

	bubbleOf(t, func(t *testing.T, w *world) {
		var sizes []int
		l := w.claim(plain)
		l.cfg.Middlewares = [][]connectors.Middleware{{&grower{name: "a", records: 1, refuses: -1}, each{func(_ context.Context, b *message.Batch) error {
			sizes = append(sizes, b.Len())
			return nil
		}}}}

		if _, err := l.run(t.Context(), reads(0, 49, 100)); err != nil || !slices.Equal(sizes, []int{16, 16, 17}) {
			t.Errorf("the batch has passed as %v: %v", sizes, err)
		}

		w.once(49)
	})
}
