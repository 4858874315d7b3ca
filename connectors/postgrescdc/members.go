package postgrescdc

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	dial "github.com/mqbridge/mqb/internal/db/postgres"
)

// member is a table that the publication covers now.
type member struct {
	oid      uint32
	name     string // quoted, with its schema
	nameHash int32
	// isPublished is false for an unlogged table, and for one that lookUpByName has found.
	isPublished   bool
	isNamed       bool // the publication names it, and not only its schema or its parent
	hasPartitions bool
	isPartition   bool
	isViaRoot     bool // the changes of partitions are sent as those of their root
	isAltered     bool // a column was altered or added after its creation
	lacksIdentity bool // so the server refuses updates and deletes

	// paths are the ways in which it belongs to the publication. Each is a list of the catalog's rows
	// that make it so, such as "740:3,812:0": the transaction and the command that wrote each row.
	paths []string
	// attachment is the path from its root, if all tables are published, and under the names of their roots.
	attachment string
	// definition changes with the publication's filter and list of columns, file with each rewrite or
	// TRUNCATE, and columns with each change to a column.
	definition, file, columns string

	relation *dial.Relation // see readOutlines
}

// membersSQL reads only the catalog. pg_publication_tables would wait for each ALTER TABLE, and
// doesn't say since when a table is published.
const membersSQL = `WITH RECURSIVE p AS (SELECT * FROM pg_publication WHERE pubname = $1),
	member(oid, path, definition, is_named) AS (
		SELECT c.oid, '', '', false FROM p, pg_class c WHERE p.puballtables AND c.relkind = 'r' AND c.oid >= ` + firstUserOID + `
		UNION ALL
		SELECT r.prrelid, concat(r.xmin, ':', r.cmin), concat(to_jsonb(r)->>'prqual', to_jsonb(r)->>'prattrs') COLLATE "default", true
		FROM p JOIN pg_publication_rel r ON r.prpubid = p.oid
		/* schemas */
		UNION ALL
		SELECT c.oid, concat_ws(',', nullif(m.path, ''), concat(i.xmin, ':', i.cmin)), m.definition, false
		FROM member m JOIN pg_inherits i ON i.inhparent = m.oid JOIN pg_class c ON c.oid = i.inhrelid AND c.relispartition)
	SELECT c.oid, name, hashtext(name), c.relpersistence = 'p', m.is_named, c.relkind = 'p', c.relispartition, p.pubviaroot,
		(SELECT count(DISTINCT xmin::text) > 1 FROM pg_attribute WHERE attrelid = c.oid),
		(p.pubupdate OR p.pubdelete) AND c.relkind = 'r' AND c.relpersistence = 'p' AND ` + lacksIdentity + `,
		(WITH RECURSIVE up(oid, step) AS (SELECT c.oid, NULL::text WHERE p.puballtables AND p.pubviaroot AND c.relispartition
			UNION ALL SELECT inhparent, concat(i.xmin, ':', i.cmin) FROM up JOIN pg_inherits i ON inhrelid = up.oid) SELECT concat(string_agg(step, ',')) FROM up),
		m.paths, m.definition, c.relfilenode::text,
		(SELECT concat(string_agg(xmin::text, ',' ORDER BY attnum)) FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0)
	FROM p, (SELECT oid, array_agg(path ORDER BY is_named DESC, path) AS paths, max(definition) AS definition, bool_or(is_named) AS is_named FROM member GROUP BY oid) m
	JOIN pg_class c ON c.oid = m.oid JOIN pg_namespace n ON n.oid = c.relnamespace, format('%I.%I', n.nspname, c.relname) name
	WHERE c.relkind IN ('r', 'p') AND c.relpersistence <> 't' ORDER BY c.oid`

// schemaMembersSQL is the part of membersSQL for TABLES IN SCHEMA, which version 15 has added.
const schemaMembersSQL = `UNION ALL
	SELECT d.objid, concat(s.xmin, ':', s.cmin, ',', d.xmin, ':', d.cmin), '', false FROM p JOIN pg_publication_namespace s ON s.pnpubid = p.oid
	JOIN pg_depend d ON d.refclassid = 'pg_namespace'::regclass AND d.refobjid = s.pnnspid AND d.classid = 'pg_class'::regclass`

// firstUserOID is the lowest OID of a table that can be published.
const firstUserOID = "16384"

// listMembers lists the tables of a publication, with their partitions.
func listMembers(ctx context.Context, conn *pgx.Conn, publication string) ([]member, error) {
	sql := membersSQL
	if dial.MajorVersion(conn) >= 15 {
		sql = strings.Replace(sql, "/* schemas */", schemaMembersSQL, 1)
	}

	rows, _ := conn.Query(ctx, sql, publication)
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (m member, err error) {
		err = row.Scan(&m.oid, &m.name, &m.nameHash, &m.isPublished, &m.isNamed, &m.hasPartitions, &m.isPartition, &m.isViaRoot, &m.isAltered, &m.lacksIdentity,
			&m.attachment, &m.paths, &m.definition, &m.file, &m.columns)
		return m, err
	})
}

// lookUpByName returns the tables whose names have these hashes.
func lookUpByName(ctx context.Context, conn *pgx.Conn, hashes []int32) ([]member, error) {
	rows, _ := conn.Query(ctx, `SELECT c.oid, name, hashtext(name) FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace, format('%I.%I', n.nspname, c.relname) name
		WHERE c.relkind IN ('r', 'p') AND hashtext(name) = ANY ($1)`, hashes)
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (m member, err error) {
		err = row.Scan(&m.oid, &m.name, &m.nameHash)
		return m, err
	})
}

// withoutIdentity names the tables in which the server refuses updates and deletes.
func withoutIdentity(members []member) string {
	var names []string
	for _, m := range members {
		if m.lacksIdentity {
			names = append(names, strings.TrimPrefix(m.name, "public."))
		}
	}

	return strings.Join(names, ", ")
}

// creatorSQL is the transaction that created table $1. Nothing updates the rows of system columns.
const creatorSQL = `(SELECT xmin FROM pg_attribute WHERE attrelid = $1 AND attname = 'ctid')`

// Conditions for a row r of table $1, whose changes the server has never sent.
const (
	// anyRow uses $1 only because the server wants to know its type.
	anyRow = `$1::oid IS NOT NULL`

	// rowBeforePath is true if the row was written before a step of the path $2. Steps before the table's
	// creation don't count. A negative age is that of a very old transaction.
	rowBeforePath = `EXISTS (SELECT FROM unnest(string_to_array($2, ',')) step, CAST(split_part(step, ':', 1) AS xid) writer WHERE CASE
		WHEN r.xmin = writer THEN r.cmin::text::int8 < split_part(step, ':', 2)::int8
		ELSE age(writer) >= 0 AND age(` + creatorSQL + `) NOT BETWEEN 0 AND age(writer) AND age(r.xmin) NOT BETWEEN 0 AND age(writer) END)`

	// rowBeforeAlter is true unless the row was written after the last change to a column.
	rowBeforeAlter = `age(r.xmin) NOT BETWEEN 0 AND (SELECT min(age(xmin)) - 1 FROM pg_attribute WHERE attrelid = $1 AND age(xmin) >= 0)`

	// rewrittenRow is true if the row was written by a transaction that altered the table. VACUUM FULL and
	// CLUSTER keep the transaction of each row.
	rewrittenRow = `r.xmin <> ` + creatorSQL + ` AND r.xmin = ANY (ARRAY(SELECT xmin FROM pg_attribute WHERE attrelid = $1
		UNION ALL SELECT xmin FROM pg_class WHERE oid = $1 OR oid IN (SELECT indexrelid FROM pg_index WHERE indrelid = $1)))`
)

// mayHaveRow reports whether a row meets a condition, or the role can't tell.
func (m *member) mayHaveRow(ctx context.Context, conn *pgx.Conn, condition string, args ...any) (found bool, err error) {
	var seesAll bool
	err = conn.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_class c WHERE c.oid = $1
		AND has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(c.relnamespace, 'USAGE') AND NOT `+dial.HidesRowsSQL+`)`, m.oid).Scan(&seesAll)
	if err != nil || !seesAll {
		return true, err
	}

	err = conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM ONLY "+m.name+" r WHERE "+condition+")", append([]any{m.oid}, args...)...).Scan(&found)
	return found, err
}
