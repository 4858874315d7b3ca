package replica

import (
	"context"
	"crypto/rand"
	"errors"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/sides"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// End ends a sync for good, and lets the source delete its log. The target keeps its tables. With isFinished,
// it also keeps a mark that stops each later run. Otherwise a later run begins a new sync.
func (s *Sync) End(ctx context.Context, isFinished bool) error { return s.end(ctx, isFinished, true) }

// Forget is End for a source that is gone. It doesn't connect to it.
func (s *Sync) Forget(ctx context.Context) error { return s.end(ctx, false, false) }

func (s *Sync) end(ctx context.Context, isFinished, hasSource bool) error {
	return s.store().WithState(ctx, func(session db.Session, known *state.State) error {
		return s.endKnown(ctx, session, known, isFinished, hasSource)
	})
}

// endFinished leaves alone a new sync that has got the same name while this process was frozen.
func (s *Sync) endFinished(ctx context.Context) error {
	return s.store().WithState(ctx, func(session db.Session, known *state.State) error {
		if !known.IsFinished {
			return nil
		}

		if err := s.endKnown(ctx, session, known, true, true); err != nil {
			return err
		}

		return s.bequeathState(ctx, session)
	})
}

func (s *Sync) endKnown(ctx context.Context, session db.Session, known *state.State, isFinished, hasSource bool) error {
	term := s.store().NewTerm(known, state.Claim{Owner: state.Owner{ID: rand.Text()}})
	defer term.Close()

	if hasSource {
		if _, err := s.sides().Require(ctx, session, known, s.sides().OwnedTables(known), sides.ToEnd); err != nil {
			return err
		}

		s.warnOfMissingSlot(ctx, known)
	}

	if err := term.Take(ctx); err != nil {
		return err
	}

	if err := s.Fences().SettleSwitch(ctx, term, hasSource); err != nil {
		return err
	}

	s.keepRenamePosition(term.State)

	// The mark comes first, so that a route that is still there doesn't create the slot again.
	if err := term.MarkFinished(ctx); err != nil {
		return err
	}

	if hasSource {
		if err := errors.Join(s.releaseFormerSlots(ctx, term), s.Source.Release(ctx, term.State.Slot)); err != nil {
			return err
		}
	}

	for _, table := range term.State.Sorted(func(*state.Table) bool { return true }) {
		if table.Copy != nil || table.HasLeftover {
			if err := term.Session.Drop(ctx, table.StagingName()); err != nil {
				return err
			}
		}

		term.State.RemoveCopy(table)
		term.State.RemoveTable(table)
		if err := term.Commit(ctx, 0); err != nil {
			return err
		}
	}

	if isFinished {
		return s.Fences().RemoveTargetFence(ctx, term)
	}

	s.Fences().LogWarnings(ctx, term.State, hasSource)
	return term.CommitIn(ctx, term.Session, term.State.Term, map[string][]byte{
		state.HeadItem: nil, state.ScopeItem: nil, state.ChoicesItem: nil, state.RefusedItem: nil, state.RequestItem: nil, state.WitnessItem: nil, state.SwitchItem: nil, state.FenceItem: nil,
	})
}

// FindSlot returns the name of the sync's slot, which no other sync has. It is "" if the target has no such sync.
func (s *Sync) FindSlot(ctx context.Context) (slot string, err error) {
	err = s.store().WithState(ctx, func(_ db.Session, known *state.State) error {
		slot = known.Slot
		return nil
	})
	if errors.Is(err, state.ErrNoSync) {
		err = nil
	}

	return slot, err
}

// EndRoute is End for a sync that a route has run last. It returns a fault.KeptError if another route or
// a command has taken the sync over.
func (s *Sync) EndRoute(ctx context.Context, routeUID string) error {
	err := s.store().WithState(ctx, func(_ db.Session, known *state.State) error {
		if known.Route != routeUID {
			return fault.KeptError("another route or mqbctl sync has run it last")
		}

		return nil
	})

	switch {
	case errors.Is(err, state.ErrNoSync):
		return fault.KeptError("the target has no state of it")
	case err != nil:
		return err
	}

	return s.End(ctx, false)
}

// Erasure is what Erase has done.
type Erasure struct {
	// OtherSync names a sync for which the state table stays. It is empty if the table is gone.
	OtherSync string
	// HadRules means that the target has forgotten filters, masks or exclusions.
	HadRules bool
	// Leftovers says what still belongs to the sync's role.
	Leftovers []db.Problem
}

// Erase follows End or Forget, and removes what they keep: the rules, and the state table unless another sync uses it.
// Without that table, terms begin at 1 again. So a frozen process of this sync could pass the fence of a new one.
func (s *Sync) Erase(ctx context.Context) (result Erasure, err error) {
	if result.HadRules, err = s.eraseItems(ctx); err != nil {
		return result, err
	}

	session, err := s.Target.Connect(ctx, 0)
	if err != nil {
		return result, err
	}
	defer session.Close()

	if result.OtherSync, err = findSync(ctx, session, ""); err != nil || result.OtherSync != "" {
		return result, err
	}

	if err := session.Drop(ctx, db.Name{Table: db.StateTable}); err != nil {
		return result, err
	}

	if err := session.Commit(ctx, db.Update{}); err != nil {
		return result, err
	}

	if releaser, ok := session.(db.RoleReleaser); ok {
		result.Leftovers, err = releaser.ReleaseRole(ctx)
	}

	return result, err
}

// eraseItems takes a term, so it can't remove the items of a run that is just beginning.
func (s *Sync) eraseItems(ctx context.Context) (hadRules bool, err error) {
	session, err := s.Target.Connect(ctx, 0)
	if err != nil {
		return false, err
	}
	defer session.Close()

	term, items, err := session.State(ctx)
	switch {
	case err != nil:
		return false, err
	case term == 0:
		return false, s.store().NoSyncError()
	case items[state.HeadItem] != nil:
		return false, fault.Permanent(errors.New("the sync has just begun again"), "stop it, or delete its route, and run the same command again")
	}

	hadRules = items[state.RulesItem] != nil
	for name := range items {
		items[name] = nil
	}

	return hadRules, session.Commit(ctx, db.Update{Term: term, IsClaim: true, Items: items})
}

// bequeathState follows a move, so that the sync's role owns nothing. The heir could steer another sync through the
// table, so it gets only one without any.
func (s *Sync) bequeathState(ctx context.Context, session db.Session) error {
	releaser, ok := session.(db.RoleReleaser)
	if !ok || !s.Choices.IsFull() {
		return nil
	}

	if other, err := findSync(ctx, session, s.Name); err != nil || other != "" {
		return err
	}

	return releaser.BequeathState(ctx)
}

// findSync returns the name of a sync that has an owner in the session's state table, or "". A dropped one counts, since
// its rules still apply.
func findSync(ctx context.Context, session db.Session, except string) (name string, err error) {
	locator := session.(db.Locator)
	site, err := locator.Locate(ctx)
	if err != nil {
		return "", err
	}

	_, err = locator.ReadSyncs(ctx, []string{state.OwnerItem}, func(item db.SyncItem) {
		if item.Name == state.OwnerItem && item.Sync != except && site.Resolve(db.Name{Schema: item.Schema}) == site.Resolve(db.Name{}) {
			name = max(name, item.Sync)
		}
	})
	return name, err
}
