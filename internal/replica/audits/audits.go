// Package audits lets an auditor read the target beside a run, and stores its results. Package verify compares the rows.
package audits

import (
	"context"
	"sync"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// Handle is what a run offers to its Sync.Auditor, which uses it from one goroutine at a time.
type Handle struct {
	store      state.Store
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

// Start runs an auditor in a term, unless it is nil, until stop is called.
func (a *Handle) Start(ctx context.Context, term *state.Term, auditor func(context.Context, *Handle)) (stop func()) {
	if auditor == nil {
		return func() {}
	}

	a.store, a.term, a.commitGate = term.Store, term.State.Term, term.CheckCommitGate
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(panics.Supervise(ctx, func() { auditor(ctx, a) }))

	return func() {
		cancel()
		running.Wait()
	}
}

// Connect opens a session of the run's term. So the next owner ends it, with its locks.
func (a *Handle) Connect(ctx context.Context) (db.Session, error) {
	return a.store.Connect(ctx, a.term)
}

// AwaitMigrations waits until the sync has dealt with all that the source has done by now. A position doesn't prove
// that, since the log may not show a migration.
func (a *Handle) AwaitMigrations(ctx context.Context) error {
	now := time.Now()
	return a.await(ctx, func() bool { return a.observedAt.After(now) })
}

// Scan runs a long read of the target. It returns db.ErrInterrupted if the sync has to alter a table meanwhile.
func (a *Handle) Scan(ctx context.Context, read func(context.Context) error) error {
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
func (a *Handle) await(ctx context.Context, isReady func() bool) error {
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

// Interrupt is called before the sync alters a table. It ends the scan of any table, since a foreign key can make
// ALTER TABLE lock a second one.
func (a *Handle) Interrupt() {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.isAltering = true; a.cancelScan != nil {
		a.cancelScan(db.ErrInterrupted)
	}
}

func (a *Handle) NoteObserved(began time.Time) {
	a.mu.Lock()
	a.observedAt, a.isAltering = began, false
	a.mu.Unlock()

	a.observed.Notify()
}

// Store changes the result of a table. It returns nil and stores nothing if the table no longer follows the source.
func (a *Handle) Store(ctx context.Context, name db.Name, change func(*state.AuditResult)) (*state.AuditResult, error) {
	session, err := a.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer session.Close()

	table := &state.Table{Name: name}
	known, err := state.Load(ctx, session, state.TablePrefix+table.Hash(), state.CopyPrefix+table.Hash(), table.AuditItem())
	if err != nil || known.Tables[name] == nil || !known.Tables[name].IsSettled() {
		return nil, err
	}

	result := known.Audits[table.AuditItem()]
	if result == nil {
		result = &state.AuditResult{Rows: -1}
	}

	change(result)
	if err := a.commitGate(); err != nil {
		return nil, err
	}

	return result, session.Commit(ctx, db.Update{Term: a.term, Items: map[string][]byte{table.AuditItem(): state.Encode(result)}})
}

// ForgetDifference removes the result of a table that was repaired, if it has a difference. An audit of it is then due.
func ForgetDifference(ctx context.Context, session db.Session, name db.Name) error {
	item := (&state.Table{Name: name}).AuditItem()
	known, err := state.Load(ctx, session, item)
	if err != nil || known.Audits[item] == nil || known.Audits[item].Difference == "" {
		return err
	}

	return session.Commit(ctx, db.Update{Items: map[string][]byte{item: nil}})
}
