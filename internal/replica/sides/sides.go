// Package sides recognizes the two databases of a sync, and finds the tables that it must not write.
package sides

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// intent is what a command is going to do with the two sides.
type intent uint8

const (
	// ToContinue begins a sync, or continues it with its own source.
	ToContinue intent = iota
	// ToStartOver copies all tables again, from any source.
	ToStartOver
	// ToRepair writes rows, with or without a sync.
	ToRepair
	// ToEnd removes a sync from both sides.
	ToEnd
)

// Checker decides whether a sync may use its source, and write tables of its target.
type Checker struct {
	Source    db.Source
	Name      string
	Selection db.Selection
	Advice    remedy.Sync
}

// Pair says who the source and the target are, and why some tables must not be written.
type Pair struct {
	intent intent
	known  *state.State
	// likeness compares the source with the one that the sync has followed. It is db.Foreign for a new sync.
	likeness       db.Likeness
	Source, Target *side
	Conflicts      map[db.Name]conflict
}

// Establish comes before the first write of each command. It changes nothing. A foreign source is an error,
// and all else is a conflict of some tables.
func (c Checker) Establish(ctx context.Context, session db.Session, known *state.State, tables []db.Placement, purpose intent) (_ *Pair, err error) {
	found := &Pair{intent: purpose, known: known, Source: &side{}, Target: &side{}, Conflicts: map[db.Name]conflict{}}
	if found.likeness, err = c.RecognizeSource(ctx, known, purpose); err != nil {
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

	if err := found.findConflicts(ctx, session, tables); err != nil || len(found.Conflicts) > 0 || !found.isNewPair() {
		return found, err
	}

	return found, found.findWipes(ctx, c.Source, session, tables)
}

func (c Checker) RecognizeSource(ctx context.Context, known *state.State, purpose intent) (db.Likeness, error) {
	if known.Identity == "" || known.IsFinished {
		return db.Foreign, nil
	}

	identity, _, err := c.Source.Identify(ctx)
	if err != nil {
		return db.Foreign, err
	}

	likeness, err := recognize(ctx, c.Source, identity, known.Head, known.Tables)
	if err != nil || likeness != db.Foreign || purpose == ToStartOver {
		return likeness, err
	}

	if identity == known.Identity {
		identity = "on another server"
	}

	hint := remedy.SyncSourceReplaced(c.Advice)
	if purpose == ToEnd {
		hint = remedy.SyncSourceGone(c.Advice)
	}

	return likeness, &fault.Error{Class: fault.ClassForeign, Err: fmt.Errorf("the target follows %s, and the source is %s", known.Identity, identity), Hint: hint}
}

// ProveRelated returns an error if the source only resembles the sync's own, and its log doesn't have the position.
func (c Checker) ProveRelated(ctx context.Context, found *Pair) (err error) {
	inspector, ok := c.Source.(db.Inspector)
	switch known := found.known; {
	case !ok || found.likeness != db.Related || found.intent == ToStartOver:
	case known.Position != "":
		_, err = inspector.InspectLog(ctx, known.Slot, known.Delivered())
	case found.intent == ToRepair:
		err = fault.Permanent(errors.New("the sync has no position yet"), "check both URLs, and run the sync first")
	}

	if err != nil {
		return fmt.Errorf("can't confirm that the target follows this source: %w", err)
	}

	return nil
}

func (s *Pair) read(ctx context.Context, source, target db.Locator, name string, tables []db.Placement) (err error) {
	if s.Source, err = readSide(ctx, source, lists.Map(tables, func(table db.Placement) db.Name { return table.From.Name })); err != nil {
		return err
	}

	if s.Target, err = readSide(ctx, target, lists.Map(tables, func(table db.Placement) db.Name { return table.Name })); err != nil {
		return err
	}

	if !s.isOneServer() {
		forgetInherited(s.Source, s.Target)
	}

	s.Target.neighbors = slices.DeleteFunc(s.Target.neighbors, func(sync *neighbor) bool { return sync.name == name && s.Target.isHome(sync) && !sync.IsFinished })
	if err := s.Source.recognizeAll(ctx, s.Target.neighbors); err != nil {
		return err
	}

	return s.Target.recognizeAll(ctx, s.Source.neighbors)
}

func (s *Pair) isOneServer() bool {
	return s.Source.Instance != "" && s.Source.Instance == s.Target.Instance
}

// isNewPair reports whether the target is going to get its first rows from this source.
func (s *Pair) isNewPair() bool {
	return s.intent != ToEnd && (s.likeness == db.Foreign || s.intent == ToStartOver && s.likeness != db.Same)
}

// WaitsAlone reports whether a table is new to a sync that has begun with this source, so that its conflict stops no other.
func (s *Pair) WaitsAlone(table db.Placement) bool {
	return s.known.Position != "" && !s.isNewPair() && !s.isEstablished(table)
}

// Require is Establish for a command that a conflict stops.
func (c Checker) Require(ctx context.Context, session db.Session, known *state.State, tables []db.Placement, purpose intent) (*Pair, error) {
	found, err := c.Establish(ctx, session, known, tables, purpose)
	if err != nil {
		return nil, err
	}

	if purpose == ToStartOver {
		tables = slices.DeleteFunc(slices.Clone(tables), found.WaitsAlone)
	}

	return found, check.StopFor(found.Problems(tables))
}

// OwnedTables returns the published tables that are still selected.
func (c Checker) OwnedTables(known *state.State) []db.Placement {
	tables := known.Sorted(func(table *state.Table) bool {
		return table.Live != nil && !table.IsGone && c.Selection.HasTable(table.Live.Name)
	})
	return lists.Map(tables, func(table *state.Table) db.Placement { return db.Placement{From: table.Live, Name: table.Name} })
}

// NextIntent returns what the next run is going to do.
func NextIntent(known *state.State) intent {
	if known.Asked.StartsOver && known.Asked.ID != known.Request {
		return ToStartOver
	}

	return ToContinue
}
