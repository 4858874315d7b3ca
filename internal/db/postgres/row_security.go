package postgres

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/lib/lists"
)

// IsProtectedSQL holds if row security guards rows of the table c. It may be that of a partition, or of a table from which c inherits.
// The list is made once, since a search from each of thousands of tables takes a second.
const IsProtectedSQL = `(coalesce(c.oid, 0) = ANY (ARRAY(WITH RECURSIVE guarded AS (SELECT oid FROM pg_class WHERE relrowsecurity),
		down(oid) AS (TABLE guarded UNION SELECT inhrelid FROM down JOIN pg_inherits ON inhparent = down.oid),
		up(oid) AS (TABLE guarded UNION SELECT inhparent FROM up JOIN pg_inherits ON inhrelid = up.oid JOIN pg_partitioned_table ON partrelid = inhparent)
	TABLE down UNION TABLE up)))`

// ProtectSQL hides all rows of a table without policies from everybody but its owner.
func ProtectSQL(quoted string) string {
	return "ALTER TABLE ONLY " + quoted + " ENABLE ROW LEVEL SECURITY"
}

func readProtection(ctx context.Context, conn Querier, relations []*Relation) error {
	var protected []uint32
	err := conn.QueryRow(ctx, "SELECT ARRAY(SELECT c.oid FROM pg_class c WHERE c.oid = ANY ($1::int8[]::oid[]) AND "+IsProtectedSQL+" ORDER BY 1)",
		lists.Map(relations, func(relation *Relation) uint32 { return relation.OID })).Scan(&protected)
	for _, relation := range relations {
		_, relation.IsProtected = slices.BinarySearch(protected, relation.OID)
	}

	return err
}
