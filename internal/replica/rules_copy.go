package replica

import (
	"context"
	"fmt"
	"sync"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/rules"
)

// renameGuard keeps a copy from loading rows that it has read by a name which had passed to another column or table.
type renameGuard struct {
	mu sync.Mutex
	renameReader
	rules     rules.Set
	isRenamed map[db.Name]bool
}

// hold passes rows on when the log has shown that their table had no rename before they were read.
func (g *renameGuard) hold(table *db.Table, rows db.Rows) db.Rows {
	if g.isRenamed == nil {
		return rows
	}

	return witnessedRows{rows, func(ctx context.Context) (err error) {
		g.mu.Lock()
		defer g.mu.Unlock()

		var renames []db.Rename
		g.rules, renames, err = g.follow(ctx, g.rules, "")
		for _, rename := range renames {
			g.isRenamed[rename.To] = true
		}

		if g.isRenamed[table.Name] {
			return fmt.Errorf("%w: %s", db.ErrInterrupted, alteredDuringCopy)
		}

		return err
	}}
}

// prepareRules lets the rules reach the tables of the snapshot, and checks them.
func (c *copier) prepareRules(ctx context.Context) error {
	r := c.owner
	if !r.state.rules.IsActive() {
		return nil
	}

	next, err := r.followRenames(ctx, r.state.rules, "")
	if err != nil {
		return err
	}

	if next.Reveals(c.snapshot.Tables()...) {
		return errReplan
	}

	if next, err = r.sync.see(ctx, next, c.snapshot.Tables()); err != nil {
		return err
	}

	if err := r.extendRules(next); err != nil {
		return err
	}

	if _, ok := r.sync.Source.(db.Renamer); ok {
		c.guard.renameReader, c.guard.rules, c.guard.isRenamed = renameReader{sync: r.sync, position: r.state.Position}, r.state.rules, map[db.Name]bool{}
	}

	return r.requireBindings(ctx, c.snapshot.Tables())
}

func (r *run) requireBindings(ctx context.Context, tables []*db.Table) error {
	if !r.state.rules.IsActive() {
		return nil
	}

	earlier := r.state.knownVersions()
	for _, table := range tables {
		if _, problems, err := r.sync.bindRules(ctx, r.state.rules, earlier[table.ID], table); err != nil {
			return err
		} else if len(problems) > 0 {
			return stopFor(problems)
		}
	}

	return nil
}

// mayStoreRanges is false if the ranges of a copy would have masked values. Only a Surveyor divides pages instead of keys.
func (r *run) mayStoreRanges(version *db.Table) bool {
	return r.sync.isSurveyed() || !r.state.rules.Bind(version).Masks(version.Key...)
}
