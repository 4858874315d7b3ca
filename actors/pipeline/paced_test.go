package pipeline

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// pacer lets a portion pass every 100 ms.
type pacer struct {
	each
	portion int
}

func (p pacer) Portion() int { return p.portion }

func newPacer(portion int) pacer {
	return pacer{each{func(ctx context.Context, _ *message.Batch) error { return wait.Sleep(ctx, 100*time.Millisecond) }}, portion}
}

// refusing is a middleware that refuses some records.
func refusing(isBad func(ordinal int64) bool) each {
	return each{func(_ context.Context, b *message.Batch) error {
		var bad connectors.RowsError
		for i := range b.Len() {
			if isBad(b.Msg(i).Ordinal) {
				bad.Add(i, errors.New("bad"))
			}
		}

		return bad.AsError()
	}}
}

func TestAPacerSpreadsABatchOverTime(t *testing.T) {
	t.Parallel()

	for _, place := range []string{"route", "fanout", "leg"} {
		bubbleOf(t, func(t *testing.T, w *world) {
			c := newComposed(t, w, 0, plain)
			l, branches := c.claimAll()
			root, chain := &Branch{To: branches}, []connectors.Middleware{newPacer(2)}

			switch l.cfg.Output = root; place {
			case "route":
				l.cfg.Middlewares = [][]connectors.Middleware{chain}
			case "fanout":
				root.Middlewares = chain
			default:
				branches[0].Middlewares = chain
			}

			var written []string
			began, leg := time.Now(), c.of[plain]
			leg.onWrite = func() error {
				written = append(written, fmt.Sprint(len(leg.content()), " at ", time.Since(began)))
				return nil
			}

			counters, err := l.run(t.Context(), reads(0, 7, 100))
			if want := []string{"0 at 100ms", "1 at 100ms", "2 at 200ms", "4 at 300ms", "6 at 400ms"}; err != nil || counters.Written != 7 || !slices.Equal(written, want) {
				t.Errorf("%s: %v, %+v, %v", place, written, counters, err)
			}

			leg.once(7)
		})
	}
}

// Hazard: a portion commits a position that passes later messages, or dead letters that aren't written yet.
func TestPortionsLoseNothingWhenRunsAreKilled(t *testing.T) {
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

					l := w.claim(kind)
					l.dlq(letters)
					l.cfg.Middlewares = [][]connectors.Middleware{{
						filter{func(n int64) bool { return n != 3 }}, refusing(func(n int64) bool { return n%20 == 5 }),
						newPacer(4), newPacer(1 + random.IntN(4)), refusing(func(n int64) bool { return n == 30 }),
					}}

					ctx, kill := context.WithTimeout(t.Context(), time.Duration(random.IntN(3000))*time.Millisecond+time.Microsecond)
					_, err = l.run(ctx, reads(l.from(), total, 25))

					kill()
				}

				w.once(total, 3, 5, 25, 30, 45)
				// TestWhatARunWithoutACommitLeavesBehind pins that a letter may be repeated.
				if got := letters.letters; !sameSet(got, "5", "25", "30", "45") {
					t.Errorf("%s, seed %d: dead letters %v", kind, seed, got)
				}
			})
		}
	}
}

func TestPortionsStopAtABadRecord(t *testing.T) {
	t.Parallel()

	for _, isBelow := range []bool{false, true} {
		bubbleOf(t, func(t *testing.T, w *world) {
			c := newComposed(t, w, 0, tx)
			l, branches := c.claimAll()
			l.cfg.Output = &Branch{To: branches, Middlewares: []connectors.Middleware{newPacer(3)}}

			refuses := l.cfg.Output
			if isBelow {
				refuses = branches[0]
			}

			refuses.Middlewares = append(refuses.Middlewares, refusing(func(n int64) bool { return n == 4 }))
			if _, err := l.run(t.Context(), reads(0, 20, 100)); connectors.Classify(err) != connectors.ClassData {
				t.Errorf("got %v", err)
			}

			c.of[tx].once(4)
			c.of[tx].at(4)
		})
	}
}

func TestAPortionEndsOnlyWhereReadingCanResume(t *testing.T) {
	t.Parallel()
	split := batch(0, 1)
	split.Append(nil, 0, 1)
	split.Append(nil, 1, 2)
	split.End = pos(2)

	unpositioned, held := batch(0, 3), batch(0, 3)
	unpositioned.Positions, held.Limit = nil, new(pos(2))

	if got := []int{portionEnd(split, 0, 1), portionEnd(unpositioned, 0, 1), portionEnd(held, 0, 1)}; !slices.Equal(got, []int{2, 3, 3}) {
		t.Errorf("got %v", got)
	}
}
