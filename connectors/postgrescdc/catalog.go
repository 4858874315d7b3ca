package postgrescdc

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/lists"
)

// connectForQueries opens a connection that writes values as the stream does.
func (s *source) connectForQueries(ctx context.Context) (*pgx.Conn, error) {
	conn, err := s.dial.ConnectText(ctx)
	if err != nil {
		return nil, s.wrapError("connect", err)
	}

	// The server overestimates recursive queries, and would spend a second on compiling them.
	if _, err := conn.Exec(ctx, "SET jit = off"); err != nil {
		_ = conn.Close(ctx)
		return nil, s.wrapError("connect", err)
	}

	return conn, nil
}

// withCatalog runs queries on the reader's second connection, since the first one streams. If the
// server has closed it while it was idle, the queries run again on a new one.
func (r *reader) withCatalog(ctx context.Context, query func(conn *pgx.Conn) error) (err error) {
	if r.catalog != nil && !r.catalog.IsClosed() {
		if err := query(r.catalog); err == nil || !r.catalog.IsClosed() || ctx.Err() != nil {
			return err
		}
	}

	if r.catalog, err = r.connectForQueries(ctx); err != nil {
		return err
	}

	return query(r.catalog)
}

// catalogTable is a table as it is now. That of a dropped table is empty.
type catalogTable struct {
	Name          string          `json:"name"` // quoted, with its schema
	HasPartitions bool            `json:"has_partitions"`
	IsPartition   bool            `json:"is_partition"`
	Columns       []catalogColumn `json:"columns"`
	// Key is the index of the replica identity, or else the primary key.
	Key []keyColumn `json:"key"`
	// HasKeyedPartition means that a partition logs only its old key, whatever the table's setting is.
	HasKeyedPartition bool `json:"has_keyed_partition"`
	// HidesRows means that row-level security may hide rows from the role.
	HidesRows bool `json:"hides_rows"`
}

type catalogColumn struct {
	Name      string `json:"name"`
	Type      uint32 `json:"type"`
	Modifier  int32  `json:"modifier"`
	BaseType  uint32 `json:"base_type"` // without domains
	Collation uint32 `json:"collation"`
	// BaseEnum is the name of the base type, if the column has a domain over an enum.
	BaseEnum    string `json:"base_enum"`
	NotNull     bool   `json:"not_null"`
	IsGenerated bool   `json:"is_generated"`
}

type keyColumn struct {
	Name string `json:"name"`
	// OperatorSchema has the operators that compare like the index.
	OperatorSchema string `json:"operator_schema"`
}

// hidesRowsSQL is true for a table c, unless row-level security is off for the role, or one policy
// shows it all rows and no other one restricts that.
const hidesRowsSQL = `(row_security_active(c.oid) AND NOT (
	SELECT coalesce(bool_or(polpermissive AND pg_get_expr(polqual, polrelid) = 'true') AND bool_and(polpermissive), false) FROM pg_policy
	WHERE polrelid = c.oid AND polcmd IN ('r', '*') AND EXISTS (SELECT FROM unnest(polroles) r WHERE CASE r WHEN 0 THEN true ELSE pg_has_role(r, 'USAGE') END)))`

const tableSQL = `SELECT json_build_object('name', format('%I.%I', n.nspname, c.relname), 'has_partitions', c.relkind = 'p',
	'is_partition', EXISTS (SELECT FROM pg_inherits WHERE inhrelid = c.oid OR inhparent = c.oid AND c.relkind = 'r'),
	'has_keyed_partition', c.relkind = 'p' AND EXISTS (SELECT FROM pg_partition_tree(c.oid) JOIN pg_class leaf ON leaf.oid = relid WHERE isleaf AND leaf.relreplident <> 'f'),
	'hides_rows', ` + hidesRowsSQL + `,
	'columns', (SELECT json_agg(json_build_object('name', attname, 'type', atttypid::int8, 'modifier', atttypmod, 'base_type', base.oid::int8,
			'base_enum', CASE WHEN base.typtype = 'e' AND base.oid <> atttypid THEN format_type(base.oid, -1) END,
			'collation', attcollation::int8, 'not_null', attnotnull, 'is_generated', attgenerated <> '') ORDER BY attnum)
		FROM pg_attribute, LATERAL (WITH RECURSIVE chain AS (
				SELECT oid, typtype, typbasetype FROM pg_type WHERE oid = atttypid
				UNION ALL SELECT t.oid, t.typtype, t.typbasetype FROM chain JOIN pg_type t ON t.oid = chain.typbasetype)
			SELECT * FROM chain WHERE typtype <> 'd') base
		WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped),
	'key', (SELECT json_agg(json_build_object('name', attname, 'operator_schema', opcnamespace::regnamespace::text) ORDER BY k)
		FROM (SELECT * FROM pg_index WHERE indrelid = c.oid AND (indisprimary OR indisreplident AND c.relreplident = 'i') ORDER BY indisreplident DESC LIMIT 1) i
		CROSS JOIN generate_series(0, i.indnkeyatts - 1) k
		JOIN pg_attribute ON attrelid = c.oid AND attnum = i.indkey[k] JOIN pg_opclass o ON o.oid = i.indclass[k]))
	FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = $1`

func lookUpTable(ctx context.Context, conn *pgx.Conn, oid uint32) (*catalogTable, error) {
	table := &catalogTable{}
	if err := conn.QueryRow(ctx, tableSQL, oid).Scan(table); err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return nil, err
	}

	return table, nil
}

// column returns the zero value if the table has no column with that name.
func (t *catalogTable) column(name string) catalogColumn {
	if i := slices.IndexFunc(t.Columns, func(column catalogColumn) bool { return column.Name == name }); i >= 0 {
		return t.Columns[i]
	}

	return catalogColumn{}
}

func (t *catalogTable) keyNames() []string {
	return lists.Map(t.Key, func(column keyColumn) string { return column.Name })
}
