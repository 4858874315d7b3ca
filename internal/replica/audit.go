package replica

import (
	"context"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// Audit is what a run offers to its Sync.Auditor, which uses it from one goroutine at a time.
type Audit struct {
	store      store
	term       uint64
	commitGate func() error

	observed wait.Signal
	mu       sync.Mutex
	// observedAt is when the last observation began that the follower has reconciled.
	observedAt time.Time
	// isAltering is set from a change of a table's definition until the next observation, when it is committed.
	isAltering bool
	cancelScan context.CancelCauseFunc
}

// start runs an auditor in a term, unless it is nil, until stop is called.
func (a *Audit) start(ctx context.Context, term *tenure, auditor func(context.Context, *Audit)) (stop func()) {
	if auditor == nil {
		return func() {}
	}

	a.store, a.term, a.commitGate = term.store, term.state.term, term.checkCommitGate
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(panics.Supervise(ctx, func() { auditor(ctx, a) }))

	return func() {
		cancel()
		running.Wait()
	}
}

// Connect opens a session of the run's term. So the next owner ends it, with its locks.
func (a *Audit) Connect(ctx context.Context) (db.Session, error) { return a.store.connect(ctx, a.term) }

// AwaitMigrations waits until the sync has dealt with all that the source has done by now. A position doesn't prove
// that, since the log may not show a migration.
func (a *Audit) AwaitMigrations(ctx context.Context) error {
	now := time.Now()
	return a.await(ctx, func() bool { return a.observedAt.After(now) })
}

// Scan runs a long read of the target. It returns db.ErrInterrupted if the sync has to alter a table meanwhile.
func (a *Audit) Scan(ctx context.Context, read func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	err := a.await(ctx, func() bool {
		if !a.isAltering {
			a.cancelScan = cancel
		}

		return !a.isAltering
	})
	if err == nil {
		err = read(ctx)
	}

	if ctx.Err() != nil {
		return context.Cause(ctx)
	}

	return err
}

// await calls isReady with the lock held.
func (a *Audit) await(ctx context.Context, isReady func() bool) error {
	for {
		changed := a.observed.Changed()
		a.mu.Lock()
		ok := isReady()
		a.mu.Unlock()
		if ok {
			return nil
		}

		if err := wait.For(ctx, changed); err != nil {
			return err
		}
	}
}

// interrupt is called before the sync alters a table. It ends the scan of any table, since a foreign key can make
// ALTER TABLE lock a second one.
func (a *Audit) interrupt() {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.isAltering = true; a.cancelScan != nil {
		a.cancelScan(db.ErrInterrupted)
	}
}

func (a *Audit) noteObserved(began time.Time) {
	a.mu.Lock()
	a.observedAt, a.isAltering = began, false
	a.mu.Unlock()

	a.observed.Notify()
}
