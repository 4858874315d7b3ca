//go:build servers

// Package dbsync tests whole syncs between real databases.
package dbsync

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/internal/replica/systems"
	"github.com/mqbridge/mqb/test/harness"
)

// The tests mostly wait for a sync to look at its source again.
func TestMain(m *testing.M) {
	harness.RunAtOnce(6)
	harness.Main(m)
}

// patience bounds each wait for a sync.
const patience = 2 * time.Minute

// pair is a sync that a test runs in its own process. Tests may change the Config between runs.
type pair struct {
	systems.Config
	t   *testing.T
	log syncLog
	// runs counts the calls of follow that have not ended.
	runs atomic.Int32
}

// syncLog collects the messages of all runs.
type syncLog struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *syncLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *syncLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// newPair removes what the sync has created in the source when the test ends.
func newPair(t *testing.T, sourceURL, targetURL string) *pair {
	p := &pair{t: t, Config: systems.Config{SourceURL: sourceURL, TargetURL: targetURL, Settings: replica.Settings{Connections: 2}}}
	p.Log = slog.New(slog.NewTextHandler(&p.log, nil))
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("log of the sync:\n" + p.log.String())
		}

		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		if err := p.with(func(s *replica.Sync) error { return s.End(ctx, false) }); err != nil && !errors.Is(err, state.ErrNoSync) {
			t.Log("end the sync:", err)
		}
	})
	return p
}

// with calls a function with new connections, as a new process would have.
func (p *pair) with(use func(*replica.Sync) error) error {
	opened, err := systems.Open(p.Config)
	if err != nil {
		return err
	}
	defer opened.Close()

	return use(opened)
}

func (p *pair) run(ctx context.Context, job replica.Job) error {
	job.Owner.ID = rand.Text()
	return p.with(func(s *replica.Sync) error { return s.Run(ctx, job) })
}

// tryDrain runs the sync until the target has caught up.
func (p *pair) tryDrain() error {
	ctx, cancel := context.WithTimeout(p.t.Context(), patience)
	defer cancel()
	return p.run(ctx, replica.Job{Drains: true})
}

func (p *pair) drain() {
	p.t.Helper()
	if err := p.tryDrain(); err != nil {
		p.t.Fatal("sync:", err)
	}
}

// follow runs the sync in the background until stop is called or the test ends. The run must not fail.
func (p *pair) follow() (stop func()) {
	ctx, cancel := context.WithCancel(p.t.Context())
	done := make(chan struct{})
	p.runs.Add(1)
	go func() {
		defer close(done)
		defer p.runs.Add(-1)

		if err := p.run(ctx, replica.Job{}); ctx.Err() == nil {
			p.t.Error("sync:", err)
		}
	}()

	stop = func() {
		cancel()
		<-done
	}
	p.t.Cleanup(stop)
	return stop
}

func (p *pair) status() (status replica.Status) {
	p.t.Helper()
	err := p.with(func(s *replica.Sync) error {
		session, err := s.Target.Connect(p.t.Context(), 0)
		if err != nil {
			return err
		}
		defer session.Close()

		status, err = replica.ReadStatus(p.t.Context(), session)
		return err
	})
	if err != nil {
		p.t.Fatal("status:", err)
	}

	return status
}
