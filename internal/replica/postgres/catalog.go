package postgres

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"sync"

	"github.com/jackc/pgx/v5"

	dial "github.com/mqbridge/mqb/internal/dial/postgres"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/message"
)

// relation is a table in the catalog of either side.
type relation struct {
	OID           uint32
	Schema, Name  string
	IsPartitioned bool
	IsUnlogged    bool
	// Identity is relreplident: d for the primary key, i for an index, f for the whole row, n for nothing.
	Identity   string
	Rows       float64
	Storage    storage
	Attributes []attribute
	Indexes    []index
	// HasForeignKeys counts both directions.
	HasForeignKeys bool

	types map[typeKey]columnType
}

type attribute struct {
	Number    int
	Name      string
	Type      uint32
	Modifier  int32
	NotNull   bool
	Generated bool
	// IsFixed means GENERATED ALWAYS AS IDENTITY, which no update may set.
	IsFixed   bool
	Collation string
	// Missing is the value of the rows that are older than the column.
	Missing *string
}

type index struct {
	Name                            string
	IsUnique, IsPrimary, IsIdentity bool
	// IsLate means that it belongs to a deferrable or an exclusion constraint.
	IsLate bool
	// Columns is nil unless it is a b-tree on plain columns of all rows.
	Columns    []string
	Definition string
}

// userTablesSQL lists the tables that can be synced. Those of an extension come with it.
const userTablesSQL = `SELECT c.oid::int8 AS oid, n.nspname AS schema, c.relname AS name FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
	WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND c.oid >= 16384 AND c.relpersistence <> 't' AND n.nspname <> 'information_schema'
	AND NOT EXISTS (SELECT FROM pg_depend d WHERE d.classid = 'pg_class'::regclass AND d.objid = c.oid AND d.deptype = 'e')`

// relationsSQL describes the tables $1. $2 are the publications of the sync. Partitions are found without the
// server's functions, which would wait for each ALTER TABLE.
const relationsSQL = `SELECT c.oid::int8 AS oid, n.nspname AS schema, c.relname AS name, c.relkind = 'p' AS ispartitioned, c.relpersistence = 'u' AS isunlogged,
		c.relreplident AS identity, leaves.rows,
		json_build_object('files', leaves.files, 'attached', leaves.attached,
			'columns', (SELECT hashtext(string_agg(xmin::text, ',' ORDER BY attnum)) FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0),
			'published', (SELECT sum(r.oid::int8) FROM pg_publication_rel r JOIN pg_publication p ON p.oid = r.prpubid WHERE r.prrelid = c.oid AND p.pubname = ANY ($2::text[]))) AS storage,
		EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgconstrrelid <> 0 AND tgisinternal) AS hasforeignkeys,
		(SELECT json_agg(a ORDER BY number) FROM (
			SELECT attnum AS number, attname AS name, atttypid::int8 AS type, atttypmod AS modifier, attnotnull AS notnull, attgenerated <> '' AS generated, attidentity = 'a' AS isfixed,
				(SELECT format('%I.%I', collnamespace::regnamespace::text, collname) FROM pg_collation WHERE oid = attcollation
					AND oid <> (SELECT typcollation FROM pg_type WHERE oid = atttypid)) AS collation,
				(SELECT m.attmissingval::text FROM pg_attribute m WHERE m.attrelid = ANY (leaves.oids) AND m.attname = a.attname AND m.atthasmissing LIMIT 1) AS missing
			FROM pg_attribute a WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) a) AS attributes,
		(SELECT json_agg(i ORDER BY name) FROM (
			SELECT x.relname AS name, indisunique AS isunique, indisprimary AS isprimary, indisreplident AS isidentity, NOT indimmediate OR indisexclusion AS islate,
				CASE WHEN indexprs IS NULL AND indpred IS NULL AND x.relam = 403 THEN (SELECT json_agg(attname ORDER BY n) FROM unnest(indkey) WITH ORDINALITY k(number, n)
					JOIN pg_attribute ON attrelid = c.oid AND attnum = number WHERE n <= indnkeyatts) END AS columns,
				CASE WHEN $3 THEN substr(pg_get_indexdef(x.oid), strpos(pg_get_indexdef(x.oid), '.' || quote_ident(c.relname) || ' USING ') + length(quote_ident(c.relname)) + 2) END AS definition
			FROM pg_index JOIN pg_class x ON x.oid = indexrelid WHERE indrelid = c.oid AND indisvalid) i) AS indexes
	FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace, LATERAL (
		WITH RECURSIVE tree(oid, attached) AS (SELECT c.oid, 0::int8
			UNION ALL SELECT inhrelid, attached + i.xmin::text::int8 FROM tree JOIN pg_inherits i ON inhparent = tree.oid WHERE c.relkind = 'p')
		SELECT array_agg(oid) AS oids, json_object_agg(oid, relfilenode::int8) AS files, json_object_agg(oid, attached) FILTER (WHERE c.relkind = 'p') AS attached,
			sum(greatest(reltuples, pg_stat_get_live_tuples(oid))) AS rows
		FROM (SELECT attached, (SELECT l FROM pg_class l WHERE l.oid = tree.oid) AS l FROM tree OFFSET 0) t, LATERAL (SELECT (l).oid, (l).relfilenode, (l).reltuples, (l).relkind) l WHERE relkind = 'r') leaves
	WHERE c.oid = ANY ($1::int8[]::oid[]) ORDER BY n.nspname, c.relname`

// catalogQuery says which tables to read, and how much of them.
type catalogQuery struct {
	oids         []uint32
	publications []string
	// hasDefinitions adds those of the indexes. That waits for an ALTER TABLE.
	hasDefinitions bool
}

func readRelations(ctx context.Context, conn *pgx.Conn, query catalogQuery) (relations []*relation, err error) {
	if err := queryJSON(ctx, conn, &relations, relationsSQL, query.oids, query.publications, query.hasDefinitions); err != nil {
		return nil, err
	}

	types := map[typeKey]columnType{}
	for _, relation := range relations {
		relation.types = types
		for _, column := range relation.Attributes {
			types[typeKey{column.Type, column.Modifier}] = columnType{}
		}
	}

	return relations, describeTypes(ctx, conn, types)
}

func (r *relation) name() replica.Name { return replica.Name{Schema: r.Schema, Table: r.Name} }

func (r *relation) attribute(name string) *attribute {
	if at := slices.IndexFunc(r.Attributes, func(column attribute) bool { return column.Name == name }); at >= 0 {
		return &r.Attributes[at]
	}

	return nil
}

// keyIndex returns the index by which the log names a row, or nil.
func (r *relation) keyIndex() *index {
	at := slices.IndexFunc(r.Indexes, func(i index) bool {
		isUsable := !i.IsLate && !slices.ContainsFunc(i.Columns, func(name string) bool { return r.attribute(name).Generated })
		return isUsable && (r.Identity == "i" && i.IsIdentity || r.Identity != "i" && i.IsPrimary)
	})
	if at < 0 {
		return nil
	}

	return &r.Indexes[at]
}

// logsUpdates reports whether the table may be published with its updates and deletes. Otherwise the server
// would refuse them to the application. New partitions don't inherit a full identity, and version 18 wants
// each generated column of one.
func (r *relation) logsUpdates(version int) bool {
	if r.Identity != "f" {
		return r.Identity != "n" && r.keyIndex() != nil && (!r.IsPartitioned || r.keyIndex().IsPrimary)
	}

	hasGenerated := slices.ContainsFunc(r.Attributes, func(column attribute) bool { return column.Generated })
	return (!r.IsPartitioned || r.keyIndex() != nil) && (version < 18 || !hasGenerated)
}

// table describes some attributes, with the key if they have all of it.
func (r *relation) table(attributes []attribute, key *index) *replica.Table {
	table := &replica.Table{ID: strconv.FormatUint(uint64(r.OID), 10), Name: r.name(), System: message.SystemPostgres, Rows: int64(r.Rows)}
	encoded := make([]dial.Column, len(attributes))
	described := make([]message.Column, len(attributes))
	for i, column := range attributes {
		known := r.types[typeKey{column.Type, column.Modifier}]
		encoded[i], described[i] = dial.Column{Name: column.Name, Type: known.Base}, known.column
		described[i].Name, described[i].Nullable = column.Name, !column.NotNull
		if element := known.column.Element; element != nil {
			described[i].Element = new(*element) // its spelling is set below
		}
	}

	encoder := dial.NewRowEncoder(encoded, dial.RowFormat{KeepsLineBreaks: true})
	encoder.SetSpellings(described)
	table.Spell = encoder.AppendValue
	for i, column := range attributes {
		known := r.types[typeKey{column.Type, column.Modifier}]
		table.Columns = append(table.Columns, replica.Column{Column: described[i], Number: column.Number, Details: known.details(column.Collation)})
	}

	if key != nil && !slices.ContainsFunc(key.Columns, func(name string) bool { return table.Find(name) < 0 }) {
		for _, name := range key.Columns {
			table.Key = append(table.Key, table.Find(name))
		}
	}

	for i := range r.Indexes {
		if other := &r.Indexes[i]; other != key && !other.IsLate {
			table.Indexes = append(table.Indexes, replica.Index{Name: other.Name, IsUnique: other.IsUnique, Columns: other.Columns, Native: other.Definition})
		}
	}

	return table
}

type typeKey struct {
	oid      uint32
	modifier int32
}

// columnType is what the catalog says about the type of a column.
type columnType struct {
	OID uint32
	// Base is the type without its domains. Cast is its name without a size, since a cast to varchar(3) would
	// cut a text that the column refuses.
	Base uint32
	Cast string
	// Needs lists the types of the user from which it is made, in the order of their creation.
	Needs []neededType

	column message.Column
}

// neededType is a type that a target may lack.
type neededType struct {
	Name   string `json:"name"`
	Schema string `json:"schema"`
	// Create is the statement for an enum or a domain.
	Create    string `json:"create,omitempty"`
	Extension string `json:"extension,omitempty"`
}

// details is replica.Column.Details.
type details struct {
	Cast      string       `json:"cast"`
	Collation string       `json:"collation,omitempty"`
	Needs     []neededType `json:"needs,omitempty"`
}

func (t columnType) details(collation string) string {
	text, _ := json.Marshal(details{Cast: t.Cast, Collation: collation, Needs: t.Needs})
	return string(text)
}

// detailsOf returns the zero value for a column of another system.
func detailsOf(table *replica.Table, column int) (found details) {
	if table.System == message.SystemPostgres {
		_ = json.Unmarshal([]byte(table.Columns[column].Details), &found)
	}

	return found
}

const typesSQL = `WITH RECURSIVE step(origin, depth, oid, is_element) AS (
		SELECT oid, 0, oid, false FROM pg_type WHERE oid = ANY ($1::int8[]::oid[])
		UNION ALL
		SELECT origin, depth + 1, CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END, is_element OR typtype <> 'd'
		FROM step JOIN pg_type USING (oid) WHERE typtype = 'd' OR typoutput = 'array_out'::regproc)
	SELECT origin::int8 AS oid, (array_agg(oid::int8 ORDER BY depth DESC) FILTER (WHERE NOT is_element))[1] AS base,
		(array_agg(format_type(oid, -1) ORDER BY depth DESC) FILTER (WHERE NOT is_element))[1] AS cast,
		json_agg(json_build_object('name', format_type(oid, NULL), 'schema', (SELECT nspname FROM pg_namespace WHERE oid = typnamespace),
			'extension', (SELECT extname FROM pg_depend d JOIN pg_extension e ON e.oid = d.refobjid WHERE classid = 'pg_type'::regclass AND objid = t.oid AND deptype = 'e'),
			'create', CASE typtype
				WHEN 'e' THEN format('CREATE TYPE %s AS ENUM (%s)', format_type(oid, NULL),
					(SELECT string_agg(quote_literal(enumlabel), ', ' ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = t.oid))
				WHEN 'd' THEN concat_ws(' ', 'CREATE DOMAIN', format_type(oid, NULL), 'AS', format_type(typbasetype, typtypmod)) END)
			ORDER BY depth DESC) FILTER (WHERE oid >= 16384 AND (typtype = 'd' OR typoutput <> 'array_out'::regproc)) AS needs
	FROM step JOIN pg_type t USING (oid) GROUP BY origin`

// describeTypes fills in the values of a map.
func describeTypes(ctx context.Context, conn *pgx.Conn, types map[typeKey]columnType) error {
	if len(types) == 0 {
		return nil
	}

	var asked []dial.ColumnType
	var oids []uint32
	for key := range types {
		asked, oids = append(asked, dial.ColumnType{OID: key.oid, Modifier: key.modifier}), append(oids, key.oid)
	}

	columns, err := dial.DescribeColumns(ctx, conn, asked)
	if err != nil {
		return err
	}

	var found []columnType
	if err := queryJSON(ctx, conn, &found, typesSQL, oids); err != nil {
		return err
	}

	for i, column := range asked {
		var known columnType
		if at := slices.IndexFunc(found, func(t columnType) bool { return t.OID == column.OID }); at >= 0 {
			known = found[at]
		}

		known.column = columns[i]
		types[typeKey{column.OID, column.Modifier}] = known
	}

	return nil
}

// sharedConn is a connection for short queries, which several goroutines use in turn.
type sharedConn struct {
	mu   sync.Mutex
	conn *pgx.Conn
}

// use connects again if the connection was lost.
func (c *sharedConn) use(ctx context.Context, s *server, operation string, run func(*pgx.Conn) error) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.conn == nil || c.conn.IsClosed() {
		if c.conn, _, err = s.connect(ctx); err != nil {
			return err
		}
	}

	if err = run(c.conn); err != nil {
		closeConn(c.conn) // it may be in the middle of a result
	}

	return s.wrapError(operation, err)
}

func (c *sharedConn) close() {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.conn != nil {
		closeConn(c.conn)
	}
}
