package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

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

	errOtherOwner = fault.Permanent(ErrTakenOver, "stop the other process, or pause its route")
)

// store opens the state that a target keeps for one sync.
type store struct {
	Target db.Target
	Name   string
	Advice remedy.Sync
	// applyExclusions makes the source leave out the columns that some stored rules exclude.
	applyExclusions func(stored rules.Set)
}

// termClaim says who takes a term, and on what conditions. The fields mean the same as in a Job.
type termClaim struct {
	Owner            Owner
	Yields           bool
	Gate, CommitGate func() error
	OnClaim          func()
	OnCommit         func(rows int64, position db.Position)
}

// tenure is the right to write to the target, until another owner takes the next one.
type tenure struct {
	store store
	// state is always the same value, which reload overwrites.
	state *state
	// session is nil before takeTerm.
	session db.Session

	claim termClaim
}

// newTerm returns the term that follows a state, and takes that state over. The caller takes the term, and closes it.
func (s store) newTerm(known *state, claim termClaim) *tenure {
	return &tenure{store: s, state: known, claim: claim}
}

// withState calls a function with the state of a sync that exists.
func (s store) withState(ctx context.Context, use func(db.Session, *state) error) error {
	session, err := s.Target.Connect(ctx, 0)
	if err != nil {
		return err
	}
	defer session.Close()

	known, err := loadState(ctx, session)
	if err != nil {
		return err
	}

	if known.Slot == "" {
		return s.errNoSync()
	}

	return use(session, known)
}

// withTerm calls a function with a term that has fenced all others.
func (s store) withTerm(ctx context.Context, use func(*tenure) error) error {
	return s.withTermOf(ctx, termClaim{Owner: Owner{ID: rand.Text()}}, use)
}

func (s store) withTermOf(ctx context.Context, claim termClaim, use func(*tenure) error) error {
	return s.withState(ctx, func(_ db.Session, known *state) error {
		if known.IsFinished {
			return s.errAlreadyFinished()
		}

		if claim.Yields && known.owner.ID != claim.Owner.ID {
			return errOtherOwner
		}

		term := s.newTerm(known, claim)
		defer term.closeSession()

		if err := term.takeUnfinished(ctx); err != nil {
			return err
		}

		return use(term)
	})
}

// connect opens another session of a term. A later owner ends the sessions that exist when it has claimed the
// sync, and the comparison finds those that came afterwards. That fences the steps that no rollback undoes.
func (s store) connect(ctx context.Context, term uint64) (db.Session, error) {
	session, err := s.Target.Connect(ctx, term)
	if err != nil {
		return nil, err
	}

	stored, _, err := session.State(ctx, ownerItem)
	if err == nil && stored != term {
		err = &checkpoint.FencedError{Key: s.Name, Epoch: term, Stored: stored}
	}

	if err != nil {
		_ = session.Close()
		return nil, err
	}

	return session, nil
}

func (s store) errNoSync() error {
	return fault.Permanent(fmt.Errorf("%w: %s", ErrNoSync, s.Name), "check both URLs, their order, and --name")
}

func (s store) errAlreadyFinished() error {
	return fault.Permanent(ErrFinished, remedy.SyncFinished(s.Advice))
}

// takeTerm begins the next term. From then on, the target refuses the commits of all earlier ones.
func (t *tenure) takeTerm(ctx context.Context) (err error) {
	// A frozen owner may hold the lock of the term, and so may a frozen process that tried to claim it.
	if err := t.store.Target.EndSessions(ctx, t.state.term+1); err != nil {
		return err
	}

	if t.session, err = t.store.Target.Connect(ctx, t.state.term+1); err != nil {
		return err
	}

	// The previous owner may commit until the claim is stored, so the claim itself writes no position.
	if err := t.session.Commit(ctx, db.Update{Term: t.state.term, IsClaim: true, Items: map[string][]byte{ownerItem: encode(t.claim.Owner)}}); err != nil {
		return err
	}

	t.state.term++
	if err := t.store.Target.EndSessions(ctx, t.state.term-1); err != nil {
		return err
	}

	if t.claim.OnClaim != nil {
		t.claim.OnClaim()
	}

	return t.reload(ctx)
}

// takeUnfinished is takeTerm for an owner that is going to write. The previous owner may have finished the sync just before the claim.
func (t *tenure) takeUnfinished(ctx context.Context) error {
	if err := t.takeTerm(ctx); err != nil || !t.state.IsFinished {
		return err
	}

	return t.store.errAlreadyFinished()
}

func (t *tenure) closeSession() {
	if t.session != nil {
		_ = t.session.Close()
	}
}

// reload forgets everything that wasn't committed.
func (t *tenure) reload(ctx context.Context) error {
	if err := t.session.Rollback(ctx); err != nil {
		return err
	}

	loaded, err := loadState(ctx, t.session)
	if err != nil {
		return err
	}

	if loaded.term != t.state.term {
		return &checkpoint.FencedError{Key: t.store.Name, Epoch: t.state.term, Stored: loaded.term}
	}

	*t.state = *loaded
	t.store.applyExclusions(t.state.rules)

	return nil
}

func (t *tenure) checkGate() error {
	if t.claim.Gate == nil {
		return nil
	}

	return t.claim.Gate()
}

func (t *tenure) checkCommitGate() error {
	if t.claim.CommitGate == nil {
		return t.checkGate()
	}

	return t.claim.CommitGate()
}

// commitIn commits a session of this term.
func (t *tenure) commitIn(ctx context.Context, session db.Session, term uint64, items map[string][]byte) error {
	if err := t.checkCommitGate(); err != nil {
		return err
	}

	// The process can be paused for any time after the gate. Only the comparison inside the commit fences it.
	hook.At("sync.before-commit")
	watch := cause.WatchOf(ctx)
	watch.Begin()
	defer watch.End()

	return cause.At(cause.Output, session.Commit(ctx, db.Update{Term: term, Items: items}))
}

// commit commits the writes of the term's own session, with the state.
func (t *tenure) commit(ctx context.Context, rows int64) error {
	t.state.unsaved[headItem] = encode(t.state.head)
	if err := t.commitIn(ctx, t.session, t.state.term, t.state.unsaved); err != nil {
		return err
	}

	clear(t.state.unsaved)
	if t.claim.OnCommit != nil {
		t.claim.OnCommit(rows, t.state.Position)
	}

	return nil
}

// markFinished stops each later run.
func (t *tenure) markFinished(ctx context.Context) error {
	t.state.IsFinished, t.state.unsaved[undoItem] = true, nil
	t.state.removeAudits()
	return t.commit(ctx, 0)
}
