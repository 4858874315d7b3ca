package replica

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/replica/sides"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// Phase says how far a table is.
type Phase string

// The phases of a table, in their order.
const (
	PhaseWaiting    Phase = "waiting"
	PhaseCopying    Phase = "copying"
	PhaseIndexing   Phase = "indexing"
	PhaseCatchingUp Phase = "catching up"
	PhaseFollowing  Phase = "following"
	// PhasePartial replaces PhaseFollowing while the log lacks some changes of a table.
	PhasePartial Phase = "partial"
	// PhaseRefused means that a new table has a problem.
	PhaseRefused Phase = "refused"
	// PhaseGone means that the source no longer has the table.
	PhaseGone Phase = "gone"
)

// Status is what the target says about a sync.
type Status struct {
	// Slot is empty if there is no sync.
	Slot string `json:"slot"`
	// Position is shared by the tables that are following.
	Position   db.Position   `json:"position"`
	IsFinished bool          `json:"finished"`
	Scope      state.Scope   `json:"scope"`
	Tables     []TableStatus `json:"tables"`
	// Rules describes the filters, masks and exclusions.
	Rules []string `json:"rules,omitempty"`
}

// TableStatus is a table in a Status.
type TableStatus struct {
	// Name is its name in the target.
	Name  db.Name `json:"name"`
	Phase Phase   `json:"phase"`
	// Copied counts the rows of a copy so far, and Estimate all of them.
	Copied   int64 `json:"copied,omitempty"`
	Estimate int64 `json:"estimate,omitempty"`
	// Reason says why it is refused, or why all tables wait for its copy.
	Reason string `json:"reason,omitempty"`
	// Unlogged says which of its changes can't be followed, in any phase.
	Unlogged *db.Problem `json:"unlogged,omitempty"`
	// Audit is nil if the table was not audited since its last copy or repair.
	Audit *state.AuditResult `json:"audit,omitempty"`
	// HasCascades means that the sync derives some changes from the rows that the target has.
	HasCascades bool `json:"-"`
}

// IsFollowed reports whether the table is published and gets changes, with no new copy under way.
func (t TableStatus) IsFollowed() bool { return t.Phase == PhaseFollowing || t.Phase == PhasePartial }

// ReadStatus reads the status through a session of the target.
func ReadStatus(ctx context.Context, session db.Session) (Status, error) {
	known, err := state.Load(ctx, session)
	if err != nil {
		return Status{}, err
	}

	status := Status{Slot: known.Slot, Position: known.Position, IsFinished: known.IsFinished, Scope: known.Scope}
	for _, rule := range known.Rules.Active() {
		status.Rules = append(status.Rules, rule.String())
	}

	for _, table := range known.Sorted(func(*state.Table) bool { return true }) {
		status.Tables = append(status.Tables, auditedStatus(known, table))
	}

	for _, table := range known.Refused {
		status.Tables = append(status.Tables, TableStatus{Name: table.Name, Phase: PhaseRefused, Reason: table.Problem})
	}

	return status, nil
}

// Status is ReadStatus with a session of its own.
func (s *Sync) Status(ctx context.Context) (Status, error) {
	session, err := s.Target.Connect(ctx, 0)
	if err != nil {
		return Status{}, err
	}
	defer session.Close()

	status, err := ReadStatus(ctx, session)
	for _, table := range status.Tables {
		if audit := table.Audit; audit != nil && audit.Difference != "" && audit.Fix == "" { // an older release stored no fix
			audit.Fix = remedy.SyncRowsDiffer(s.Advice, remedy.Differences{Wrong: remedy.Unknown})
		}
	}

	return status, err
}

// auditedStatus is the status of a table with its AuditResult.
func auditedStatus(known *state.State, table *state.Table) TableStatus {
	status := statusOf(table)
	if table.Live != nil && !table.IsGone {
		status.Audit = known.Audits[table.AuditItem()]
	}

	return status
}

func statusOf(t *state.Table) TableStatus {
	status := TableStatus{Name: t.Name, Phase: PhaseFollowing, Reason: t.Stale, Unlogged: t.Unlogged, HasCascades: len(t.Cascades) > 0}
	switch {
	case t.IsGone:
		status.Phase, status.Unlogged = PhaseGone, nil
	case t.NeedsCopy:
		status.Phase = PhaseWaiting
	case t.Copy != nil:
		for _, rows := range t.Copy.Done {
			status.Copied += rows
		}

		status.Phase, status.Estimate = PhaseCopying, max(t.Copy.Estimate, status.Copied)
		if len(t.Copy.Done) == len(t.Copy.Ranges) {
			status.Phase, status.Estimate = PhaseIndexing, status.Copied
		}

		if t.Copy.IsLoaded {
			status.Phase = PhaseCatchingUp
		}
	case t.Unlogged != nil:
		status.Phase = PhasePartial
	}

	return status
}

// Recopy asks the present or the next run to copy the tables that match some patterns again. Without
// patterns, it asks for all tables and a new start in the log, which closes a gap.
func (s *Sync) Recopy(ctx context.Context, patterns []string) error {
	return s.store().WithState(ctx, func(session db.Session, known *state.State) error {
		if err := s.checkRecopy(ctx, session, known, len(patterns) == 0); err != nil {
			return err
		}

		for _, pattern := range patterns {
			if !known.Has(func(t *state.Table) bool { return t.IsNamedBy([]string{pattern}) }) {
				return fault.Permanent(fmt.Errorf("no table that was copied matches %q", pattern), "mqbctl sync status lists the tables")
			}
		}

		asked := state.Request{ID: rand.Text(), Patterns: patterns, StartsOver: len(patterns) == 0}
		if open := known.Asked; open.ID != known.Request {
			asked.Patterns, asked.StartsOver = append(open.Patterns, patterns...), asked.StartsOver || open.StartsOver
		}

		return session.Commit(ctx, db.Update{Items: map[string][]byte{state.RequestItem: state.Encode(asked)}})
	})
}

func (s *Sync) checkRecopy(ctx context.Context, session db.Session, known *state.State, startsOver bool) error {
	if known.IsFinished {
		return s.store().FinishedError()
	}

	purpose := sides.NextIntent(known)
	if startsOver {
		purpose = sides.ToStartOver
	}

	// The tables are those that the run will find. Only the target knows its scope.
	scoped := &Sync{Source: s.Source, Target: s.Target, Settings: Settings{Scope: known.Scope}}
	tables, err := scoped.Placements(ctx)
	if err != nil {
		return err
	}

	tables = slices.DeleteFunc(tables, func(table db.Placement) bool {
		return known.Tables[table.Name] == nil || known.Tables[table.Name].IsGone
	})
	_, err = s.sides().Require(ctx, session, known, tables, purpose)
	return err
}

// CheckRepair returns an error unless the rows of some tables may be made equal to the source's.
func (s *Sync) CheckRepair(ctx context.Context, session db.Session, tables []db.Placement) error {
	known, err := state.Load(ctx, session)
	if err != nil {
		return err
	}

	found, err := s.sides().Require(ctx, session, known, tables, sides.ToRepair)
	if err != nil {
		return err
	}

	for _, warning := range slices.Concat(found.Source.Unread, found.Target.Unread) {
		s.Log.Warn(warning.What, "fix", warning.Fix)
	}

	return s.sides().ProveRelated(ctx, found)
}
