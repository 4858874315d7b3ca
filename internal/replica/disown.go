package replica

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
)

// disownTaken forgets the gone tables that another sync writes now, so that no Finisher drops them.
func disownTaken(ctx context.Context, session db.Session, owned map[db.Name]db.OwnedTable) error {
	var gone []db.Name
	for name, table := range owned {
		if table.IsGone {
			gone = append(gone, name)
		}
	}

	locator, ok := session.(db.Locator)
	if !ok || len(gone) == 0 {
		return nil
	}

	target, err := readSide(ctx, locator, gone)
	if err != nil {
		return err
	}

	for _, name := range gone {
		if slices.ContainsFunc(target.neighbors, func(other *neighbor) bool { return other.tables[target.Resolve(name)] != nil }) {
			delete(owned, name)
		}
	}

	return nil
}
