package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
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
	// Position is that of the tables that are following.
	Position   db.Position   `json:"position"`
	IsFinished bool          `json:"finished"`
	Scope      Scope         `json:"scope"`
	Tables     []TableStatus `json:"tables"`
	// Rules describes the filters, masks and exclusions.
	Rules []string `json:"rules,omitempty"`
}

// TableStatus is a table in a Status.
type TableStatus struct {
	// Name is that in the target.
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
	Audit *AuditResult `json:"audit,omitempty"`
	// HasCascades means that the sync derives some changes from the rows that the target has.
	HasCascades bool `json:"-"`
}

// IsFollowed reports whether the table is published and gets changes, with no new copy under way.
func (t TableStatus) IsFollowed() bool { return t.Phase == PhaseFollowing || t.Phase == PhasePartial }

// ReadStatus reads the status through a session of the target.
func ReadStatus(ctx context.Context, session db.Session) (Status, error) {
	known, err := loadState(ctx, session)
	if err != nil {
		return Status{}, err
	}

	status := Status{Slot: known.Slot, Position: known.Position, IsFinished: known.IsFinished, Scope: known.scope}
	for _, rule := range known.rules.Active() {
		status.Rules = append(status.Rules, rule.String())
	}

	for _, table := range known.sorted(func(*tableState) bool { return true }) {
		status.Tables = append(status.Tables, auditedStatus(known, table))
	}

	for _, table := range known.refused {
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

// ReadPosition returns only Status.Position, which is much cheaper.
func ReadPosition(ctx context.Context, session db.Session) (db.Position, error) {
	known, err := loadState(ctx, session, headItem)
	if err != nil {
		return "", err
	}

	return known.Position, nil
}

// auditedStatus is the status of a table with its AuditResult.
func auditedStatus(known *state, table *tableState) TableStatus {
	status := statusOf(table)
	if table.Live != nil && !table.IsGone {
		status.Audit = known.audits[table.auditItem()]
	}

	return status
}

func statusOf(t *tableState) TableStatus {
	status := TableStatus{Name: t.Name, Phase: PhaseFollowing, Reason: t.Stale, Unlogged: t.Unlogged, HasCascades: len(t.Cascades) > 0}
	switch {
	case t.IsGone:
		status.Phase, status.Unlogged = PhaseGone, nil
	case t.NeedsCopy:
		status.Phase = PhaseWaiting
	case t.copy != nil:
		for _, rows := range t.copy.done {
			status.Copied += rows
		}

		status.Phase, status.Estimate = PhaseCopying, max(t.copy.Estimate, status.Copied)
		if len(t.copy.done) == len(t.copy.Ranges) {
			status.Phase, status.Estimate = PhaseIndexing, status.Copied
		}

		if t.copy.IsLoaded {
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
	return s.store().withState(ctx, func(session db.Session, known *state) error {
		if err := s.checkRecopy(ctx, session, known, len(patterns) == 0); err != nil {
			return err
		}

		for _, pattern := range patterns {
			if !known.has(func(t *tableState) bool { return t.isNamedBy([]string{pattern}) }) {
				return fault.Permanent(fmt.Errorf("no table that was copied matches %q", pattern), "mqbctl sync status lists the tables")
			}
		}

		asked := request{ID: rand.Text(), Patterns: patterns, StartsOver: len(patterns) == 0}
		if open := known.request; open.ID != known.Request {
			asked.Patterns, asked.StartsOver = append(open.Patterns, patterns...), asked.StartsOver || open.StartsOver
		}

		return session.Commit(ctx, db.Update{Items: map[string][]byte{requestItem: encode(asked)}})
	})
}

func (s *Sync) checkRecopy(ctx context.Context, session db.Session, known *state, startsOver bool) error {
	if known.IsFinished {
		return s.store().errAlreadyFinished()
	}

	purpose := nextIntent(known)
	if startsOver {
		purpose = toStartOver
	}

	// The tables are those that the run will find. Only the target knows its scope.
	scoped := &Sync{Source: s.Source, Target: s.Target, Settings: Settings{Scope: known.scope}}
	tables, err := scoped.Placements(ctx)
	if err != nil {
		return err
	}

	tables = slices.DeleteFunc(tables, func(table db.Placement) bool {
		return known.tables[table.Name] == nil || known.tables[table.Name].IsGone
	})
	_, err = s.sides().requireSides(ctx, session, known, tables, purpose)
	return err
}

// CheckRepair returns an error unless the rows of some tables may be made equal to the source's.
func (s *Sync) CheckRepair(ctx context.Context, session db.Session, tables []db.Placement) error {
	known, err := loadState(ctx, session)
	if err != nil {
		return err
	}

	found, err := s.sides().requireSides(ctx, session, known, tables, toRepair)
	if err != nil {
		return err
	}

	for _, warning := range slices.Concat(found.source.unread, found.target.unread) {
		s.Log.Warn(warning.What, "fix", warning.Fix)
	}

	return s.sides().proveRelated(ctx, found)
}

// End ends a sync for good, and lets the source delete its log. The target keeps its tables. With isFinished,
// it also keeps a mark that stops each later run. Otherwise a later run begins a new sync.
func (s *Sync) End(ctx context.Context, isFinished bool) error { return s.end(ctx, isFinished, true) }

// Forget is End for a source that is gone. It doesn't connect to it.
func (s *Sync) Forget(ctx context.Context) error { return s.end(ctx, false, false) }

func (s *Sync) end(ctx context.Context, isFinished, hasSource bool) error {
	return s.store().withState(ctx, func(session db.Session, known *state) error {
		return s.endKnown(ctx, session, known, isFinished, hasSource)
	})
}

// endFinished leaves alone a new sync that has got the same name while this process was frozen.
func (s *Sync) endFinished(ctx context.Context) error {
	return s.store().withState(ctx, func(session db.Session, known *state) error {
		if !known.IsFinished {
			return nil
		}

		if err := s.endKnown(ctx, session, known, true, true); err != nil {
			return err
		}

		return s.bequeathState(ctx, session)
	})
}

func (s *Sync) endKnown(ctx context.Context, session db.Session, known *state, isFinished, hasSource bool) error {
	term := s.store().newTerm(known, termClaim{Owner: Owner{ID: rand.Text()}})
	defer term.closeSession()

	if hasSource {
		if _, err := s.sides().requireSides(ctx, session, known, s.sides().ownedTables(known), toEnd); err != nil {
			return err
		}

		s.warnOfMissingSlot(ctx, known)
	}

	if err := term.takeTerm(ctx); err != nil {
		return err
	}

	if err := s.fences().settleSwitch(ctx, term, hasSource); err != nil {
		return err
	}

	s.keepRenamePosition(term.state)

	// The mark comes first, so that a route that is still there doesn't create the slot again.
	if err := term.markFinished(ctx); err != nil {
		return err
	}

	if hasSource {
		if err := errors.Join(s.releaseFormerSlots(ctx, term), s.Source.Release(ctx, term.state.Slot)); err != nil {
			return err
		}
	}

	for _, table := range term.state.sorted(func(*tableState) bool { return true }) {
		if table.copy != nil || table.HasLeftover {
			if err := term.session.Drop(ctx, table.stagingName()); err != nil {
				return err
			}
		}

		term.state.removeCopy(table)
		term.state.removeTable(table)
		if err := term.commit(ctx, 0); err != nil {
			return err
		}
	}

	if isFinished {
		return s.fences().removeTargetFence(ctx, term)
	}

	s.fences().warnOfFences(ctx, term.state, hasSource)
	return term.commitIn(ctx, term.session, term.state.term, map[string][]byte{
		headItem: nil, scopeItem: nil, choicesItem: nil, refusedItem: nil, requestItem: nil, witnessItem: nil, switchItem: nil, fenceItem: nil,
	})
}
