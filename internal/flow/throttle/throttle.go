// Package throttle lets a run wait for a service that is busy, and shows that the run is held back.
//
// A connector marks the error of a busy service. Whoever knows which requests have failed sends only those again,
// after Waiter.Wait. If the run ended instead, the next one would also repeat the accepted requests after them.
package throttle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

const (
	// The pause doubles between these bounds, unless the service asks for a longer one.
	firstPause, longestPause = 100 * time.Millisecond, 10 * time.Second
	// shownFor is how long a run counts as held back after its last pause.
	shownFor    = 5 * time.Second
	logInterval = time.Minute
)

type busyError struct{ error }

func (e busyError) Unwrap() error { return e.error }

// Mark says that a service is busy, and has not applied the request. The class of err must be connection.
func Mark(err error) error { return busyError{err} }

// MarkStatus marks the error of an HTTP status if that asks for fewer requests. pause comes from AskedPause.
func MarkStatus(err error, status int, pause time.Duration) error {
	if Meaning(status, pause) == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
		return Mark(NamePause(err, pause))
	}

	return err
}

// NamePause adds the end of a long pause to an error. That is all a user sees of a pause outside a run.
func NamePause(err error, pause time.Duration) error {
	if pause <= longestPause {
		return err
	}

	return fmt.Errorf("%w; paused until %s", err, cause.FormatUntil(time.Now().Add(pause)))
}

// IsBusy reports whether an error is marked.
func IsBusy(err error) bool {
	_, ok := errors.AsType[busyError](err)
	return ok
}

// Pacer is a middleware that limits the rate. A run gives it small batches, so that the messages leave evenly.
type Pacer interface {
	// Portion returns how many messages may leave at once.
	Portion() int
}

// BulkTaker is the config of an output or a step that may make one request or object of a batch.
// Small batches would multiply those.
type BulkTaker interface {
	// TakesBulk reports whether it does so with these settings.
	TakesBulk() bool
}

// IsBulk reports whether a config is a BulkTaker that takes batches as a whole.
func IsBulk(config any) bool {
	taker, ok := config.(BulkTaker)
	return ok && taker.TakesBulk()
}

// ByLimiter is the cause of a route that its own limiter holds back.
var ByLimiter = cause.Cause{Kind: cause.Throttled, Side: cause.Step, Object: "limiter"}

// Gauge knows what has held a partition back lately. It is safe for concurrent use.
type Gauge struct {
	mu    sync.Mutex
	holds []hold
}

type hold struct {
	by                cause.Cause
	resumes, loggedAt time.Time
	isLong            bool // only a service asks for such a pause
}

// Cause returns what holds the partition back, or a zero Cause. A service comes before a limiter.
func (g *Gauge) Cause() (by cause.Cause) {
	g.mu.Lock()
	defer g.mu.Unlock()

	for _, h := range g.holds {
		if time.Since(h.resumes) < shownFor && (by.Kind == "" || by == ByLimiter) {
			if by = h.by; h.isLong && time.Now().Before(h.resumes) {
				by.Until = h.resumes.UTC().Truncate(time.Second)
			}
		}
	}

	return by
}

// Note says that the partition pauses. It returns true once a minute, and for a pause that ends over a minute later
// than the one before. That is worth a line in the log.
func (g *Gauge) Note(by cause.Cause, pause time.Duration) (isNews bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	at := slices.IndexFunc(g.holds, func(h hold) bool { return h.by == by })
	if at < 0 {
		at, g.holds = len(g.holds), append(g.holds, hold{by: by})
	}

	h, now := &g.holds[at], time.Now()
	resumes := now.Add(pause)

	if isNews = now.Sub(h.loggedAt) >= logInterval || resumes.Sub(h.resumes) > logInterval; isNews {
		h.loggedAt = now
	}

	if resumes.After(h.resumes) {
		h.resumes, h.isLong = resumes, pause > longestPause && by != ByLimiter
	}

	return isNews
}

// Run is what the components of a run find in their context. Outside a run, such as in a preview, nobody waits.
type Run struct {
	Gauge *Gauge
	Log   *slog.Logger
	// Limit is how long a service may take nothing. 0 means no limit.
	Limit time.Duration
	// HasCallers means that clients wait for the records. They learn at once that a service is busy.
	HasCallers bool
	// Drain ends all waits, so that they don't delay a stop or a hand-off.
	Drain <-chan struct{}
}

type runKey struct{}

// WithRun returns the context of a run.
func WithRun(ctx context.Context, run *Run) context.Context {
	return context.WithValue(ctx, runKey{}, run)
}

// RunOf returns the Run of a context, or nil.
func RunOf(ctx context.Context) *Run {
	run, _ := ctx.Value(runKey{}).(*Run)
	return run
}

// Waiter paces the attempts of one call.
type Waiter struct {
	// Side and Leg name the service in the status.
	Side cause.Side
	Leg  string

	since time.Time
	pause time.Duration
}

// Reset notes that the service has taken something.
func (w *Waiter) Reset() { w.since, w.pause = time.Time{}, 0 }

// Wait pauses after the error of a busy service, and reports whether to try again. It returns false for all other errors.
func (w *Waiter) Wait(ctx context.Context, err error) bool {
	run := RunOf(ctx)
	if run == nil || run.HasCallers || !IsBusy(err) {
		return false
	}

	w.since, w.pause = cmp.Or(w.since, time.Now()), min(max(2*w.pause, firstPause), longestPause)
	pause := max(w.pause/2+rand.N(w.pause/2), fault.PauseOf(err)) // #nosec G404 -- it only keeps partitions apart

	if run.Limit > 0 && time.Since(w.since)+pause > run.Limit {
		return false
	}

	if run.Gauge.Note(cause.Cause{Kind: cause.Throttled, Side: w.Side, Leg: w.Leg}, pause) {
		run.Log.Warn("the service is busy, so the route slows down", "pause", pause.Round(time.Millisecond), "error", err)
	}

	timer := time.NewTimer(pause)
	defer timer.Stop()

	select {
	case <-timer.C:
	case <-run.Drain:
	case <-ctx.Done():
	}

	return ctx.Err() == nil && !wait.IsClosed(run.Drain)
}
