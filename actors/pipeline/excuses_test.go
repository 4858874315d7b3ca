package pipeline

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint/memory"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/connectors/static"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

// These tests pin what the random tests of this package leave out or excuse.

// refusePosition makes the store refuse each commit once the output or the dlq has got something.
func (w *world) refusePosition(hasEffect func() bool) {
	w.store.Fail(func(call memory.Call, _ string) memory.Fault {
		if call == memory.CallSwap && hasEffect() {
			return memory.FaultRefuse
		}

		return memory.FaultNone
	})
}

func TestWhatARunWithoutACommitLeavesBehind(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		kind                        string
		drops                       bool
		refusedFirst, refusedSecond string
		rows, letters               string // letters has the dropped records too
	}{
		"a plain output repeats":                {kind: plain, rows: "0 1 2 0 1 2"},
		"a plain output refuses a repeat":       {kind: plain, refusedSecond: "1", rows: "0 1 2 0 2", letters: "1"},
		"a dlq outside the transaction repeats": {kind: tx, refusedFirst: "1", rows: "0 2", letters: "1 1"},
		"a dropped record is written later":     {kind: tx, drops: true, refusedFirst: "1", rows: "0 1 2", letters: "1"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				dlq := &dlqWriter{}
				run := func(l *life, refused string) error {
					w.refuse = map[string]bool{refused: true}
					if l.dlq(dlq); c.drops {
						w.spec.OnError, l.cfg.DeadLetters = route.OnErrorDrop, nil
						l.cfg.Claim.Reject = func(_ context.Context, bad connectors.BadRecord) error {
							dlq.letters = append(dlq.letters, strconv.FormatInt(bad.Ordinal, 10))
							return nil
						}
					}

					ctx, kill := context.WithTimeout(t.Context(), time.Minute) // a commit is retried without end
					defer kill()
					_, err := l.run(ctx, reads(l.from(), 3, 3))
					return err
				}

				first := w.claim(c.kind)
				w.refusePosition(func() bool { return len(w.content())+len(dlq.letters) > 0 })
				if run(first, c.refusedFirst) == nil {
					t.Fatal("the first run has committed")
				}

				w.store.Fail(nil)
				err := run(w.claim(c.kind), c.refusedSecond)
				if rows, letters := strings.Join(w.content(), " "), strings.Join(dlq.letters, " "); err != nil || rows != c.rows || letters != c.letters {
					t.Errorf("rows %q, letters %q, %v", rows, letters, err)
				}
			})
		})
	}
}

func TestAPromisedPartWhoseRecordIsNowRefusedIsAGap(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		promise(t, w, everything)
		w.refuse["13"] = true

		l, dlq := w.claim(part), &dlqWriter{}
		l.dlq(dlq)
		if _, err := l.run(t.Context(), reads(10, 30, 10)); connectors.Classify(err) != connectors.ClassGap || len(dlq.letters) > 0 {
			t.Errorf("%v, with the letters %v", err, dlq.letters)
		}

		w.once(10)
	})
}

func TestAStaleOwnerWritesARecordThatIsSetAsideToAPlainOutput(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		o := newOperator(t, w)
		w.refuse["0"] = true
		_, err := o.takeOver(plain).run(t.Context(), reads(0, 1, 1))
		stale := o.takeOver(plain)
		o.confirm(err)

		_, err = o.takeOver(plain).run(t.Context(), reads(0, 1, 1))
		o.must(err)

		w.refuse["0"] = false
		if _, err := stale.run(t.Context(), reads(0, 1, 1)); err == nil || o.replay() != "0" {
			t.Errorf("the stale owner ends with %v, and the letters are %v", err, o.replayed)
		}

		w.once(1)
	})
}

// Two records have one key. A queue gives them other numbers when it delivers them again.
func TestDeduplicationPassesAKeyAgainThatAPlainOutputGotWithoutACommit(t *testing.T) {
	t.Parallel()
	for name, isQueue := range map[string]bool{"stream": false, "queue": true} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				stage := deduplicationStage(t)
				for _, isKilled := range []bool{true, false} {
					l := w.claim(plain)
					l.cfg.Unpositioned = isQueue
					step, err := stage.Open(t.Context(), l.cfg.Claim)
					if err != nil {
						t.Fatal(err)
					}

					l.cfg.Middlewares, l.cfg.Writer = [][]connectors.Middleware{{step}}, unconfirmedWriter{plainWriter{w}, isKilled}
					var first int64
					if isQueue {
						first, _, _ = message.RunNumbers(l.cfg.Claim.Epoch)
					}

					read := batch(first, first+2)
					for i := range read.Len() {
						read.PutMeta(i, "key", []byte("same"))
					}

					if _, err := l.run(t.Context(), &scriptedReader{steps: []func(context.Context) (*message.Batch, error){gives(read)}}); (err != nil) != isKilled {
						t.Fatal(err)
					}
				}

				if rows := w.content(); len(rows) != 2 {
					t.Errorf("the key is in the rows %v", rows)
				}
			})
		})
	}
}

// unconfirmedWriter may lose the answer to a write.
type unconfirmedWriter struct {
	plainWriter
	losesAnswer bool
}

func (x unconfirmedWriter) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	err := x.plainWriter.Write(ctx, batch, i, j)
	if x.losesAnswer {
		return connectors.Connection(errCrash)
	}

	return err
}

// The position stays before record 0, which waits for record 3. So the next run reads the pair between them again.
func TestAJoinIsRepeatedWhileAnEarlierMessageWaits(t *testing.T) {
	t.Parallel()
	registry := connectors.NewRegistry([]connectors.Type{static.Type(), null.Type()}, middleware.Types())
	spec, err := route.DecodeRoute("r", "input: {static: x, middlewares: [{weak_join: {group_by: pair, expected_count: 2, timeout_ms: 60000}}]}\n", registry)
	if err != nil {
		t.Fatal(err)
	}

	stages, err := registry.Stages(spec, spec.Input.Middlewares, nil, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	joinTwice := func(t *testing.T, w *world, kind string) {
		for _, pairs := range []string{"abb", "abba"} {
			l := w.claim(kind)
			step, err := stages[0].Open(t.Context(), l.cfg.Claim)
			if err != nil {
				t.Fatal(err)
			}

			read := batch(l.from(), int64(len(pairs)))
			for i := range read.Len() {
				read.PutMeta(i, "pair", []byte{pairs[read.Msg(i).Ordinal]})
			}

			source := &scriptedReader{}
			source.steps = append(source.steps, gives(read), waits(10*time.Second))
			ctx, kill := context.WithTimeout(t.Context(), 5*time.Second)
			l.cfg.Middlewares = [][]connectors.Middleware{{step}}
			_, err = l.run(ctx, source)
			if kill(); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatal(err)
			}
		}

		if got := w.content(); !slices.Equal(got, []string{"[1,2]", "[1,2]", "[0,3]"}) {
			t.Errorf("%s has %v", kind, got)
		}
	}

	for _, kind := range []string{tx, state, plain} {
		bubbleOf(t, func(t *testing.T, w *world) { joinTwice(t, w, kind) })
	}
}

// The position is durable, so the source may learn it from a run whose lease is in doubt.
func TestARunThatStopsSettlesThroughAClosedGate(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l, drain := w.claim(tx), make(chan struct{})
		l.cfg.Drain = drain
		l.cfg.InputGate = func() error {
			if wait.IsClosed(drain) {
				return connectors.ErrGateClosed
			}

			return nil
		}

		source := &scriptedReader{}
		source.steps = append(source.steps, func(ctx context.Context) (*message.Batch, error) {
			close(drain)
			<-ctx.Done()
			return batch(0, 10), nil
		})

		if _, err := l.run(t.Context(), source); err != nil || len(source.settled) != 1 || source.settled[0].Compare(pos(10)) != 0 {
			t.Errorf("the run ends with %v, and has settled %v", err, source.settled)
		}

		w.once(10)
	})
}
