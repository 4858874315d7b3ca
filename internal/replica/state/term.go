package state

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/replica/rules"
)

var (
	// ErrNoSync means that the target knows no sync with this name.
	ErrNoSync = errors.New("the target has no sync with this name")
	// ErrTakenOver means that another owner has claimed the sync since the last run of this one.
	ErrTakenOver = errors.New("another process has taken the sync over")
	// ErrFinished means that the target has become a database of its own.
	ErrFinished = errors.New("this sync was finished, and the target no longer follows the source")

	ErrOtherOwner = fault.Permanent(ErrTakenOver, "stop the other process, or pause its route")
)

const (
	// CommitPace is the shortest time between two commits of a few changes. It spreads the cost of a commit.
	CommitPace = 10 * time.Millisecond
	// IdlePace is the same for commits that only move the position, and for commits during a backlog.
	IdlePace = 500 * time.Millisecond
)

// Store opens the state that a target keeps for one sync.
type Store struct {
	Target db.Target
	Name   string
	Advice remedy.Sync
	// ApplyExclusions makes the source leave out the columns that some stored rules exclude.
	ApplyExclusions func(stored rules.Set)
}

// Claim says who takes a term, and on what conditions. The fields mean the same as in a replica.Job.
type Claim struct {
	Owner            Owner
	Yields           bool
	Gate, CommitGate func() error
	OnClaim          func()
	OnCommit         func(rows int64, position db.Position)
}

// Term is the right to write to the target, until another owner takes the next one.
type Term struct {
	Store Store
	// State is always the same value, which Reload overwrites.
	State *State
	// Session is nil before Take.
	Session db.Session

	claim Claim
}

// NewTerm returns the term that follows a state, and takes that state over. The caller takes the term, and closes it.
func (s Store) NewTerm(known *State, claim Claim) *Term {
	return &Term{Store: s, State: known, claim: claim}
}

// Read loads some items through a session of its own.
func (s Store) Read(ctx context.Context, names ...string) (*State, error) {
	session, err := s.Target.Connect(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer session.Close()

	return Load(ctx, session, names...)
}

// WithState calls a function with the state of a sync that exists.
func (s Store) WithState(ctx context.Context, use func(db.Session, *State) error) error {
	session, err := s.Target.Connect(ctx, 0)
	if err != nil {
		return err
	}
	defer session.Close()

	known, err := Load(ctx, session)
	if err != nil {
		return err
	}

	if known.Slot == "" {
		return s.NoSyncError()
	}

	return use(session, known)
}

// WithTerm calls a function with a term that has fenced all others.
func (s Store) WithTerm(ctx context.Context, use func(*Term) error) error {
	return s.WithClaim(ctx, Claim{Owner: Owner{ID: rand.Text()}}, use)
}

// WithClaim is WithTerm for a given owner.
func (s Store) WithClaim(ctx context.Context, claim Claim, use func(*Term) error) error {
	return s.WithState(ctx, func(_ db.Session, known *State) error {
		if known.IsFinished {
			return s.FinishedError()
		}

		if claim.Yields && known.Owner.ID != claim.Owner.ID {
			return ErrOtherOwner
		}

		term := s.NewTerm(known, claim)
		defer term.Close()

		if err := term.TakeUnfinished(ctx); err != nil {
			return err
		}

		return use(term)
	})
}

// Connect opens another session of a term. A later owner ends the sessions that exist when it has claimed the
// sync, and the comparison finds those that came afterwards. That fences the steps that no rollback undoes.
func (s Store) Connect(ctx context.Context, term uint64) (db.Session, error) {
	session, err := s.Target.Connect(ctx, term)
	if err != nil {
		return nil, err
	}

	stored, _, err := session.State(ctx, OwnerItem)
	if err == nil && stored != term {
		err = &checkpoint.FencedError{Key: s.Name, Epoch: term, Stored: stored}
	}

	if err != nil {
		_ = session.Close()
		return nil, err
	}

	return session, nil
}

func (s Store) NoSyncError() error {
	return fault.Permanent(fmt.Errorf("%w: %s", ErrNoSync, s.Name), "check both URLs, their order, and --name")
}

func (s Store) FinishedError() error {
	return fault.Permanent(ErrFinished, remedy.SyncFinished(s.Advice))
}

// Take begins the next term. From then on, the target refuses the commits of all earlier ones.
func (t *Term) Take(ctx context.Context) (err error) {
	// A frozen owner may hold the lock of the term, and so may a frozen process that tried to claim it.
	if err := t.Store.Target.EndSessions(ctx, t.State.Term+1); err != nil {
		return err
	}

	if t.Session, err = t.Store.Target.Connect(ctx, t.State.Term+1); err != nil {
		return err
	}

	// The previous owner may commit until the claim is stored, so the claim itself writes no position.
	if err := t.Session.Commit(ctx, db.Update{Term: t.State.Term, IsClaim: true, Items: map[string][]byte{OwnerItem: Encode(t.claim.Owner)}}); err != nil {
		return err
	}

	t.State.Term++
	if err := t.Store.Target.EndSessions(ctx, t.State.Term-1); err != nil {
		return err
	}

	if t.claim.OnClaim != nil {
		t.claim.OnClaim()
	}

	return t.Reload(ctx)
}

// TakeUnfinished is Take for an owner that is going to write. The previous owner may have finished the sync just before the claim.
func (t *Term) TakeUnfinished(ctx context.Context) error {
	if err := t.Take(ctx); err != nil || !t.State.IsFinished {
		return err
	}

	return t.Store.FinishedError()
}

func (t *Term) Close() {
	if t.Session != nil {
		_ = t.Session.Close()
	}
}

// Reload forgets everything that wasn't committed.
func (t *Term) Reload(ctx context.Context) error {
	if err := t.Session.Rollback(ctx); err != nil {
		return err
	}

	loaded, err := Load(ctx, t.Session)
	if err != nil {
		return err
	}

	if loaded.Term != t.State.Term {
		return &checkpoint.FencedError{Key: t.Store.Name, Epoch: t.State.Term, Stored: loaded.Term}
	}

	*t.State = *loaded
	t.Store.ApplyExclusions(t.State.Rules)

	return nil
}

// CheckGate returns an error if this process may no longer write.
func (t *Term) CheckGate() error {
	if t.claim.Gate == nil {
		return nil
	}

	return t.claim.Gate()
}

func (t *Term) CheckCommitGate() error {
	if t.claim.CommitGate == nil {
		return t.CheckGate()
	}

	return t.claim.CommitGate()
}

// CommitIn commits a session of this term.
func (t *Term) CommitIn(ctx context.Context, session db.Session, term uint64, items map[string][]byte) error {
	if err := t.CheckCommitGate(); err != nil {
		return err
	}

	// The process can be paused for any time after the gate. Only the comparison inside the commit fences it.
	hook.At("sync.before-commit")
	watch := cause.WatchOf(ctx)
	watch.Begin()
	defer watch.End()

	return cause.At(cause.Output, session.Commit(ctx, db.Update{Term: term, Items: items}))
}

// Commit commits the writes of the term's own session, with the state.
func (t *Term) Commit(ctx context.Context, rows int64) error {
	t.State.Unsaved[HeadItem] = Encode(t.State.Head)
	if err := t.CommitIn(ctx, t.Session, t.State.Term, t.State.Unsaved); err != nil {
		return err
	}

	clear(t.State.Unsaved)
	if t.claim.OnCommit != nil {
		t.claim.OnCommit(rows, t.State.Position)
	}

	return nil
}

// MarkFinished stops each later run.
func (t *Term) MarkFinished(ctx context.Context) error {
	t.State.IsFinished, t.State.Unsaved[UndoItem] = true, nil
	t.State.removeAudits()
	return t.Commit(ctx, 0)
}
