package pipeline

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// callers is an input whose records come from callers. Each text is one call.
type callers struct {
	scriptedReader
	calls []string

	mu      sync.Mutex
	answers []string
}

func (c *callers) note(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answers = append(c.answers, fmt.Sprintf(format, args...))
}

func (c *callers) Answer(replies *message.Batch) {
	for i := range replies.Len() {
		c.note("%d: %s", replies.Msg(i).Ordinal, replies.Payload(i))
	}
}

func (c *callers) Refuse(ordinal int64, err error) { c.note("%d: refused: %v", ordinal, err) }

// server serves its calls concurrently, and ends when the run is drained.
type server struct{ callers }

func (s *server) Serve(ctx context.Context, handle connectors.CallHandler) error {
	var calls sync.WaitGroup
	for n, text := range s.calls {
		calls.Go(func() {
			request, replies := message.NewBatch(), message.NewBatch()
			request.Append([]byte(text), int64(n), int64(n)+1)
			err := handle(context.WithoutCancel(ctx), request, replies)
			switch {
			case err != nil:
				s.note("%s: %v", text, err)
			case replies.Len() == 0:
				s.note("%s: accepted", text)
			default:
				s.note("%s: %s", text, replies.Payload(0))
			}
		})
	}

	calls.Wait()
	<-ctx.Done()
	return ctx.Err()
}

// slowEcho answers each message after a second.
type slowEcho struct{ serviceFunc }

func (e slowEcho) WritesConcurrently() {}

func (e slowEcho) WriteReply(ctx context.Context, b *message.Batch, i, j int, replies *message.Batch) error {
	time.Sleep(time.Second)
	if text := string(b.Payload(i)); strings.HasPrefix(text, "bad") {
		return &connectors.RowsError{Rows: []connectors.RowError{{Index: i, Err: errors.New("no such order")}}}
	} else if text == "away" {
		return connectors.Connection(errors.New("service away"))
	}

	return e.serviceFunc.WriteReply(ctx, b, i, j, replies)
}

// Hazard: one slow call delays all others, or a caller gets the answer of another one.
func TestCallersAreServedSideBySideAndGetTheirOwnAnswer(t *testing.T) {
	t.Parallel()
	for _, composedOutput := range []bool{false, true} {
		bubbleOf(t, func(t *testing.T, w *world) {
			echo := slowEcho{func(b *message.Batch, i int) string { return "echo " + string(b.Payload(i)) }}
			l := w.claim(plain)
			l.cfg.Writer = echo
			if composedOutput {
				leg := func(writer connectors.Writer) *Branch {
					return &Branch{Leg: &Leg{Claim: l.cfg.Claim, Writer: writer, Stats: &Stats{}}}
				}
				other := slowEcho{func(*message.Batch, int) string { return "from the second output" }}
				l.cfg.Writer, l.cfg.Output = nil, &Branch{To: []*Branch{leg(echo), leg(other)}}
			}

			drain := make(chan struct{})
			l.cfg.Drain = drain
			s := &server{callers{calls: []string{"a", "b", "bad", "away"}}}
			began := time.Now()
			time.AfterFunc(500*time.Millisecond, func() { close(drain) }) // calls in progress are finished
			counters, err := l.run(t.Context(), s)
			if err != nil || time.Since(began) != time.Second {
				t.Errorf("ended after %v: %v", time.Since(began), err)
			}

			slices.Sort(s.answers)
			want := []string{"a: echo a", "away: service away", "b: echo b", "bad: 1 record refused: row 0: no such order"}
			for i := range want {
				if i >= len(s.answers) || s.answers[i] != want[i] && !(composedOutput && i == 3) {
					t.Fatalf("answers %q, want %q", s.answers, want)
				}
			}

			if counters.Read != 4 || counters.Written != 2 || counters.Dropped != 1 || counters.Returned != 1 {
				t.Errorf("%+v", counters)
			}
		})
	}
}

// refusingService refuses bad messages, whether or not its answer is wanted.
type refusingService struct{ slowEcho }

func (s refusingService) Write(ctx context.Context, b *message.Batch, i, j int) error {
	return s.WriteReply(ctx, b, i, j, message.NewBatch())
}

// Hazard: the letters of calls are written under the route's claim, so those of two outputs get one id.
func TestTheLettersOfACallHaveTheSuffixOfTheirOutput(t *testing.T) {
	t.Parallel()
	bubbleOf(t, func(t *testing.T, w *world) {
		l, dlq := w.claim(plain), &dlqWriter{}
		l.dlq(dlq)
		leg := func(suffix string) *Branch {
			return &Branch{Entries: Entries{IDSuffix: suffix}, Leg: &Leg{Claim: l.cfg.Claim, Writer: refusingService{}, DeadLetters: l.cfg.DeadLetters, Stats: &Stats{}}}
		}
		l.cfg.Writer, l.cfg.Output = nil, &Branch{To: []*Branch{leg("@a"), leg("@b")}}

		drain := make(chan struct{})
		l.cfg.Drain = drain
		time.AfterFunc(500*time.Millisecond, func() { close(drain) })
		if _, err := l.run(t.Context(), &server{callers{calls: []string{"bad"}}}); err != nil {
			t.Fatal(err)
		}

		id := string(l.cfg.Claim.Identity().AppendRecord(nil, 0))
		if !sameSet(dlq.ids, id+"@a", id+"@b") {
			t.Errorf("the letters have the ids %q", dlq.ids)
		}
	})
}

// Hazard: a record that the output refuses stops the route for all other callers.
func TestARefusedRecordIsToldToItsCallerAndTheOthersContinue(t *testing.T) {
	forEachCommitter(t, func(t *testing.T, w *world, kind string) {
		if kind == part {
			return // parts need positions
		}

		w.spec.OnError = route.OnErrorStop
		w.refuse = map[string]bool{"3": true}
		l := w.claim(kind)
		l.cfg.Unpositioned, l.cfg.Prompt = true, true
		s := &callers{scriptedReader: *reads(0, 10, 5)}
		if _, err := l.run(t.Context(), s); err != nil {
			t.Fatal(err)
		}

		if len(w.content()) != 9 || len(s.answers) != 1 || s.answers[0] != "3: refused: refused" {
			t.Errorf("%d rows, answers %q", len(w.content()), s.answers)
		}
	})
}

// Hazard: a queue delivers no more than its window until records are settled, and the run
// waits for a timer.
func TestAQueueIsSettledAsSoonAsNothingMoreArrives(t *testing.T) {
	forEachCommitter(t, func(t *testing.T, w *world, kind string) {
		if kind == part {
			return
		}

		w.spec.CheckpointInterval = time.Minute
		l := w.claim(kind)
		l.cfg.Unpositioned, l.cfg.Prompt = true, true
		settled := make(chan struct{}, 100)
		s := &scriptedReader{settle: func(context.Context, message.Position) error { settled <- struct{}{}; return nil }}
		for n := range int64(50) { // a window of one
			s.steps = append(s.steps, func(ctx context.Context) (*message.Batch, error) {
				if n > 0 {
					select {
					case <-settled:
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				}

				return batch(n, n+1), nil
			})
		}

		began := time.Now()
		if _, err := l.run(t.Context(), s); err != nil || time.Since(began) > 2*time.Second {
			t.Errorf("50 messages took %v: %v", time.Since(began), err)
		}

		synctest.Wait()
	})
}

// Hazard: a middleware that panics is never released, and all later callers wait forever.
func TestCallersAreServedAfterAMiddlewarePanicked(t *testing.T) {
	t.Parallel()
	for _, inBranch := range []bool{false, true} {
		bubbleOf(t, func(t *testing.T, w *world) {
			chain := []connectors.Middleware{each{func(context.Context, *message.Batch) error { panic("a bug") }}}
			l := w.claim(plain)
			l.cfg.Writer, l.cfg.Output = nil, &Branch{Leg: &Leg{Claim: l.cfg.Claim, Writer: slowEcho{}, Stats: &Stats{}}}
			if inBranch {
				l.cfg.Output.Middlewares = chain
			} else {
				l.cfg.Middlewares = [][]connectors.Middleware{chain}
			}

			drain := make(chan struct{})
			l.cfg.Drain = drain
			time.AfterFunc(time.Second, func() { close(drain) })

			s := &server{callers{calls: []string{"a", "b", "c"}}}
			if counters, err := l.run(t.Context(), s); err != nil || counters.Returned != 3 {
				t.Errorf("%+v, %v", counters, err)
			}
		})
	}
}
