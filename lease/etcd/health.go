package etcd

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/mqbridge/mqb/internal/lib/wait"
)

var (
	errSilent    = errors.New("the member does not answer, but another one does")
	errNewLeader = errors.New("no answer since the leader has changed")
)

// health is what the reads of one member have shown. A linearizable read proves that the member runs,
// reaches a quorum, and has applied all changes. Safe for concurrent use.
type health struct {
	life context.Context
	// waiting counts the calls and watches that depend on this member alone.
	waiting atomic.Int64

	mu       sync.Mutex
	provenAt time.Time // when the latest answered read was sent
	term     uint64
	// watches ends when the member is given up. calls also ends after an election.
	watches, calls       context.Context
	endWatches, endCalls context.CancelCauseFunc
}

func newHealth(life context.Context) *health {
	h := &health{life: life}
	h.renewContexts()
	return h
}

// renewContexts needs h.mu.
func (h *health) renewContexts() {
	h.watches, h.endWatches = context.WithCancelCause(h.life)
	h.calls, h.endCalls = context.WithCancelCause(h.watches)
}

// noteRead records an answered read. term is 0 if the answer has none.
func (h *health) noteRead(sent time.Time, term uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if sent.Before(h.provenAt) {
		return
	}

	h.provenAt = sent

	// A write that the member has forwarded to the previous leader may be lost. The member would wait
	// for it for 7 s.
	if h.term != 0 && term > h.term {
		endCalls := h.endCalls
		time.AfterFunc(gracePeriod, func() { endCalls(errNewLeader) })
		h.calls, h.endCalls = context.WithCancelCause(h.watches)
	}

	if term != 0 {
		h.term = term
	}
}

func (h *health) isProvenWithin(age time.Duration) bool {
	h.mu.Lock()
	defer h.mu.Unlock()

	return time.Since(h.provenAt) < age
}

// giveUp ends all calls and watches that wait for the member.
func (h *health) giveUp() {
	h.mu.Lock()
	defer h.mu.Unlock()

	h.endWatches(errSilent)
	h.renewContexts()
	h.provenAt = time.Time{}
}

// bindCall and bindWatch return a context that also ends if waiting for the member is useless.
func (h *health) bindCall(ctx context.Context) (_ context.Context, release func()) {
	h.mu.Lock()
	defer h.mu.Unlock()

	return h.bind(ctx, h.calls)
}

func (h *health) bindWatch(ctx context.Context) (_ context.Context, release func()) {
	h.mu.Lock()
	defer h.mu.Unlock()

	return h.bind(ctx, h.watches)
}

func (h *health) bind(ctx, limit context.Context) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(limit, func() { cancel(context.Cause(limit)) })
	h.waiting.Add(1)

	return ctx, func() {
		h.waiting.Add(-1)
		stop()
		cancel(nil)
	}
}

// read returns a linearizable read that also records the health of the member.
func read(key string, options ...clientv3.OpOption) call[*clientv3.GetResponse] {
	return func(ctx context.Context, m *member) (*clientv3.GetResponse, error) {
		sent := time.Now()
		response, err := m.client.Get(ctx, key, options...)
		if err == nil {
			m.health.noteRead(sent, response.Header.RaftTerm)
			m.revisions.Note(response.Header.Revision)
		}

		return response, err
	}
}

// probe reads a key that need not exist. etcd checks permissions after it has reached its quorum, so a
// refusal proves as much as an answer.
func probe(ctx context.Context, m *member) (struct{}, error) {
	sent := time.Now()
	_, err := read(m.options.Namespace+"/", clientv3.WithCountOnly())(ctx, m)
	if err != nil && isAnswer(err) {
		m.health.noteRead(sent, 0)
	}

	return struct{}{}, err
}

// monitor gives a member up whenever it is silent although another one answers. If none answers, calls
// continue to wait. An unused member is probed too, so that its connection and login are ready.
func (c *Coordinator) monitor(m *member) {
	var probedAt time.Time
	for wait.Sleep(c.ctx, probeInterval/4) == nil {
		interval := standbyInterval
		if m.health.waiting.Load() > 0 {
			interval = probeInterval
		}

		if m.health.isProvenWithin(interval) || time.Since(probedAt) < interval {
			continue
		}

		probedAt = time.Now()
		if _, fastest, _ := raceFrom(c.ctx, c, m, probe); fastest == m {
			continue
		}

		ctx, cancel := context.WithTimeout(c.ctx, gracePeriod)
		if _, err := callMember(ctx, m, probe); !isAnswer(err) {
			m.health.giveUp()
		}

		cancel()
	}
}
