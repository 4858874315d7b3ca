package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// intent is what a command is going to do with the two sides.
type intent uint8

const (
	// toContinue begins a sync, or continues it with its own source.
	toContinue intent = iota
	// toStartOver copies all tables again, from any source.
	toStartOver
	// toRepair writes rows, with or without a sync.
	toRepair
	// toEnd removes a sync from both sides.
	toEnd
)

// sidesChecker decides whether a sync may use its source, and write tables of its target.
type sidesChecker struct {
	Source    db.Source
	Name      string
	Selection db.Selection
	Advice    remedy.Sync
}

// sides says who the source and the target are, and why some tables must not be written.
type sides struct {
	intent intent
	known  *state
	// likeness compares the source with the one that the sync has followed. It is db.Foreign for a new sync.
	likeness       db.Likeness
	source, target *side
	conflicts      map[db.Name]conflict
}

// establishSides comes before the first write of each command. It changes nothing. A foreign source is an error,
// and all else is a conflict of some tables.
func (c sidesChecker) establishSides(ctx context.Context, session db.Session, known *state, tables []db.Placement, purpose intent) (_ *sides, err error) {
	found := &sides{intent: purpose, known: known, source: &side{}, target: &side{}, conflicts: map[db.Name]conflict{}}
	if found.likeness, err = c.recognizeSource(ctx, known, purpose); err != nil {
		return nil, err
	}

	source, isSourceKnown := c.Source.(db.Locator)
	target, isTargetKnown := session.(db.Locator)
	if !isSourceKnown || !isTargetKnown {
		return found, nil
	}

	if err := found.read(ctx, source, target, c.Name, tables); err != nil {
		return nil, err
	}

	if err := found.findConflicts(ctx, session, tables); err != nil || len(found.conflicts) > 0 || !found.isNewPair() {
		return found, err
	}

	return found, found.findWipes(ctx, c.Source, session, tables)
}

func (c sidesChecker) recognizeSource(ctx context.Context, known *state, purpose intent) (db.Likeness, error) {
	if known.Identity == "" || known.IsFinished {
		return db.Foreign, nil
	}

	identity, _, err := c.Source.Identify(ctx)
	if err != nil {
		return db.Foreign, err
	}

	likeness, err := recognize(ctx, c.Source, identity, known.head, known.tables)
	if err != nil || likeness != db.Foreign || purpose == toStartOver {
		return likeness, err
	}

	if identity == known.Identity {
		identity = "on another server"
	}

	hint := remedy.SyncSourceReplaced(c.Advice)
	if purpose == toEnd {
		hint = remedy.SyncSourceGone(c.Advice)
	}

	return likeness, &fault.Error{Class: fault.ClassForeign, Err: fmt.Errorf("the target follows %s, and the source is %s", known.Identity, identity), Hint: hint}
}

// proveRelated returns an error if the source only resembles the sync's own, and its log doesn't have the position.
func (c sidesChecker) proveRelated(ctx context.Context, found *sides) (err error) {
	inspector, ok := c.Source.(db.Inspector)
	switch known := found.known; {
	case !ok || found.likeness != db.Related || found.intent == toStartOver:
	case known.Position != "":
		_, err = inspector.InspectLog(ctx, known.Slot, known.delivered())
	case found.intent == toRepair:
		err = fault.Permanent(errors.New("the sync has no position yet"), "check both URLs, and run the sync first")
	}

	if err != nil {
		return fmt.Errorf("can't confirm that the target follows this source: %w", err)
	}

	return nil
}

func (s *sides) read(ctx context.Context, source, target db.Locator, name string, tables []db.Placement) (err error) {
	if s.source, err = readSide(ctx, source, lists.Map(tables, func(table db.Placement) db.Name { return table.From.Name })); err != nil {
		return err
	}

	if s.target, err = readSide(ctx, target, lists.Map(tables, func(table db.Placement) db.Name { return table.Name })); err != nil {
		return err
	}

	if !s.isOneServer() {
		forgetInherited(s.source, s.target)
	}

	s.target.neighbors = slices.DeleteFunc(s.target.neighbors, func(sync *neighbor) bool { return sync.name == name && s.target.isHome(sync) && !sync.IsFinished })
	if err := s.source.recognizeAll(ctx, s.target.neighbors); err != nil {
		return err
	}

	return s.target.recognizeAll(ctx, s.source.neighbors)
}

func (s *sides) isOneServer() bool {
	return s.source.Instance != "" && s.source.Instance == s.target.Instance
}

// isNewPair reports whether the target is going to get its first rows from this source.
func (s *sides) isNewPair() bool {
	return s.intent != toEnd && (s.likeness == db.Foreign || s.intent == toStartOver && s.likeness != db.Same)
}

// waitsAlone reports whether a table is new to a sync that has begun with this source, so that its conflict stops no other.
func (s *sides) waitsAlone(table db.Placement) bool {
	return s.known.Position != "" && !s.isNewPair() && !s.isEstablished(table)
}

// requireSides is establishSides for a command that a conflict stops.
func (c sidesChecker) requireSides(ctx context.Context, session db.Session, known *state, tables []db.Placement, purpose intent) (*sides, error) {
	found, err := c.establishSides(ctx, session, known, tables, purpose)
	if err != nil {
		return nil, err
	}

	if purpose == toStartOver {
		tables = slices.DeleteFunc(slices.Clone(tables), found.waitsAlone)
	}

	return found, stopFor(found.problems(tables))
}

// stopFor returns nil if there are no problems.
func stopFor(problems []db.Problem) error {
	if len(problems) > 0 {
		return fault.Permanent(&ProblemsError{problems}, "")
	}

	return nil
}

// ownedTables returns the published tables that are still selected.
func (c sidesChecker) ownedTables(known *state) []db.Placement {
	tables := known.sorted(func(table *tableState) bool {
		return table.Live != nil && !table.IsGone && c.Selection.HasTable(table.Live.Name)
	})
	return lists.Map(tables, func(table *tableState) db.Placement { return db.Placement{From: table.Live, Name: table.Name} })
}

// nextIntent returns what the next run is going to do.
func nextIntent(known *state) intent {
	if known.request.StartsOver && known.request.ID != known.Request {
		return toStartOver
	}

	return toContinue
}
