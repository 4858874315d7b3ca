// Package breaker keeps a receiver that fails from blocking the other receivers of an output.
//
// A message gets a number of attempts or a time. When they are used, it is refused and its receiver is down: the
// receiver's later messages are refused without a request, until a probe passes.
package breaker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/message"
)

// The pause between two attempts doubles between these bounds, unless the receiver asks for a longer one.
const firstPause, longestPause = 250 * time.Millisecond, 10 * time.Second

// Limits says what a receiver may cost.
type Limits struct {
	// Attempts and Time limit the requests for one message. Time includes the pauses.
	Attempts int
	Time     time.Duration
	// DownFor is the time until the next probe, and ProbeTime limits that request.
	DownFor, ProbeTime time.Duration
}

// Sender is the output's side of a Breaker.
type Sender interface {
	// Attempt sends message m once, within limit. It marks the errors of the receiver with Blame.
	Attempt(ctx context.Context, batch *message.Batch, m int, limit time.Duration, replies *message.Batch) error
	// AppendReceiver appends what the messages of one receiver share.
	AppendReceiver(dst []byte, batch *message.Batch, m int) []byte
	// ShowReceiver names the receiver without secrets.
	ShowReceiver(batch *message.Batch, m int) string
}

type blamedError struct{ error }

func (e blamedError) Unwrap() error { return e.error }

// Blame says that the receiver has caused an error. Only such errors use up attempts.
func Blame(err error) error { return blamedError{err} }

type startKey struct{}

// WithStart marks the checks before a route starts. An output with a breaker passes them while its host is down.
func WithStart(ctx context.Context) context.Context { return context.WithValue(ctx, startKey{}, true) }

// IsStart reports whether WithStart has marked a context.
func IsStart(ctx context.Context) bool { return ctx.Value(startKey{}) != nil }

// Breaker sends the messages of one run. It is safe for concurrent use.
type Breaker struct {
	Limits Limits
	Sender Sender
	// Down lasts longer than the run.
	Down *DownSet
	// NeverProbes keeps receivers down, so that no message overtakes a refused one.
	NeverProbes bool
	Log         *slog.Logger
}

// Send makes the first attempt for message m. A refusal has the class data, and a *Retry asks for another attempt.
func (b *Breaker) Send(ctx context.Context, batch *message.Batch, m int, replies *message.Batch) error {
	return b.attempt(delivery{ctx: ctx, batch: batch, m: m, left: b.Limits.Time}, replies)
}

// delivery is the state of one message.
type delivery struct {
	ctx   context.Context
	batch *message.Batch
	m     int

	attempts    int
	left, pause time.Duration
}

func (b *Breaker) attempt(d delivery, replies *message.Batch) error {
	var down *outage
	if !b.Down.isEmpty() {
		down = b.findOutage(d)
	}

	began := time.Now()
	if down != nil {
		if b.NeverProbes || began.Before(down.until) {
			return down.refusal
		}

		d.left = b.Limits.ProbeTime
	}

	err := b.Sender.Attempt(d.ctx, d.batch, d.m, d.left, replies)
	if err == nil && down != nil {
		b.markUp(d)
	}

	if _, isBlamed := errors.AsType[blamedError](err); !isBlamed {
		return err
	}

	d.attempts, d.pause = d.attempts+1, min(max(2*d.pause, firstPause), longestPause)
	pause := max(d.pause+rand.N(d.pause/4), fault.PauseOf(err)) // #nosec G404 -- it only keeps retries apart
	d.left -= time.Since(began) + pause

	if down != nil || d.attempts >= b.Limits.Attempts || d.left <= 0 {
		return b.markDown(d, err)
	}

	return &Retry{error: err, breaker: b, delivery: d, due: time.Now().Add(pause)}
}

func (b *Breaker) findOutage(d delivery) *outage {
	scratch := scratches.Get().(*[]byte)
	defer scratches.Put(scratch)

	*scratch = b.Sender.AppendReceiver((*scratch)[:0], d.batch, d.m)

	return b.Down.find(*scratch)
}

func (b *Breaker) markUp(d delivery) {
	receiver := b.Sender.AppendReceiver(nil, d.batch, d.m)
	if wasDown, count := b.Down.remove(receiver); wasDown {
		b.Log.Warn("a receiver is up again", "receiver", b.Sender.ShowReceiver(d.batch, d.m), "receivers_down", count)
	}
}

// markDown returns the refusal of the message. It has only the text of cause, whose marks would make the run wait.
func (b *Breaker) markDown(d delivery, cause error) error {
	receiver, downFor := b.Sender.AppendReceiver(nil, d.batch, d.m), max(b.Limits.DownFor, fault.PauseOf(cause))
	down := &outage{until: time.Now().Add(downFor), refusal: newRefusal("not sent, because its receiver is down: %.1000s", cause.Error())}

	if isNews, count := b.Down.put(receiver, down); isNews {
		b.Log.Warn("a receiver is down, so its messages go to the dlq",
			"receiver", b.Sender.ShowReceiver(d.batch, d.m), "for", downFor, "receivers_down", count, "error", cause.Error())
	}

	return newRefusal("gave up at attempt %d: %s", d.attempts, cause.Error())
}

func newRefusal(format string, args ...any) error {
	return &fault.Error{Class: fault.ClassData, Err: fmt.Errorf(format, args...)}
}

// Retry is the result of a message that gets another attempt. The caller sends other messages meanwhile, and then
// calls Wait and Send.
type Retry struct {
	error
	breaker  *Breaker
	delivery delivery
	due      time.Time
}

// Wait returns when the attempt is due. If the run ends first, its error leaves the message to the next run.
func (r *Retry) Wait() error {
	ctx := r.delivery.ctx

	timer := time.NewTimer(time.Until(r.due))
	defer timer.Stop()

	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
	case <-cmp.Or(throttle.RunOf(ctx), new(throttle.Run)).Drain:
	}

	return fault.Connection(errors.New(r.Error()))
}

// Send makes the attempt. Its result means the same as in Breaker.Send.
func (r *Retry) Send(replies *message.Batch) error { return r.breaker.attempt(r.delivery, replies) }
