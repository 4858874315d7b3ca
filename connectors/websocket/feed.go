package websocket

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/coder/websocket"
	"golang.org/x/sync/semaphore"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/route"
)

const (
	// The pause between two connections doubles within these bounds, since feeds ban clients that connect too often.
	firstPause, longestPause = time.Second, 30 * time.Second
	// steadyAfter is how long a connection must last until the pause starts over.
	steadyAfter = time.Minute
	// queueBytes limits the messages that wait for the route. A larger message waits alone.
	queueBytes = 1 << 20
)

// feed is an input that connects to a server.
type feed struct {
	server

	mu    sync.Mutex
	pause time.Duration // the last one; it outlasts a run
}

// Partitions implements connectors.Source. Each further connection would get all messages again.
func (*feed) Partitions(context.Context) ([]connectors.Partition, error) {
	return delivery.Partitions(&route.Spec{}, "websocket"), nil
}

// Identify implements connectors.Source.
func (*feed) Identify(context.Context, connectors.Partition, string) (string, error) { return "", nil }

// nextPause returns how long to wait after a connection that has lasted so long.
func (f *feed) nextPause(lasted time.Duration) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()

	if lasted >= steadyAfter {
		f.pause = 0
	}

	f.pause = min(max(2*f.pause, firstPause), longestPause)

	return f.pause
}

// delay makes the next run wait after an error.
func (f *feed) delay(err error) error {
	if connectors.Classify(err) != connectors.ClassConnection {
		return err
	}

	return connectors.Unavailable(err, max(f.nextPause(0), connectors.PauseOf(err)))
}

// Open implements connectors.Source.
func (f *feed) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	f.config.TLS.WarnInsecure(claim.Log, "websocket")

	first, err := subscribe(ctx, f.server)
	if err != nil {
		return nil, f.delay(err)
	}

	if claim.Epoch > 1 {
		claim.Log.Warn("websocket: connected to the feed in a new run, so messages from before may be lost", logging.Loss)
	}

	q := &feedQueue{
		feed: f, log: claim.Log, limit: claim.Spec.MaxRecordBytes, endsWithFeed: claim.Spec.ExitOnEmpty, life: wait.NewLifetime(),
		arrived: make(chan *feedMessage, f.config.QueueCapacity), room: semaphore.NewWeighted(queueBytes), ended: make(chan struct{}),
	}
	go q.readLoop(first)

	return delivery.NewReader(claim, q)
}

type feedMessage = delivery.Message[struct{}]

var feedMessages = sync.Pool{New: func() any { return new(feedMessage) }}

// feedQueue is the delivery.Queue of a run, over one connection after the other.
type feedQueue struct {
	feed         *feed
	log          *slog.Logger
	limit        int64 // of a message
	endsWithFeed bool
	life         wait.Lifetime

	arrived chan *feedMessage // closed after the last message
	room    *semaphore.Weighted
	last    *feedMessage // returned by Receive, which releases it at the next call
	reason  error        // is valid after arrived is closed
	ended   chan struct{}
}

// readLoop connects again when a connection ends. If that fails, the run ends, so that its status shows why.
func (q *feedQueue) readLoop(current *subscription) {
	defer close(q.ended)
	defer close(q.arrived)
	defer panics.Recover(func(bug error) { q.reason = bug })

	for q.reason == nil {
		began := time.Now()
		err := current.read(q.life, q.limit, q.enqueue)
		current, q.reason = q.reconnect(err, time.Since(began))
	}
}

// reconnect returns the successor of a connection, or the error that ends the run.
func (q *feedQueue) reconnect(reason error, lasted time.Duration) (*subscription, error) {
	switch {
	case q.life.Err() != nil:
		return nil, q.life.Err()
	case q.endsWithFeed && websocket.CloseStatus(reason) == websocket.StatusNormalClosure:
		return nil, connectors.ErrEndOfInput
	}

	pause, reason := q.feed.nextPause(lasted), q.feed.mask(reason)
	q.log.Warn("websocket: the connection to the feed has ended, so messages may be lost until the next one", "error", reason, "pause", pause, logging.Loss)

	if q.endsWithFeed { // it would take the pause for the end of the input
		return nil, connectors.Unavailable(fmt.Errorf("route %s: websocket: read the feed: %w", q.feed.spec.Name, reason), pause)
	}

	if err := wait.Sleep(q.life, pause); err != nil {
		return nil, err
	}

	next, err := subscribe(q.life, q.feed.server)
	if err != nil {
		return nil, q.feed.delay(err)
	}

	q.log.Info("websocket: connected to the feed again")

	return next, nil
}

func roomFor(m *feedMessage) int64 { return int64(min(cap(m.Payload), queueBytes)) }

// enqueue waits for a slow route. The server then has to keep its messages, or to hang up.
func (q *feedQueue) enqueue(m *feedMessage) error {
	if err := q.room.Acquire(q.life, roomFor(m)); err != nil {
		return err
	}

	return wait.Send(q.life, q.arrived, m)
}

// Receive implements delivery.Queue.
func (q *feedQueue) Receive(ctx context.Context, wait bool) (*feedMessage, error) {
	if q.last != nil {
		q.room.Release(roomFor(q.last))
		if cap(q.last.Payload) <= keptBytes {
			feedMessages.Put(q.last)
		}

		q.last = nil
	}

	if !wait && len(q.arrived) == 0 {
		return nil, nil
	}

	select {
	case q.last = <-q.arrived:
		if q.last == nil {
			return nil, q.reason
		}

		return q.last, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Acknowledge implements delivery.Queue. The protocol has no acknowledgements.
func (*feedQueue) Acknowledge(context.Context, []struct{}) error { return nil }

// Waiting implements delivery.Queue.
func (q *feedQueue) Waiting() int64 { return int64(len(q.arrived)) }

// Close implements delivery.Queue.
func (q *feedQueue) Close() error {
	q.life.End()
	<-q.ended

	return nil
}
