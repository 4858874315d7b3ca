package replica

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/replica/alter"
	"github.com/mqbridge/mqb/internal/replica/audits"
	"github.com/mqbridge/mqb/internal/replica/cascade"
	"github.com/mqbridge/mqb/internal/replica/inbox"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// surveyShare slows the commits down if the catalog is large, so that a survey takes at most this part of the time.
const surveyShare, maxSurveyPace = 5, 10 * time.Second

// errDrained ends a run with Job.Drains.
var errDrained = errors.New("the target has caught up")

// follower applies one stream.
type follower struct {
	sync *Sync
	run  *run
	// These are the run's. None is replaced during a round.
	state    *state.State
	term     *state.Term
	session  db.Session
	alterer  *alter.Alterer
	audit    *audits.Handle
	findings *findings

	inbox *inbox.Inbox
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
	masked     inbox.Chunk
	plainKeys  map[maskedKey][]byte
	lastRename db.Position

	cascades *cascade.Applier
}

// followed is a table with its destinations. Each may be nil.
type followed struct {
	*state.Table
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
		sync: r.sync, run: r, state: r.state, term: r.term, session: r.term.Session, alterer: r.alterer, audit: &r.audit, findings: r.findings,
		copied: copied, byID: map[string]*followed{}, plainKeys: map[maskedKey][]byte{}, isJoining: copied == nil && r.state.Until != "", reached: r.state.Position,
	}
	if f.isJoining {
		f.reached, f.waits = r.state.Rewind, r.state.Has(state.IsAwaited)
		f.ahead.until = r.state.Until
	}

	group, streaming := panics.WithContext(ctx)
	stream, err := r.sync.Source.Follow(streaming, r.state.Slot, f.reached)
	if err != nil {
		return err
	}
	defer stream.Close()

	f.inbox = inbox.New(stream)

	// Other targets can't alter a table that the open transaction has written, so they hold nothing back.
	if r.sync.Target.Traits().AltersInTransaction {
		f.inbox.AwaitsColumns, f.survey.mark = true, r.state.GoneAt
	}

	f.addTables()
	f.watchCascades()

	observations := make(chan *observation)
	group.Go(func() error { return f.inbox.Read(streaming) })
	group.Go(func() error { return r.watch(streaming, observations) })
	group.Go(func() error { return f.explainRefusal(f.applyAll(streaming, observations)) })
	if err = group.Wait(); errors.Is(err, errDrained) {
		return nil
	}

	return err
}

func (f *follower) addTables() {
	if f.reached != f.state.Position {
		f.inbox.Applied = db.View(f.state.Position)
	}

	for _, table := range f.state.Tables {
		entry := &followed{Table: table}
		if table.IsFollowed() {
			entry.live = &destination{Placement: db.Placement{Name: table.Name}, table: entry}
			f.destinations = append(f.destinations, entry.live)
			f.byID[table.Live.ID], f.inbox.Versions[table.Live.ID] = entry, table.Live
		}

		if table.IsGone && !f.sync.isSurveyed() && f.byID[table.Live.ID] == nil { // the log tells when its name returns
			f.byID[table.Live.ID], f.inbox.Versions[table.Live.ID] = entry, table.Live
		}

		if f.isJoining && table.Copy != nil {
			version := table.Copy.Table
			entry.staging = &destination{Placement: db.Placement{Name: table.StagingName()}, table: entry, isStaging: true}
			f.destinations = append(f.destinations, entry.staging)
			f.byID[version.ID], f.inbox.Versions[version.ID], f.inbox.Copied[version.ID] = entry, version, table.Copy.View
		}
	}
}

func (f *follower) applyAll(ctx context.Context, observations <-chan *observation) error {
	idle, pace := time.NewTicker(state.IdlePace), time.NewTimer(0)
	defer idle.Stop()
	defer pace.Stop()

	if err := f.checkSurvey(ctx, f.beginSurvey); err != nil {
		return err
	}

	taken := &inbox.Chunk{}
	for {
		// A commit waits for the disk, and the target does nothing else meanwhile.
		if time.Since(f.lastCommit) >= state.IdlePace || !f.inbox.HasBacklog() {
			if err := f.commitIfDue(ctx); err != nil {
				return err
			}
		}

		next := observations
		if f.observed != nil {
			next = nil
		}

		select {
		case <-f.inbox.Arrived:
			select {
			case <-pace.C:
			case <-f.inbox.Full:
			case <-f.run.job.DrainsAfter: // applications are waiting
			case <-ctx.Done():
				return ctx.Err()
			}

			pace.Reset(min(max(state.CommitPace, surveyShare*f.survey.took), maxSurveyPace))
			taken = f.inbox.Take(taken)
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

func (f *follower) applyChunk(ctx context.Context, taken *inbox.Chunk) error {
	if err := f.followStreamedRenames(ctx); err != nil {
		return err
	}

	if len(taken.Changes) > 0 {
		if err := f.checkSurvey(ctx, f.surveyCatalog); err != nil {
			return err
		}
	}

	f.survey.heldBytes += taken.Size()
	done := 0
	applyUntil := func(end inbox.Boundary) error {
		if err := f.applyChanges(ctx, taken.Changes[done:end.Changes]); err != nil {
			return err
		}

		done, f.isInside = end.Changes, false
		if reached := db.Position(end.Position); f.sync.Source.HasReached(reached, f.reached) {
			f.reached, f.evidence = reached, db.Evidence(end.Evidence)
		}

		return nil
	}

	for _, cut := range taken.Cuts {
		if err := applyUntil(cut); err != nil {
			return err
		}

		if err := f.commitIfDue(ctx); err != nil {
			return err
		}
	}

	if len(taken.Last.Position) > 0 {
		if err := applyUntil(taken.Last); err != nil {
			return err
		}
	}

	if done == len(taken.Changes) {
		return nil
	}

	// The rest is the beginning of a large transaction.
	if err := f.commitIfDue(ctx); err != nil {
		return err
	}

	f.isInside = true
	return f.applyChanges(ctx, taken.Changes[done:])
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

	if len(f.touched) > 0 || len(f.state.Unsaved) > 0 || f.reached != stored && (isObserved || time.Since(f.lastCommit) >= state.IdlePace) {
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

	if err := f.term.Commit(ctx, f.rows); err != nil {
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
		f.inbox.Stream.Confirm(f.state.Rewind)
	} else {
		f.inbox.Stream.Confirm(f.state.Position)
	}

	return nil
}
