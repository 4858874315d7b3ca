package config

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/route"
)

// checkVersion refuses the key version where it has no effect, or can't hold.
func (c *Endpoint) checkVersion(side route.Side) (errs []error) {
	isVersion := func(column string) bool { return changes.SameName(column, c.Version) }
	refuse := func(why, hint string) { route.NewRefuser(&errs)(true, "version", why, hint) }

	switch {
	case c.Version == "":
	case side == route.Input:
		refuse("is a setting of outputs", "move it to the output")
	case c.InsertQuery != "":
		refuse("cannot be combined with insert_query", "compare the versions in the query, or use columns: auto and key")
	case c.Columns == "" || len(c.Key) == 0:
		refuse("needs columns: auto and key, since it compares rows with the same key", "add both, or remove version")
	case slices.ContainsFunc(c.Key, isVersion):
		refuse(fmt.Sprintf("%q is part of key, so rows with the same key have the same version", c.Version), "use a field outside of the key")
	case isVersion(c.ExtraColumn):
		refuse("is the extra_column", "use a column of its own")
	case c.Operation != "":
		refuse("cannot be combined with operation, since deletes and partial updates can't be compared", "remove one of them")
	case c.Marks():
		refuse("cannot be combined with on_delete: mark, since a delete has no version of its own", "remove one of them")
	}

	return errs
}
