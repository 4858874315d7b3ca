package replica

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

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
		return false, s.store().errNoSync()
	case items[headItem] != nil:
		return false, fault.Permanent(errors.New("the sync has just begun again"), "stop it, or delete its route, and run the same command again")
	}

	hadRules = items[rulesItem] != nil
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

	_, err = locator.ReadSyncs(ctx, []string{ownerItem}, func(item db.SyncItem) {
		if item.Name == ownerItem && item.Sync != except && site.Resolve(db.Name{Schema: item.Schema}) == site.Resolve(db.Name{}) {
			name = max(name, item.Sync)
		}
	})
	return name, err
}
