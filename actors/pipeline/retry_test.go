package pipeline

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/http"
	"github.com/mqbridge/mqb/connectors/static"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// flakyWriter is a T3 sink with a result for each message.
type flakyWriter struct {
	plainWriter
	say func(ctx context.Context, payload string) error // of a row
	all func(ctx context.Context) error                 // of a call
	n   int                                             // calls
}

func (x *flakyWriter) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	x.n++
	if x.all != nil {
		if err := x.all(ctx); err != nil {
			return err
		}
	}

	var bad connectors.RowsError
	for ; i < j; i++ {
		p := string(batch.Payload(i))
		if err := x.say(ctx, p); err != nil {
			bad.Rows = append(bad.Rows, connectors.RowError{Index: i, Err: err})
			continue
		}

		x.w.mu.Lock()
		x.w.rows = append(x.w.rows, p)
		x.w.mu.Unlock()
	}

	if bad.Rows != nil {
		return &bad
	}

	return nil
}

var (
	busy = &connectors.Error{Class: connectors.ClassRetryable, Err: errors.New("busy")}
	away = connectors.Connection(errors.New("away"))
)

func (l *life) retry(attempts int) {
	l.cfg.WritePolicy.Retry = &connectors.Retry{Attempts: attempts, Initial: 100 * time.Millisecond, Max: time.Second, Multiplier: 2}
}

func sorted(rows []string) []string {
	rows = slices.Clone(rows)
	slices.SortFunc(rows, func(a, b string) int {
		if len(a) != len(b) {
			return len(a) - len(b)
		}

		return strings.Compare(a, b)
	})
	return rows
}

// A later attempt must not repeat messages that an earlier one wrote.
func TestARetryRepeatsNothingThatWasWritten(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.claim(plain)
		tries := map[string]int{}
		x := &flakyWriter{plainWriter: plainWriter{w}, say: func(_ context.Context, p string) error {
			if tries[p]++; (p == "3" || p == "4" || p == "17") && tries[p] < 3 {
				return busy
			}

			return nil
		}}
		l.cfg.Writer = x
		l.retry(3)
		c, err := l.run(t.Context(), reads(0, 20, 20))
		if err != nil {
			t.Fatal(err)
		}

		wantCounters(t, c, lease.Counters{Read: 20, Written: 20})
		w.rows = sorted(w.rows)
		w.once(20)
	})
}

// Message 4 may delete what message 1 writes. The output has held it back, and it has no key.
func TestAHeldMessageDoesNotOvertakeOneThatFailsAgain(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.claim(plain)
		failures := map[string]int{"1": 2, "2": 1, "4": 1}
		l.cfg.Writer = &flakyWriter{plainWriter: plainWriter{w}, say: func(_ context.Context, p string) error {
			if failures[p]--; failures[p] >= 0 {
				return away
			}

			return nil
		}}
		l.retry(3)
		if _, err := l.run(t.Context(), reads(0, 5, 5)); err != nil {
			t.Fatal(err)
		}

		if got := strings.Join(w.rows, " "); got != "0 3 2 1 4" {
			t.Errorf("the output got %s", got)
		}
	})
}

// Without a retry, the run is repeated, and no message becomes a dead letter.
func TestARetryableFailureIsNoBadRecord(t *testing.T) {
	t.Parallel()
	for _, withLetters := range []bool{false, true} {
		bubbleOf(t, func(t *testing.T, w *world) {
			l := w.claim(plain)
			var log strings.Builder
			l.cfg.Claim.Log = slog.New(slog.NewTextHandler(&log, nil))
			b := &dlqWriter{}
			if withLetters {
				l.dlq(b)
			}

			l.cfg.Writer = &flakyWriter{plainWriter: plainWriter{w}, say: func(_ context.Context, p string) error {
				if p == "3" {
					return busy
				}

				return nil
			}}
			if _, err := l.run(t.Context(), reads(0, 20, 20)); connectors.Classify(err) != connectors.ClassRetryable {
				t.Fatal(err)
			}

			if len(b.letters) > 0 {
				t.Errorf("dead letters %v", b.letters)
			}

			w.at(3)
			if !strings.Contains(log.String(), "messages=16") {
				t.Errorf("no warning about the repeats: %s", &log)
			}
		})
	}
}

// Hazard: a queue that has room for less than a batch got the first messages again with each run, and
// never the last ones.
func TestAnOutputWithRoomForAFewMessagesGetsEachOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		for runs := 1; ; runs++ {
			l, room := w.claim(plain), 7
			l.cfg.Writer = &flakyWriter{plainWriter: plainWriter{w}, say: func(context.Context, string) error {
				if room == 0 {
					return busy
				}

				room--
				return nil
			}}
			_, err := l.run(t.Context(), reads(l.from(), 20, 20))
			if err == nil {
				break
			}

			if runs == 3 || connectors.Classify(err) != connectors.ClassRetryable {
				t.Fatalf("run %d: %v", runs, err)
			}
		}

		w.once(20)
	})
}

func TestAMessageWithAConnectionErrorDoesNotLandInTheDLQ(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.claim(plain)
		b := &dlqWriter{}
		l.dlq(b)
		l.retry(2)
		l.cfg.Writer = &flakyWriter{plainWriter: plainWriter{w}, say: func(_ context.Context, p string) error {
			switch p {
			case "3":
				return errors.New("bad")
			case "5":
				return busy
			case "7":
				return away
			}

			return nil
		}}
		if _, err := l.run(t.Context(), reads(0, 20, 20)); connectors.Classify(err) != connectors.ClassConnection {
			t.Fatal(err)
		}

		w.at(5)
		if len(b.letters) != 1 {
			t.Errorf("dead letters %v, want only that of 3", b.letters)
		}
	})
}

func TestASpentRetryGoesToTheDLQ(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.claim(plain)
		b := &dlqWriter{}
		l.dlq(b)
		l.retry(3)
		l.cfg.Writer = &flakyWriter{plainWriter: plainWriter{w}, say: func(_ context.Context, p string) error {
			switch p {
			case "3":
				return errors.New("bad")
			case "5":
				return busy
			}

			return nil
		}}
		c, err := l.run(t.Context(), reads(0, 20, 20))
		if err != nil {
			t.Fatal(err)
		}

		wantCounters(t, c, lease.Counters{Read: 20, Written: 18, DeadLettered: 2})
		if !slices.Equal(b.letters, []string{"3", "5"}) {
			t.Errorf("dead letters %v", b.letters)
		}

		w.at(20)
	})
}

func TestANewSecretEndsTheRunInsteadOfFillingTheDLQ(t *testing.T) {
	t.Setenv("MQB_TEST_TOKEN", "first")
	registry := connectors.NewRegistry([]connectors.Type{static.Type(), http.Type()}, nil)
	spec, err := route.DecodeRoute("r", `{input: {static: x}, output: {http: {url: "http://a:${secret:env:MQB_TEST_TOKEN}@host"}}, exit_on_empty: true}`, registry)
	if err == nil {
		spec, err = spec.WithSecrets()
	}

	if err != nil {
		t.Fatal(err)
	}

	t.Setenv("MQB_TEST_TOKEN", "second")
	bubbleOf(t, func(t *testing.T, w *world) {
		w.spec = spec
		l, dlq := w.claim(plain), &dlqWriter{}
		l.dlq(dlq)
		l.retry(3)
		l.cfg.Writer = &flakyWriter{plainWriter: plainWriter{w}, all: func(context.Context) error { return busy }}
		if _, err := l.run(t.Context(), reads(0, 20, 20)); !errors.Is(err, busy) || len(dlq.letters) > 0 {
			t.Errorf("the run ended with %v, and %d dead letters", err, len(dlq.letters))
		}

		w.at(0)
	})
}

// If all retries fail and there is no dlq, the run ends. A later run writes the records.
func TestASpentRetryWithoutADLQLosesNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.claim(plain)
		l.retry(3)
		x := &flakyWriter{plainWriter: plainWriter{w}, say: func(context.Context, string) error { return nil }, all: func(context.Context) error { return busy }}
		l.cfg.Writer = x
		if _, err := l.run(t.Context(), reads(0, 20, 20)); connectors.Classify(err) != connectors.ClassRetryable {
			t.Fatal(err)
		}

		w.at(0)
		if x.n != 3 {
			t.Errorf("%d attempts", x.n)
		}
	})
}

func TestAWriteThatTakesTooLongIsTriedAgain(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.claim(plain)
		l.retry(3)
		l.cfg.WritePolicy.AttemptTimeout = time.Second
		slow := 2
		l.cfg.Writer = &flakyWriter{plainWriter: plainWriter{w}, say: func(context.Context, string) error { return nil }, all: func(ctx context.Context) error {
			if slow--; slow >= 0 {
				<-ctx.Done()
				return ctx.Err()
			}

			return nil
		}}
		if _, err := l.run(t.Context(), reads(0, 20, 20)); err != nil {
			t.Fatal(err)
		}

		w.once(20)
	})
}

func TestATimeoutAroundTheRetryEndsItsAttempts(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.claim(plain)
		l.retry(1000)
		l.cfg.WritePolicy.Timeout = 10 * time.Second
		l.cfg.Writer = &flakyWriter{plainWriter: plainWriter{w}, say: func(context.Context, string) error { return busy }}
		began := time.Now()
		_, err := l.run(t.Context(), reads(0, 20, 20))
		if connectors.Classify(err) != connectors.ClassRetryable || !strings.Contains(err.Error(), "10s") {
			t.Fatal(err)
		}

		if took := time.Since(began); took > 11*time.Second {
			t.Errorf("took %v", took)
		}
	})
}

func TestABufferMakesFewWritesOfMany(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.claim(plain)
		l.cfg.WritePolicy.Buffer = &connectors.Buffer{Messages: 50, Delay: time.Second}
		x := &flakyWriter{plainWriter: plainWriter{w}, say: func(context.Context, string) error { return nil }}
		l.cfg.Writer = x
		c, err := l.run(t.Context(), reads(0, 200, 5))
		if err != nil {
			t.Fatal(err)
		}

		wantCounters(t, c, lease.Counters{Read: 200, Written: 200})
		w.once(200)
		w.at(200)
		if x.n > 5 { // the first record goes alone
			t.Errorf("%d writes", x.n)
		}
	})
}

// A slow stream is written when the delay is over, not when the buffer is full.
func TestABufferHoldsNothingLongerThanItsDelay(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.claim(plain)
		l.cfg.WritePolicy.Buffer = &connectors.Buffer{Messages: 50, Delay: time.Second}
		l.cfg.Writer = &flakyWriter{plainWriter: plainWriter{w}, say: func(context.Context, string) error { return nil }}
		s := reads(0, 5, 5)
		s.steps = append(s.steps, func(ctx context.Context) (*message.Batch, error) {
			time.Sleep(2500 * time.Millisecond)
			w.once(5)
			w.at(5)
			return nil, connectors.ErrEndOfInput
		})
		if _, err := l.run(t.Context(), s); err != nil {
			t.Fatal(err)
		}
	})
}

// A large buffer must not block the reader.
func TestABufferLargerThanTheMemoryDoesNotStandStill(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.claim(plain)
		budget := message.NewBudget(256 << 10)
		l.cfg.Claim.Budget = budget.Share()
		defer l.cfg.Claim.Budget.Close()
		pool := message.NewPool(l.cfg.Claim.Budget, 64<<10)
		l.cfg.WritePolicy.Buffer = &connectors.Buffer{Messages: 1_000_000, Delay: time.Hour}
		l.cfg.Writer = &flakyWriter{plainWriter: plainWriter{w}, say: func(context.Context, string) error { return nil }}
		s := &scriptedReader{}
		for n := range int64(50) {
			s.steps = append(s.steps, func(ctx context.Context) (*message.Batch, error) {
				batch, err := pool.Get(ctx)
				if err != nil {
					return nil, err
				}

				batch.Append([]byte(strings.Repeat("x", 60<<10)), n, n+1)
				batch.From, batch.End, batch.Positions, batch.Read = pos(n), pos(n+1), positioner{}, 1
				return batch, nil
			})
		}

		began := time.Now()
		if _, err := l.run(t.Context(), s); err != nil {
			t.Fatal(err)
		}

		if took := time.Since(began); took > time.Minute {
			t.Errorf("took %v", took)
		}

		w.at(50)
	})
}

func TestATransactionOrAPartThatTakesTooLongEndsTheRunAndIsTriedAgain(t *testing.T) {
	for _, kind := range []string{tx, part} {
		bubbleOf(t, func(t *testing.T, w *world) {
			l := w.claim(kind)
			l.cfg.WritePolicy.AttemptTimeout = time.Second
			slow := true
			w.slow = func(ctx context.Context) error {
				if slow {
					slow = false
					<-ctx.Done()
					return ctx.Err()
				}

				return nil
			}
			if _, err := l.run(t.Context(), reads(0, 20, 20)); connectors.Classify(err) != connectors.ClassRetryable {
				t.Fatal(err)
			}

			l = w.claim(kind)
			if _, err := l.run(t.Context(), reads(l.from(), 20, 20)); err != nil {
				t.Fatal(err)
			}

			w.once(20)
		})
	}
}

// Hazard: a frozen output or a locked table gives no error, so the partition looks healthy.
func TestAWriteThatHangsIsAnObstacleUntilItEnds(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		l := w.claim(plain)
		var early, late error
		hang := sync.OnceFunc(func() {
			time.Sleep(cause.HangsAfter - time.Second)
			early = l.stats.Obstacle()
			time.Sleep(2 * time.Second)
			late = l.stats.Obstacle()
		})
		l.cfg.Writer = &flakyWriter{plainWriter: plainWriter{w}, say: func(context.Context, string) error { hang(); return nil }}
		if _, err := l.run(t.Context(), reads(0, 20, 20)); err != nil {
			t.Fatal(err)
		}

		if after := l.stats.Obstacle(); early != nil || !errors.Is(late, errWriteHangs) || after != nil {
			t.Errorf("early: %v; late: %v; after the write: %v", early, late, after)
		}
	})
}

func TestFailedWritesAreAnObstacleOnlyWhileTheyMatter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stats Stats
		expect := func(when string, want error) {
			t.Helper()
			if got := stats.Obstacle(); !errors.Is(got, want) {
				t.Errorf("%s: got %v, want %v", when, got, want)
			}
		}

		// Callers get their errors at once, so no record waits.
		stats.finishWrite(stats.startWrite(), 1, busy, false)
		time.Sleep(failureGrace)
		expect("after one call", nil)
		stats.finishWrite(stats.startWrite(), 1, busy, false)
		expect("while calls fail", busy)
		time.Sleep(time.Minute)
		expect("without calls", nil)

		stats.Read.Add(2)
		expect("while records wait", busy)
		stats.countDurable(tally{read: 1, dropped: 1})
		expect("after the record has been given up", nil)
	})
}
