package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// Reading is what matters to a reader that copies a table in the order of its key, and may not own it.
type Reading struct {
	// QuotedName has the schema, and only the quotes that the server needs.
	QuotedName string
	// Key is the index of the replica identity, or else the primary key, even a deferrable one.
	Key []KeyColumn
	// KeyWriter is the last transaction that has defined the primary key. It is 0 if that is missing or deferrable.
	KeyWriter uint32
	// IsPart means that the table is a partition or an heir, or has heirs.
	IsPart bool
	// HasKeyedPartition means that a partition logs only its old key, whatever the table's setting is.
	HasKeyedPartition bool
	// HidesRows means that row-level security may hide rows from the role.
	HidesRows bool
}

// KeyColumn is a column of a key, with its order.
type KeyColumn struct {
	Name      string
	Collation uint32
	// OperatorSchema has the operators that compare like the index.
	OperatorSchema string
}

// HidesRowsSQL is true for a table c, unless row-level security is off for the role, or one policy
// shows it all rows and no other one restricts that.
const HidesRowsSQL = `(row_security_active(c.oid) AND NOT (
	SELECT coalesce(bool_or(polpermissive AND pg_get_expr(polqual, polrelid) = 'true') AND bool_and(polpermissive), false) FROM pg_policy
	WHERE polrelid = c.oid AND polcmd IN ('r', '*') AND EXISTS (SELECT FROM unnest(polroles) r WHERE CASE r WHEN 0 THEN true ELSE pg_has_role(r, 'USAGE') END)))`

const readingSQL = `SELECT format('%I.%I', n.nspname, c.relname) AS quotedname, ` + HidesRowsSQL + ` AS hidesrows,
		EXISTS (SELECT FROM pg_inherits WHERE inhrelid = c.oid OR inhparent = c.oid AND c.relkind = 'r') AS ispart,
		c.relkind = 'p' AND EXISTS (SELECT FROM pg_partition_tree(c.oid) JOIN pg_class leaf ON leaf.oid = relid WHERE isleaf AND leaf.relreplident <> 'f') AS haskeyedpartition,
		(SELECT xmin::text::int8 FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indimmediate) AS keywriter,
		(SELECT json_agg(json_build_object('name', attname, 'collation', attcollation::int8, 'operatorschema', opcnamespace::regnamespace::text) ORDER BY k)
			FROM (SELECT * FROM pg_index WHERE indrelid = c.oid AND (indisprimary OR indisreplident AND c.relreplident = 'i') ORDER BY indisreplident DESC LIMIT 1) i
			CROSS JOIN generate_series(0, i.indnkeyatts - 1) k
			JOIN pg_attribute ON attrelid = c.oid AND attnum = i.indkey[k] JOIN pg_opclass o ON o.oid = i.indclass[k]) AS key
	FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = $1`

func readReadings(ctx context.Context, conn *pgx.Conn, relations []*Relation) error {
	for _, relation := range relations {
		if err := QueryJSON(ctx, conn, &[]*Reading{&relation.Reading}, readingSQL, relation.OID); err != nil {
			return err
		}
	}

	return nil
}
