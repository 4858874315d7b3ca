package verify

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/internal/replica/rules"
)

// bindRules takes the version of each snapshot. Columns are read by their names, and a rename may have given one of
// these to masked values.
func (c *comparison) bindRules(ctx context.Context, version *db.Table) error {
	binding, err := c.rules.Bind(ctx, version)
	switch {
	case errors.As(err, new(*check.ProblemsError)):
		return problem(err.Error())
	case err != nil:
		return err
	case c.binding == nil:
		c.binding = binding
	case !binding.Continues(c.binding):
		return errAltered
	}

	return nil
}

// newEditor returns nil for a table without rules.
func (c *comparison) newEditor() *rules.Editor { return c.binding.NewEditor(c.sync.Rules.Key) }

// recheckRules comes between reading rows for a repair and writing them.
func (r *repairer) recheckRules(ctx context.Context, upserts []write) error {
	for i, next := range upserts {
		if r.rules.IsActive() && (i == 0 || next.table != upserts[i-1].table) {
			if err := next.table.checkSourceVersion(ctx); err != nil {
				return err
			}
		}
	}

	return r.rules.RequireCurrent(ctx, r.session)
}
