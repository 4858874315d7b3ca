package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/rules"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// StoredRules are the rules of a sync for somebody who doesn't own it, such as verify. They are for one goroutine at a time.
type StoredRules struct {
	renames renameReader
	rules   rules.Set
}

// OpenRules reads the rules from the target. It refuses other rules and another key. The caller closes the result.
func (s *Sync) OpenRules(ctx context.Context, session db.Session) (*StoredRules, error) {
	known, err := state.Load(ctx, session, state.HeadItem, state.RulesItem, state.ScopeItem)
	if err == nil && known.Slot == "" && len(known.Rules.Rules) == 0 {
		err = s.refuseOtherRules(ctx, session)
	}

	if err != nil {
		return nil, err
	}

	switch given, err := known.Rules.With(s.Rules); {
	case err != nil:
		return nil, err
	case len(given.Without(known.Rules).Rules) > 0:
		return nil, fault.Permanent(fmt.Errorf("%s is not among the rules of the sync", given.Without(known.Rules).Rules[0]), "leave it out, or give it to mqbctl sync first")
	case given.KeyID != known.Rules.KeyID:
		return nil, fault.Permanent(errors.New("the target's hashes were made with another key"), "set "+rules.KeyVariable+" to the key of the sync")
	}

	stored := &StoredRules{renames: renameReader{sync: s, position: known.Position}, rules: known.Rules}
	if !known.Rules.EditsRows() { // such a sync can be verified long after its log has expired
		stored.rules.Renamed, stored.renames.position = s.renamedUntil(known.Rules, known.Position), ""
	}

	if known.Rules.HasExclusions() {
		if stored.rules, _, err = stored.renames.follow(ctx, stored.rules, ""); err != nil {
			stored.Close()
			return nil, err
		}
	}

	s.applyExclusions(stored.rules)
	return stored, nil
}

// refuseOtherRules is for a name that no sync has. The user may have forgotten the name of one with rules.
func (s *Sync) refuseOtherRules(ctx context.Context, session db.Session) error {
	locator, ok := session.(db.Locator)
	if !ok {
		return nil
	}

	var ruled []db.SyncItem
	_, err := locator.ReadSyncs(ctx, []string{state.RulesItem}, func(item db.SyncItem) {
		var set rules.Set
		if item.Name == state.RulesItem && (json.Unmarshal([]byte(item.Value), &set) != nil || set.Without(s.withExclusions(rules.Set{})).IsActive()) {
			ruled = append(ruled, item)
		}
	})
	if err != nil || len(ruled) == 0 {
		return err
	}

	site, err := locator.Locate(ctx)
	for _, item := range ruled {
		if site.Resolve(db.Name{Schema: item.Schema}) == site.Resolve(db.Name{}) {
			return fault.Permanent(fmt.Errorf("the target has the exclusions, filters or masks of the sync %s", item.Sync), "add --name "+item.Sync)
		}
	}

	return err
}

// Bind returns the rules for a version that was just read. A *ProblemsError says why they can't be applied.
func (r *StoredRules) Bind(ctx context.Context, version *db.Table) (_ *rules.Binding, err error) {
	if r.rules, _, err = r.renames.follow(ctx, r.rules, ""); err != nil {
		return nil, err
	}

	binding, problems, err := r.renames.sync.bindRules(ctx, r.rules, version, version)
	if err != nil {
		return nil, err
	}

	return binding, check.StopFor(problems)
}

// IsActive reports whether any rule filters, masks or excludes.
func (r *StoredRules) IsActive() bool { return r.rules.IsActive() }

// RequireCurrent fails if the sync has got other rules since OpenRules.
func (r *StoredRules) RequireCurrent(ctx context.Context, session db.Session) error {
	known, err := state.Load(ctx, session, state.RulesItem)
	if err == nil && (len(known.Rules.Without(r.rules).Rules) > 0 || known.Rules.KeyID != r.rules.KeyID) {
		return fault.Permanent(errors.New("the sync has got other exclusions, filters or masks meanwhile"), "run the command again")
	}

	return err
}

// Close ends the reading of renames.
func (r *StoredRules) Close() { r.renames.close() }
