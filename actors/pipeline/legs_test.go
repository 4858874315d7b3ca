package pipeline

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// composed is a route whose output has a leg of each kind of writer. Each leg has a world of
// its own, with its own store.
type composed struct {
	*world
	legs []string
	of   map[string]*world
	r    *rand.Rand
}

func newComposed(t *testing.T, w *world, seed uint64, legs ...string) *composed {
	c := &composed{world: w, legs: legs, of: map[string]*world{}, r: rand.New(rand.NewPCG(seed, 1))}
	for _, kind := range legs {
		c.of[kind] = newWorld(t)
		c.of[kind].spec.Roll = route.Roll{Bytes: 1 << 20, Records: 7, Age: 300 * time.Millisecond}
		c.of[kind].spec.CheckpointInterval = 200 * time.Millisecond
	}

	w.spec.CheckpointInterval = 100 * time.Millisecond
	return c
}

// claimAll claims the records of the route and of all legs.
func (c *composed) claimAll() (l *life, branches []*Branch) {
	l = c.claim(plain)
	l.cfg.Writer = nil
	for _, kind := range c.legs {
		leg := c.of[kind].claim(kind)
		branches = append(branches, &Branch{Leg: &Leg{Claim: leg.cfg.Claim, Writer: leg.cfg.Writer, Store: leg.cfg.Store, Stats: leg.cfg.Stats}})
	}

	return l, branches
}

// Hazard: runs are killed, drained or lose an output while the legs are at different
// positions. Each leg must end exactly as its own guarantee says.
func TestEachLegKeepsItsOwnGuaranteeWhateverFails(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"fanout", "switch"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(40) {
				bubbleOf(t, func(t *testing.T, w *world) {
					c := newComposed(t, w, seed, tx, part, state, plain)
					const total = 200
					for runs := 0; !c.runOnce(way, total, runs > 20); runs++ {
						if runs > 30 {
							t.Fatalf("seed %d comes to no end", seed)
						}
					}

					for i, kind := range c.legs {
						c.judgeLeg(t, kind, total, func(n int) bool { return way == "fanout" || n%5 == i })
					}

					if t.Failed() {
						t.Fatalf("seed %d", seed)
					}
				})
			}
		})
	}
}

func (c *composed) judgeLeg(t *testing.T, kind string, total int, belongs func(n int) bool) {
	t.Helper()
	rows := c.of[kind].content()
	if kind != plain && !slices.Equal(rows, sorted(rows)) {
		t.Errorf("%s: out of order: %v", kind, rows)
	}

	counts := count(rows)
	for n := range total {
		got, want := counts[strconv.Itoa(n)], 0
		if belongs(n) {
			want = 1
		}

		// TestWhatARunWithoutACommitLeavesBehind pins the repeats of a plain output.
		if got != want && (kind != plain || got < want || want == 0) {
			t.Errorf("%s: record %d is there %d times, want %d", kind, n, got, want)
		}
	}
}

// runOnce does one run, and returns true at the end of the input.
func (c *composed) runOnce(way string, total int64, calm bool) bool {
	l, branches := c.claimAll()
	root := &Branch{To: branches}
	if way == "switch" {
		root.Choose = func(b *message.Batch, i int) (int, error) {
			to := int(b.Msg(i).Ordinal % 5)
			if to >= len(branches) {
				to = -1
			}

			return to, nil
		}
	}

	if way == "random" {
		random := rand.New(rand.NewPCG(c.r.Uint64(), 2))
		root.ChoiceKey, root.Choose = way, func(*message.Batch, int) (int, error) { return random.IntN(len(branches)), nil }
	}

	l.cfg.Output = root
	ctx, kill := context.WithCancelCause(c.t.Context())
	defer kill(nil)
	drain := make(chan struct{})
	l.cfg.Drain = drain
	for _, kind := range c.legs {
		pace := time.Duration(1 + c.r.IntN(60)*int(time.Millisecond)) // one leg is slower than another
		c.of[kind].slow = func(ctx context.Context) error { return pause(ctx, pace) }
		c.of[kind].onWrite = func() error { return pause(ctx, pace) }
	}

	if !calm {
		when := time.Duration(1 + c.r.IntN(int(time.Second)))
		switch c.r.IntN(3) {
		case 0:
			defer time.AfterFunc(when, func() { kill(errors.New("killed")) }).Stop()
		case 1:
			defer time.AfterFunc(when, func() { close(drain) }).Stop()
		case 2:
			away := c.of[c.legs[c.r.IntN(len(c.legs))]]
			after := time.Now().Add(when)
			fail := func() error {
				if time.Now().After(after) {
					return connectors.Connection(errors.New("away"))
				}

				return nil
			}
			away.onCommit, away.onPublish, away.onWrite = fail, fail, fail
			defer func() { away.onCommit, away.onPublish = nil, nil }()
		}
	}

	_, err := l.run(ctx, reads(l.from(), total, int64(1+c.r.IntN(30))))
	if connectors.Classify(err) == connectors.ClassPermanent || connectors.Classify(err) == connectors.ClassBug {
		c.t.Fatal(err)
	}

	for _, b := range branches {
		if counters := b.Leg.Stats.Counters(); counters.InFlight() != 0 {
			c.t.Errorf("the counters of a leg do not add up: %+v", counters)
		}
	}

	n, _ := c.record().Position.Number()
	return n == total && err == nil
}

// Hazard: a process dies after a service has answered and before the answer is written. The
// service then answers differently, and the message goes to a leg that has passed it.
func TestARecordWhoseAnswerChangesAfterACrashIsNotLost(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		c := newComposed(t, w, 0, tx, state)
		existing := map[int64]bool{}
		for runs := range 3 {
			l, branches := c.claimAll()
			for _, b := range branches {
				b.Leg.SkipsNothing = true
			}

			service := serviceFunc(func(b *message.Batch, i int) string {
				n := b.Msg(i).Ordinal
				if existing[n] {
					return fmt.Sprint("existed ", n)
				}

				existing[n] = true
				return fmt.Sprint("inserted ", n)
			})
			l.cfg.Output = &Branch{Request: service, To: []*Branch{{To: branches, Choose: func(b *message.Batch, i int) (int, error) {
				if string(b.Payload(i)[:2]) == "in" {
					return 0, nil
				}

				return 1, nil
			}}}}
			ctx, kill := context.WithCancelCause(t.Context())
			if runs == 0 { // the first leg dies before it commits, after the second one has passed all records
				c.of[tx].onCommit = func() error { time.Sleep(time.Second); kill(errors.New("killed")); return ctx.Err() }
			}

			_, err := l.run(ctx, reads(l.from(), 20, 20))
			kill(nil)
			c.of[tx].onCommit = nil
			if runs > 0 && err != nil {
				t.Fatal(err)
			}
		}

		seen := map[string]bool{}
		for _, row := range slices.Concat(c.of[tx].content(), c.of[state].content()) {
			_, n, _ := strings.Cut(row, " ")
			seen[n] = true
		}

		if len(seen) != 20 {
			t.Errorf("%d of 20 records arrived", len(seen))
		}
	})
}

func TestEachRecordTakesOneBranchOfARandomSwitchWhateverFails(t *testing.T) {
	t.Parallel()
	for seed := range uint64(40) {
		bubbleOf(t, func(t *testing.T, w *world) {
			c := newComposed(t, w, seed, tx, part, state)
			for runs := 0; !c.runOnce("random", 200, runs > 20); runs++ {
				if runs > 30 {
					t.Fatalf("seed %d comes to no end", seed)
				}
			}

			rows := slices.Concat(c.of[tx].content(), c.of[part].content(), c.of[state].content())
			if left := c.record().Choices["random"]; len(rows) != 200 || len(count(rows)) != 200 || len(left) > 0 {
				t.Fatalf("seed %d: %d rows of %d records, %d choices left", seed, len(rows), len(count(rows)), len(left))
			}
		})
	}
}

// fanout prepares a run in which each leg gets all records.
func (c *composed) fanout() *life {
	l, branches := c.claimAll()
	l.cfg.Output = &Branch{To: branches}
	return l
}

func failLater() error {
	time.Sleep(50 * time.Millisecond)
	return connectors.Connection(errors.New("away"))
}

func TestALegThatKeepsFailingCausesNoRepeatsInTheOthers(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		c := newComposed(t, w, 0, state, plain)
		c.of[state].onWrite = failLater
		for range 3 {
			source := reads(0, 10, 10)
			source.steps = append(source.steps, waits(time.Hour))
			if _, err := c.fanout().run(t.Context(), source); err == nil {
				t.Fatal("no error")
			}
		}

		c.of[plain].once(10)
	})
}

// Hazard: the run of an older generation has only the legs with a promise, and moves the
// route past records that another leg still needs.
func TestFinishingAPromisedPartDoesNotMoveTheOtherLegs(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		c := newComposed(t, w, 0, part, state)
		c.of[part].onPublish, c.of[state].onWrite = failLater, failLater
		_, _ = c.fanout().run(t.Context(), reads(0, 10, 10))
		c.of[part].onPublish, c.of[state].onWrite = nil, nil
		for _, finishOnly := range []bool{true, false} {
			l := c.fanout()
			if l.cfg.FinishOnly = finishOnly; finishOnly {
				l.cfg.Output.To[1] = &Branch{}
			}

			if _, err := l.run(t.Context(), reads(l.from(), 10, 10)); err != nil {
				t.Fatal(err)
			}
		}

		c.of[part].once(10)
		c.of[state].once(10)
	})
}

// Hazard: a lookup refuses a record once, and the run ends before its letter is written. The
// next run accepts the record, but a leg has passed it.
func TestNoLegPassesARecordBeforeItsDeadLetterIsWritten(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		c, letters := newComposed(t, w, 0, tx, state), &dlqWriter{}
		c.of[state].onWrite = failLater
		l := c.fanout()
		l.dlq(letters)
		l.cfg.Middlewares = [][]connectors.Middleware{{each{func(context.Context, *message.Batch) error {
			return &connectors.RowsError{Rows: []connectors.RowError{{Index: 3, Err: errors.New("not found")}}}
		}}}}
		_, _ = l.run(t.Context(), reads(0, 10, 10))
		c.of[tx].once(10, 3)
		if !sameSet(letters.letters, "3") {
			t.Errorf("letters: %v", letters.letters)
		}
	})
}

func TestEachMessageOfASplitRecordGetsItsOwnAnswer(t *testing.T) {
	t.Parallel()
	requests, answers := message.NewBatch(), message.NewBatch()
	for i := range int64(4) {
		requests.Append(nil, i/2, i/2+1)
		answers.Append(fmt.Append(nil, 3-i), (3-i)/2, 0)
	}

	var got []string
	for ordered := new(Branch).orderReplies(requests, answers, nil); len(got) < ordered.Len(); {
		got = append(got, string(ordered.Payload(len(got))))
	}

	if !sameSet(got, "0", "1", "2", "3") {
		t.Errorf("answers: %v", got)
	}
}

func TestCallersOfASwitchAreCountedByWhatBecameOfThem(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l, drain := w.claim(plain), make(chan struct{})
		l.dlq(&dlqWriter{})
		leg := &Leg{Claim: l.cfg.Claim, Stats: &Stats{}, DeadLetters: l.cfg.DeadLetters, Writer: slowEcho{func(*message.Batch, int) string { return "ok" }}}
		broken := &Leg{Claim: l.cfg.Claim, Stats: &Stats{}, Writer: slowEcho{func(*message.Batch, int) string { panic("bug") }}}
		l.cfg.Drain, l.cfg.Output = drain, &Branch{To: []*Branch{{Leg: leg}, {Leg: broken}}, Choose: func(b *message.Batch, i int) (int, error) {
			return map[string]int{"other": -1, "panic": 1}[string(b.Payload(i))], nil
		}}
		time.AfterFunc(time.Minute, func() { close(drain) })
		n, err := l.run(t.Context(), &server{callers{calls: []string{"a", "bad", "other", "panic"}}})
		if err != nil || n.Written != 1 || n.DeadLettered != 1 || n.Filtered != 1 || n.Unmatched != 1 || n.Returned != 1 {
			t.Errorf("%+v, %v", n, err)
		}

		if n := leg.Stats.Counters(); n.Read != 2 || n.Written != 1 || n.DeadLettered != 1 {
			t.Errorf("leg: %+v", n)
		}
	})
}

// serviceFunc answers each message.
type serviceFunc func(b *message.Batch, i int) string

func (f serviceFunc) Write(context.Context, *message.Batch, int, int) error { return nil }
func (f serviceFunc) Close() error                                          { return nil }

func (f serviceFunc) WriteReply(_ context.Context, b *message.Batch, i, j int, replies *message.Batch) error {
	for k := j - 1; k >= i; k-- { // out of order
		replies.Append([]byte(f(b, k)), b.Msg(k).Ordinal, 0)
	}

	return nil
}

// Hazard: a leg was ahead, and gets earlier records now. Its old position doesn't make them durable.
func TestTheRouteWaitsForALegThatSkipsNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		c := newComposed(t, w, 0, state, plain)
		for runs, chosen := range []int{0, 1, 0} {
			l, branches := c.claimAll()
			branches[0].Leg.SkipsNothing, branches[1].Leg.SkipsNothing = true, true
			l.cfg.Output = &Branch{To: branches, Choose: func(*message.Batch, int) (int, error) { return chosen, nil }}
			source := reads(l.from(), 10, 10)
			if runs < 2 {
				source.steps = append(source.steps, waits(time.Hour))
				c.of[c.legs[chosen]].onWrite = func() error { time.Sleep(time.Second); return failLater() }
			}

			_, _ = l.run(t.Context(), source)
			c.of[c.legs[chosen]].onWrite = nil
		}

		c.of[state].once(10)
	})
}
