package replica

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// observation is what the source and the operator said before the log reached mark.
type observation struct {
	began   time.Time
	tables  []*db.Table
	request string
	mark    db.Position
	// endsDrain means that the run may end at the mark.
	endsDrain bool
}

// watchPace is the shortest time between two observations. With many tables it is longer, to leave the
// time to the changes.
const watchPace = time.Second

func watchPause(took time.Duration) time.Duration { return max(watchPace, min(20*took, time.Minute)) }

// watch looks for what the log doesn't tell: new tables, and tables that were altered but not written since.
func (r *run) watch(ctx context.Context, observations chan<- *observation) error {
	session, err := r.sync.Target.Connect(ctx, 0)
	if err != nil {
		return err
	}
	defer session.Close()

	for drains, drainsAfter := r.job.Drains, r.job.DrainsAfter; ; {
		seen := &observation{began: time.Now(), endsDrain: drains}
		asked, err := state.Load(ctx, session, state.RequestItem)
		if err != nil {
			return err
		}

		seen.request = asked.Asked.ID
		if !r.sync.isSurveyed() {
			if seen.tables, err = r.sync.Source.Tables(ctx); err != nil {
				return err
			}
		}

		took := time.Since(seen.began)
		if seen.mark, err = r.sync.Source.Now(ctx); err != nil {
			return err
		}

		if err := wait.Send(ctx, observations, seen); err != nil {
			return err
		}

		select {
		case <-time.After(watchPause(took)):
		case <-drainsAfter:
			drains, drainsAfter = true, nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// reconcile compares the tables with an observation that the stream has passed. Everything is committed.
func (f *follower) reconcile(ctx context.Context) error {
	seen := f.observed
	if f.observed = nil; f.sync.isSurveyed() {
		seen.tables = f.survey.tables
	}

	isComplete, needsPlan := true, seen.request != f.state.Request && seen.request != f.state.Asked.ID
	isPresent := make(map[*state.Table]bool, len(seen.tables))
	for _, version := range seen.tables {
		table, namesake := f.byID[version.ID], f.state.Tables[f.run.place(version)]
		switch {
		case table == nil && namesake != nil && namesake.IsFollowed():
			f.findings.staleTables[namesake.Live.ID] = replacedTable
			return errReplan
		case table == nil || table.IsGone:
			needsPlan = needsPlan || !f.state.IsRefused(f.run.place(version))
		case table.mayBeNewer(version, seen.began) && !f.sync.isSurveyed() || table.Copy != nil:
			isPresent[table.Table], isComplete = true, false
		default:
			isPresent[table.Table] = true
			if err := f.adoptObserved(ctx, table, version); err != nil {
				return err
			}
		}
	}

	for _, table := range f.byID {
		if !isPresent[table.Table] && table.Copy == nil && !table.NeedsCopy && !table.IsGone {
			f.run.markGone(table.Table)
			table.live, needsPlan = nil, true
		}
	}

	if len(f.state.Unsaved) > 0 {
		if err := f.commitReached(ctx); err != nil {
			return err
		}
	}

	f.audit.NoteObserved(seen.began)
	if !needsPlan {
		f.findings.noteProgress()
	}

	switch drained := f.run.drainResult(); {
	case f.copied != nil: // the plan follows the copy
	case needsPlan:
		return errReplan
	case seen.endsDrain && isComplete && drained != nil:
		f.isDrained = true
		return drained
	case len(f.state.Refused) > 0 && time.Since(f.run.plannedAt) > f.run.recheckPace:
		return errReplan
	}

	return nil
}

// mayBeNewer reports whether the stream may have brought a later version than one that was read from some time on.
func (t *followed) mayBeNewer(observed *db.Table, began time.Time) bool {
	return t.alteredAt.After(began) || t.adoptedAt.After(began) && t.Live != nil && !reflect.DeepEqual(t.Live.Partitions, observed.Partitions)
}

// adoptObserved is adopt for a version without rows. The stream's own version stays valid until it brings another,
// which it doesn't for a new label of an enum.
func (f *follower) adoptObserved(ctx context.Context, table *followed, version *db.Table) error {
	if table.live == nil || f.sync.isSurveyed() {
		return nil
	}

	streamed, alteredAt := table.live.From, table.alteredAt
	if err := f.adopt(ctx, table.live, version); err != nil {
		return err
	}

	table.live.From, table.alteredAt = streamed, alteredAt
	return nil
}

// noticeReturn ends the round if the source has a table again that was gone. Readers still see its old rows, so
// the other tables must not get ahead of it.
func (f *follower) noticeReturn(ctx context.Context, table *followed) error {
	placements, err := f.sync.Placements(ctx)
	if err == nil && slices.ContainsFunc(placements, func(placement db.Placement) bool { return placement.Name == table.Name }) {
		return errReplan
	}

	return err
}
