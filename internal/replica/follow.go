package replica

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/panics"
)

const (
	// commitPace is the shortest time between two commits of a few changes. It spreads the cost of a commit.
	commitPace = 10 * time.Millisecond
	// idlePace is the same for commits that only move the position, and for commits during a backlog.
	idlePace = 500 * time.Millisecond
	// surveyShare slows the commits down if the catalog is large, so that a survey takes at most this part of the time.
	surveyShare   = 5
	maxSurveyPace = 10 * time.Second
)

// errDrained ends a run with Job.Drains.
var errDrained = errors.New("the target has caught up")

// follower applies one stream.
type follower struct {
	sync *Sync
	run  *run
	// These are the run's. None is replaced during a round.
	state    *state
	term     *tenure
	session  db.Session
	alterer  *tableAlterer
	audit    *Audit
	findings *findings

	inbox *inbox
	// copied is closed when the copy in the background ends. It is nil without one.
	copied <-chan struct{}
	// byID has the tables that get changes, by their ID in the source.
	byID         map[string]*followed
	destinations []*destination
	// isJoining means that the staging tables get changes. waits means that no commit is possible before
	// they are published, since a stale table would then be older than the others.
	isJoining, waits bool
	// These say which last step of the round has begun.
	isPublishing, isDrained bool
	survey                  survey

	// reached is the position after the last whole transaction. isInside means that later changes were applied.
	reached    db.Position
	evidence   db.Evidence // of reached
	isInside   bool
	rows       int64 // since the last commit
	lastCommit time.Time

	writes     []write
	projected  [][]byte // the values of the rows that project has made
	collapser  collapser
	touched    []*destination
	ahead      aheadRows
	incomplete []*destination
	observed   *observation // waits until the stream has passed it

	// masked has the rows that the rules have made of the present changes, and plainKeys some of their keys in the source.
	masked     chunk
	plainKeys  map[maskedKey][]byte
	lastRename db.Position

	cascades *cascadeApplier
}

// followed is a table with its destinations. Each may be nil.
type followed struct {
	*tableState
	live, staging *destination
	// alteredAt is when the stream last brought a new version.
	alteredAt time.Time
	// adoptedAt also counts the versions with the same columns.
	adoptedAt time.Time
	hasWarned bool
}

// follow applies changes until the tables change, or until copied is closed. It returns nil only if the run drains.
func (r *run) follow(ctx context.Context, copied <-chan struct{}) error {
	f := &follower{
		sync: r.sync, run: r, state: r.state, term: r.term, session: r.term.session, alterer: r.alterer, audit: &r.audit, findings: r.findings,
		copied: copied, byID: map[string]*followed{}, plainKeys: map[maskedKey][]byte{}, isJoining: copied == nil && r.state.Until != "", reached: r.state.Position,
	}
	if f.isJoining {
		f.reached, f.waits = r.state.Rewind, r.state.has(isAwaited)
		f.ahead.until = r.state.Until
	}

	group, streaming := panics.WithContext(ctx)
	stream, err := r.sync.Source.Follow(streaming, r.state.Slot, f.reached)
	if err != nil {
		return err
	}
	defer stream.Close()

	f.inbox = newInbox(stream)

	// Other targets can't alter a table that the open transaction has written, so they hold nothing back.
	if r.sync.Target.Traits().AltersInTransaction {
		f.inbox.awaitsColumns, f.survey.mark = true, r.state.GoneAt
	}

	f.addTables()
	f.watchCascades()

	observations := make(chan *observation)
	group.Go(func() error { return f.inbox.read(streaming) })
	group.Go(func() error { return r.watch(streaming, observations) })
	group.Go(func() error { return f.explainRefusal(f.applyAll(streaming, observations)) })
	if err = group.Wait(); errors.Is(err, errDrained) {
		return nil
	}

	return err
}

func (f *follower) addTables() {
	if f.reached != f.state.Position {
		f.inbox.applied = db.View(f.state.Position)
	}

	for _, table := range f.state.tables {
		entry := &followed{tableState: table}
		if table.isFollowed() {
			entry.live = &destination{Placement: db.Placement{Name: table.Name}, table: entry}
			f.destinations = append(f.destinations, entry.live)
			f.byID[table.Live.ID], f.inbox.versions[table.Live.ID] = entry, table.Live
		}

		if table.IsGone && !f.sync.isSurveyed() && f.byID[table.Live.ID] == nil { // the log tells when its name returns
			f.byID[table.Live.ID], f.inbox.versions[table.Live.ID] = entry, table.Live
		}

		if f.isJoining && table.copy != nil {
			version := table.copy.Table
			entry.staging = &destination{Placement: db.Placement{Name: table.stagingName()}, table: entry, isStaging: true}
			f.destinations = append(f.destinations, entry.staging)
			f.byID[version.ID], f.inbox.versions[version.ID], f.inbox.copied[version.ID] = entry, version, table.copy.View
		}
	}
}

func (f *follower) applyAll(ctx context.Context, observations <-chan *observation) error {
	idle, pace := time.NewTicker(idlePace), time.NewTimer(0)
	defer idle.Stop()
	defer pace.Stop()

	if err := f.checkSurvey(ctx, f.beginSurvey); err != nil {
		return err
	}

	taken := &chunk{}
	for {
		// A commit waits for the disk, and the target does nothing else meanwhile.
		if time.Since(f.lastCommit) >= idlePace || !f.inbox.hasBacklog() {
			if err := f.commitIfDue(ctx); err != nil {
				return err
			}
		}

		next := observations
		if f.observed != nil {
			next = nil
		}

		select {
		case <-f.inbox.arrived:
			select {
			case <-pace.C:
			case <-f.inbox.full:
			case <-f.run.job.DrainsAfter: // applications are waiting
			case <-ctx.Done():
				return ctx.Err()
			}

			pace.Reset(min(max(commitPace, surveyShare*f.survey.took), maxSurveyPace))
			taken = f.inbox.take(taken)
			if err := f.applyChunk(ctx, taken); err != nil {
				f.noteRewrites(taken)
				return err
			}
		case f.observed = <-next:
		case <-idle.C:
		case <-f.copied:
			return errReplan
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (f *follower) applyChunk(ctx context.Context, taken *chunk) error {
	if err := f.followStreamedRenames(ctx); err != nil {
		return err
	}

	if len(taken.changes) > 0 {
		if err := f.checkSurvey(ctx, f.surveyCatalog); err != nil {
			return err
		}
	}

	f.survey.heldBytes += taken.size()
	done := 0
	applyUntil := func(end boundary) error {
		if err := f.applyChanges(ctx, taken.changes[done:end.changes]); err != nil {
			return err
		}

		done, f.isInside = end.changes, false
		if reached := db.Position(end.position); f.sync.Source.HasReached(reached, f.reached) {
			f.reached, f.evidence = reached, db.Evidence(end.evidence)
		}

		return nil
	}

	for _, cut := range taken.cuts {
		if err := applyUntil(cut); err != nil {
			return err
		}

		if err := f.commitIfDue(ctx); err != nil {
			return err
		}
	}

	if len(taken.last.position) > 0 {
		if err := applyUntil(taken.last); err != nil {
			return err
		}
	}

	if done == len(taken.changes) {
		return nil
	}

	// The rest is the beginning of a large transaction.
	if err := f.commitIfDue(ctx); err != nil {
		return err
	}

	f.isInside = true
	return f.applyChanges(ctx, taken.changes[done:])
}

// commitIfDue does what is only possible between two transactions of the source.
func (f *follower) commitIfDue(ctx context.Context) error {
	if f.isInside {
		return nil
	}

	isJoined := f.isJoining && f.sync.Source.HasReached(f.reached, f.state.Until) && f.sync.Source.HasReached(f.reached, f.state.Position)
	isObserved := f.observed != nil && !f.isJoining && f.sync.Source.HasReached(f.reached, f.observed.mark)
	if isJoined || isObserved {
		if err := f.checkSurvey(ctx, f.surveyCatalog); err != nil {
			return err
		}
	}

	if mayCommit, err := f.settle(ctx); err != nil || !mayCommit {
		return err
	}

	isSettled := f.survey.mark == ""
	if isJoined && isSettled {
		return f.publish(ctx)
	}

	if f.waits {
		return nil
	}

	stored := f.state.Position
	if f.isJoining {
		stored = f.state.Rewind
	}

	if len(f.touched) > 0 || len(f.state.unsaved) > 0 || f.reached != stored && (isObserved || time.Since(f.lastCommit) >= idlePace) {
		if err := f.commitReached(ctx); err != nil {
			return err
		}
	}

	if isObserved && isSettled {
		return f.reconcile(ctx)
	}

	return nil
}

func (f *follower) commitReached(ctx context.Context) error {
	if f.isJoining {
		f.state.Rewind = f.reached
	}

	// The sync's own work moves the log of a surveyed source, so only rows count there.
	if !f.sync.Source.HasReached(f.state.Position, f.reached) && (f.rows > 0 || !f.sync.isSurveyed()) {
		f.findings.noteProgress()
	}

	if f.sync.Source.HasReached(f.reached, f.state.Position) {
		f.state.Position, f.state.Evidence = f.reached, cmp.Or(f.evidence, f.state.Evidence)
	}

	if f.state.GoneAt != "" && f.sync.Source.HasReached(f.state.Position, f.state.GoneAt) {
		f.state.GoneAt = ""
	}

	if err := f.term.commit(ctx, f.rows); err != nil {
		return err
	}

	for _, to := range f.touched {
		to.isTouched = false
	}

	if f.rows > 0 && !f.isJoining {
		f.findings.lastRefusal = ""
	}

	f.rows, f.touched, f.lastCommit = 0, f.touched[:0], time.Now()
	if f.state.Rewind != "" {
		f.inbox.stream.Confirm(f.state.Rewind)
	} else {
		f.inbox.stream.Confirm(f.state.Position)
	}

	return nil
}
