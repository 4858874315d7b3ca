package kafka

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

// A Throttle is a hook that notes when brokers make clients pause for a quota. Its zero value is ready, and it is safe
// for concurrent use.
type Throttle struct {
	// Log gets a line once a minute while there are pauses.
	Log atomic.Pointer[slog.Logger]

	mu    sync.Mutex
	until time.Time     // the end of the last pause
	total time.Duration // of all pauses; overlaps count once
	// longUntil is the end of the last pause of at least a second.
	longUntil, loggedAt time.Time
}

// ThrottleOf returns the Throttle of all clients of a configuration that WithCredentialCache has returned.
func ThrottleOf(c *Config) *Throttle { return &c.cache.throttle }

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (t *Throttle) OnBrokerThrottle(broker kgo.BrokerMetadata, pause time.Duration, _ bool) {
	t.mu.Lock()
	now := time.Now()
	if added := pause - max(t.until.Sub(now), 0); added > 0 {
		t.until, t.total = now.Add(pause), t.total+added
	}

	if pause >= time.Second {
		t.longUntil = t.until
	}

	log := t.Log.Load()
	isNews := log != nil && now.Sub(t.loggedAt) > time.Minute
	if isNews {
		t.loggedAt = now
	}

	t.mu.Unlock()
	if isNews {
		log.Warn("kafka: the brokers throttle this route, which has reached a quota (raise the quota of its user or client_id to go faster)", "broker", broker.Host, "pause", pause)
	}
}

// IsRecent reports whether there was a pause in the last 15 seconds. Brokers measure rates over about ten.
func (t *Throttle) IsRecent() bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	return time.Since(t.until) < 15*time.Second
}

// IsHeavy reports whether there was a long pause in the last minute.
func (t *Throttle) IsHeavy() bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	return time.Since(t.longUntil) < time.Minute
}

// Wait waits for the end of the current pause.
func (t *Throttle) Wait(ctx context.Context) error {
	t.mu.Lock()
	left := time.Until(t.until)
	t.mu.Unlock()
	if left <= 0 {
		return nil
	}

	return wait.Sleep(ctx, left)
}

var clockStart = time.Now()

// Clock returns the reading of a clock that stands still during pauses.
func (t *Throttle) Clock() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()

	now := time.Now()
	return now.Sub(clockStart) - t.total + max(t.until.Sub(now), 0)
}

// WithTimeout is context.WithTimeout by the Clock.
func (t *Throttle) WithTimeout(ctx context.Context, limit time.Duration) (context.Context, context.CancelFunc) {
	ending, end := context.WithCancelCause(ctx)
	due := t.Clock() + limit

	var check func()
	var timer atomic.Pointer[time.Timer]
	check = func() {
		if left := due - t.Clock(); left <= 0 {
			end(context.DeadlineExceeded)
		} else if ending.Err() == nil {
			timer.Store(time.AfterFunc(max(left, 10*time.Millisecond), check))
		}
	}
	timer.Store(time.AfterFunc(limit, check))

	return timedContext{ctx, ending}, func() {
		end(nil)
		timer.Load().Stop()
	}
}

// timedContext ends with DeadlineExceeded, which a context that is cancelled has only as its cause.
type timedContext struct {
	context.Context
	ending context.Context
}

// Done implements context.Context.
func (c timedContext) Done() <-chan struct{} { return c.ending.Done() }

// Err implements context.Context.
func (c timedContext) Err() error {
	if c.ending.Err() == nil {
		return nil
	}

	return cmp.Or(c.Context.Err(), context.Cause(c.ending))
}
