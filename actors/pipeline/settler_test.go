package pipeline

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
)

// finishingReader notes the last steps of a run.
type finishingReader struct {
	*scriptedReader
	events []string
}

func (r *finishingReader) Finish(context.Context) error {
	r.events = append(r.events, "finished")
	return nil
}

func (r *finishingReader) Close() error {
	r.events = append(r.events, "closed")
	return nil
}

func TestTheEndIsReportedAfterASlowInputIsSettled(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.spec.GiveUpAfter = time.Minute
		reader := &finishingReader{scriptedReader: reads(0, 10, 10)}
		reader.settle = func(ctx context.Context, _ message.Position) error {
			err := wait.Sleep(ctx, 10*time.Second)
			if err == nil {
				reader.events = append(reader.events, "settled")
			}

			return err
		}

		l := w.claim(tx)
		l.cfg.OnEnd = func(bool) { reader.events = append(reader.events, "reported") }
		_, err := l.run(t.Context(), reader)
		if got := strings.Join(reader.events, " "); err != nil || got != "settled finished closed reported" {
			t.Errorf("%s: %v", got, err)
		}
	})
}

func TestTheEndIsNotReportedWhileSettlingFails(t *testing.T) {
	away := errors.New("broker away")
	for name, c := range map[string]struct {
		err                    error
		lasts                  time.Duration
		isQueue, drains, isEnd bool
		want                   connectors.Class
	}{
		"for a moment":     {err: away, lasts: 5 * time.Second, isEnd: true, want: connectors.ClassStopped},
		"for too long":     {err: away, lasts: time.Hour, want: connectors.ClassPermanent},
		"refused":          {err: connectors.Permanent(away, ""), lasts: 5 * time.Second, want: connectors.ClassPermanent},
		"a log reconnects": {err: connectors.Connection(away), lasts: time.Hour, want: connectors.ClassConnection},
		"a queue stops":    {err: connectors.Connection(away), lasts: time.Hour, isQueue: true, want: connectors.ClassPermanent},
		"until a hand-off": {err: away, lasts: time.Hour, drains: true, want: connectors.ClassStopped},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				w.spec.GiveUpAfter = time.Minute
				reader, began := reads(0, 10, 10), time.Now()
				reader.settle = func(context.Context, message.Position) error {
					if time.Since(began) < c.lasts {
						return c.err
					}

					return nil
				}

				l, drain, isEnd := w.claim(tx), make(chan struct{}), false
				l.cfg.Unpositioned, l.cfg.Drain, l.cfg.OnEnd = c.isQueue, drain, func(ended bool) { isEnd = ended }
				if c.drains {
					time.AfterFunc(5*time.Second, func() { close(drain) })
				}

				_, err := l.run(t.Context(), reader)
				if connectors.Classify(err) != c.want || err != nil && !errors.Is(err, away) || isEnd != c.isEnd || isEnd != (len(reader.settled) > 0) {
					t.Errorf("reported: %v, settled: %v, error: %v", isEnd, reader.settled, err)
				}
			})
		})
	}
}

// Regression: the lease returned just after the gate had given up. The run continued, and never settled again.
func TestSettlingResumesAfterAClosedGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		isSettled, closed := false, error(connectors.ErrGateClosed)
		s := &settler{wake: make(chan struct{}, 1), settle: func(context.Context, message.Position) error { isSettled = true; return nil }}
		gate := func() (err error) {
			err, closed = closed, nil
			return err
		}

		s.markDurable(message.Position{Sort: message.SortKey(1)})
		if s.settleLoop(ctx, gate, slog.Default()); !isSettled {
			t.Error("the position was not settled")
		}
	})
}
