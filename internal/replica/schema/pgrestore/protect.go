package pgrestore

import (
	"slices"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

const rowSecurity = "row-level security"

// protectSQL follows the definition of a new relation in the same transaction, since its row security and its rights are
// later entries of the dump. The target's default grants would also show protected rows through a partition or a view.
func (p *plan) protectSQL(o *object) []string {
	if !o.Is("relation") {
		return nil
	}

	related := postorder([]*object{o}, func(o *object) []*object {
		return slices.Concat(o.Needs, []*object{holderOf(o)}, filter(p.dependents[o], isPartition))
	})

	switch {
	case has(o, rowSecurity):
		return []string{postgres.RevokeDefaultsSQL(o.Identity), postgres.ProtectSQL(o.Identity)}
	case slices.ContainsFunc(related, func(other *object) bool { return has(other, rowSecurity) }):
		return []string{postgres.RevokeDefaultsSQL(o.Identity)}
	}

	return nil
}
