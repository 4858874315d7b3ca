package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/internal/replica/sides"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// Opposite is the sync from the target to the source.
type Opposite struct {
	Name, SlotPrefix string
	Source           db.Source
	Target           db.Target
	Sides            sides.Checker
	Schema           *finish.Schema
	Close            func() error
}

func (f *Fences) withOpposite(name string, use func(*Opposite) error) error {
	opposite, err := f.OpenOpposite(name)
	if err != nil {
		return err
	}
	defer opposite.Close()

	return use(opposite)
}

// slotOf returns the slot that an attempt creates for the way back.
func (o *Opposite) slotOf(attempt state.Switch) string { return o.SlotPrefix + attempt.ID }

// checkReverse finds nothing without Reverses.
func (a *attempt) checkReverse(ctx context.Context, target db.Session, tables []db.Placement) ([]db.Problem, error) {
	if !a.with.Reverses {
		return nil, nil
	}

	if len(a.switcher.Scope.Schemas) > 0 || a.switcher.Excluder.Load().HasExclusions() {
		return nil, fault.Permanent(errors.New("a sync that renames schemas or leaves columns out can't be reversed"), "switch without --reverse")
	}

	return a.switcher.checkOpposite(ctx, a.opposite, target, tables)
}

// reverseTables returns the tables that the sync writes, as the way back reads them now.
func (a *attempt) reverseTables(ctx context.Context, known *state.State) ([]db.Placement, error) {
	tables, err := a.opposite.Schema.Placements(ctx)
	return slices.DeleteFunc(tables, func(table db.Placement) bool {
		return known.Tables[table.Name] == nil || !known.Tables[table.Name].IsFollowed()
	}), err
}

// captureReverse makes the target log the changes of its tables, if the source can take them all.
func (a *attempt) captureReverse(ctx context.Context, known *state.State) error {
	tables, err := a.reverseTables(ctx, known)
	if err != nil {
		return err
	}

	var misfits db.Problems
	for _, table := range tables {
		original := known.Tables[table.Name].Live
		if problem := check.Key(table, original); problem != nil {
			misfits.Add(true, problem.What, "-- Give both sides the same key.")
		}

		for _, column := range table.From.Columns {
			misfits.Add(original.Find(column.Name) < 0, table.Name.String()+" has no column "+column.Name, "-- Give both sides the same columns.")
		}
	}

	slot, versions := a.opposite.slotOf(a.item), lists.Map(tables, func(table db.Placement) *db.Table { return table.From })
	problems, err := a.opposite.Source.Check(ctx, slot, versions)
	if err := cmp.Or(err, check.StopFor(reverseProblems(append(problems, findPartial(tables)...), misfits))); err != nil {
		return err
	}

	return a.opposite.Source.Capture(ctx, slot, versions)
}

// prepareReverse creates the slot, which waits for open transactions. It also tries the rest, so that a problem shows before the pause.
func (a *attempt) prepareReverse(ctx context.Context) error {
	if !a.with.Reverses {
		return nil
	}

	// A newer server needs a newer program for its schema.
	if _, err := a.opposite.Schema.IsPrepared(ctx); err != nil {
		return fmt.Errorf("check the way back: %w", err)
	}

	a.with.OnPhase("creating the slot for the way back; this waits for the open transactions of the target's server")
	return a.switcher.Store.WithState(ctx, func(_ db.Session, known *state.State) error {
		if err := a.captureReverse(ctx, known); err != nil {
			return err
		}

		if _, err := a.opposite.Source.Start(ctx, a.opposite.slotOf(a.item)); err != nil {
			return err
		}

		_, err := a.makeSeed(ctx, known)
		return err
	})
}

// makeSeed returns nil without Reverses.
func (a *attempt) makeSeed(ctx context.Context, known *state.State) (*state.Seed, error) {
	if !a.with.Reverses {
		return nil, nil
	}

	first, err := a.describeReverse(ctx, known)
	if err != nil {
		return nil, err
	}

	session, err := a.opposite.Target.Connect(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer session.Close()

	if _, err := a.opposite.Sides.Require(ctx, session, first, a.switcher.Sides.OwnedTables(first), sides.ToContinue); err != nil {
		return nil, err
	}

	return a.replaceEarlier(ctx, session, first)
}

// describeReverse returns a state whose position is after all that the sync has written to the target.
func (a *attempt) describeReverse(ctx context.Context, known *state.State) (*state.State, error) {
	if err := a.captureReverse(ctx, known); err != nil {
		return nil, err
	}

	source := a.opposite.Source
	tables, tablesErr := a.reverseTables(ctx, known)
	identity, _, identityErr := source.Identify(ctx)
	now, err := source.Now(ctx)
	if err := cmp.Or(tablesErr, identityErr, err); err != nil {
		return nil, err
	}

	first := &state.State{
		Head: state.Head{Format: state.PlainFormat, Identity: identity, Slot: a.opposite.slotOf(a.item)}, Tables: map[db.Name]*state.Table{},
		Unsaved: map[string][]byte{state.ScopeItem: state.Encode(a.switcher.Scope), state.ChoicesItem: state.Encode(a.switcher.Choices), state.FenceItem: state.Encode(a.item.ID)},
	}
	for _, table := range tables {
		first.SaveTable(&state.Table{Name: table.Name, Live: table.From})
	}

	first.Position, first.Evidence, err = source.(db.Prover).Prove(ctx, first.Slot, db.Delivered{Position: now})
	return first, err
}

// replaceEarlier returns a seed that also removes what a finished sync with the same name has left in the source.
func (a *attempt) replaceEarlier(ctx context.Context, session db.Session, first *state.State) (*state.Seed, error) {
	earlier, err := state.Load(ctx, session, state.HeadItem)
	if err != nil {
		return nil, err
	}

	if earlier.Slot != "" && !earlier.IsFinished {
		return nil, fault.Permanent(errors.New("the way back needs the name "+a.item.Reverse+", which another sync into the source has"), "end that sync, or switch without --reverse")
	}

	if earlier.Identity == first.Identity { // its end may have been interrupted
		first.FormerSlots = []string{earlier.Slot}
	}

	first.Unsaved[state.HeadItem] = state.Encode(first.Head)
	_, items, err := session.State(ctx)
	for name := range items {
		if _, isReplaced := first.Unsaved[name]; !isReplaced {
			first.Unsaved[name] = nil
		}
	}

	return &state.Seed{Term: earlier.Term, Items: first.Unsaved}, err
}

// plantSeed stores the seed in the source, at most once. It returns Result.Reverse.
func (f *Fences) plantSeed(ctx context.Context, decided state.Switch) (reverse string, err error) {
	if reverse = decided.Reverse; decided.Seed == nil {
		return reverse, nil
	}

	err = f.withOpposite(reverse, func(opposite *Opposite) error {
		session, err := opposite.Target.Connect(ctx, 0)
		if err != nil {
			return err
		}
		defer session.Close()

		known, err := state.Load(ctx, session, state.HeadItem)
		if err != nil || known.Slot == opposite.slotOf(decided) {
			return err
		}

		// Only the fence shows that this is the right source, and that it has not changed.
		isSealed, err := fenceOf(f.Source, decided).IsSealed(ctx)
		if err != nil {
			return err
		}

		if isSealed && known.Term == decided.Seed.Term {
			return session.Commit(ctx, db.Update{Term: known.Term, IsClaim: true, Items: decided.Seed.Items})
		}

		f.Log.Warn("the way back is given up, since the source has lost its fence or has got another sync")
		reverse = ""
		return f.releaseReverse(ctx, decided)
	})
	return reverse, err
}

func (f *Fences) releaseReverse(ctx context.Context, attempt state.Switch) error {
	if attempt.Reverse == "" {
		return nil
	}

	return f.withOpposite(attempt.Reverse, func(opposite *Opposite) error { return opposite.Source.Release(ctx, opposite.slotOf(attempt)) })
}
