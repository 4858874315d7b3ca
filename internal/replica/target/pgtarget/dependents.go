package pgtarget

import (
	"context"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// dependent is something that must be out of the way while a column gets a new type, or a table a new key.
type dependent struct {
	Drop   string
	Create []string
}

// affectedSQL has the table $1, the numbers of its columns $2, and its primary key if $3.
const affectedSQL = `t AS (SELECT $1::text::regclass::oid AS oid,
		ARRAY(SELECT attnum FROM pg_attribute WHERE attrelid = $1::text::regclass AND attname = ANY ($2::text[])) AS columns,
		(SELECT oid FROM pg_constraint WHERE conrelid = $1::text::regclass AND contype = 'p' AND $3) AS key)`

// viewsSQL lists the views in the order of their creation. A new view gets the default rights, which the old one may not have had.
const viewsSQL = `WITH RECURSIVE ` + affectedSQL + `,
	uses AS (SELECT ev_class AS view, refclassid, refobjid, refobjsubid FROM pg_depend JOIN pg_rewrite r ON classid = 'pg_rewrite'::regclass AND r.oid = objid
		WHERE ev_class <> refobjid AND rulename = '_RETURN' AND ev_class >= 16384),
	tree(oid, depth) AS (
		SELECT view, 0 FROM uses, t WHERE refclassid = 'pg_class'::regclass AND refobjid = t.oid AND refobjsubid = ANY (columns) OR refclassid = 'pg_constraint'::regclass AND refobjid = key
		UNION SELECT view, depth + 1 FROM tree JOIN uses ON refclassid = 'pg_class'::regclass AND refobjid = tree.oid WHERE depth < 100)
	SELECT format('DROP %s %s', kind, name) AS drop, ARRAY(SELECT step FROM (
		SELECT 1, format('CREATE %s %s%s AS%s%s', kind, name, ' WITH (' || array_to_string(reloptions, ', ') || ')', rtrim(pg_get_viewdef(c.oid), ';'), CASE WHEN NOT relispopulated THEN ' WITH NO DATA' END)
		UNION ALL SELECT DISTINCT 2, format('REVOKE ALL ON %s FROM %s', name, coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'))
			FROM pg_default_acl, aclexplode(defaclacl) WHERE defaclobjtype = 'r' AND grantee <> defaclrole
		UNION ALL SELECT 3, format('ALTER %s %s OWNER TO %s', kind, name, relowner::regrole)
		UNION ALL SELECT 4, format('GRANT %s%s ON %s TO %s%s', privilege_type, part, name, coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'), CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END)
			FROM (SELECT '', relacl UNION ALL SELECT format(' (%I)', attname), attacl FROM pg_attribute WHERE attrelid = c.oid) rights(part, list), aclexplode(list) WHERE grantee <> relowner
		UNION ALL SELECT 5, format('COMMENT ON %s IS %L', coalesce('COLUMN ' || name || '.' || quote_ident(attname), kind || ' ' || name), description)
			FROM pg_description LEFT JOIN pg_attribute ON attrelid = objoid AND attnum = objsubid WHERE classoid = 'pg_class'::regclass AND objoid = c.oid
		UNION ALL SELECT 5, format('ALTER VIEW %s ALTER %I SET DEFAULT %s', name, attname, pg_get_expr(adbin, adrelid))
			FROM pg_attrdef JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum WHERE adrelid = c.oid
		UNION ALL SELECT 5, pg_get_indexdef(indexrelid) FROM pg_index WHERE indrelid = c.oid
		UNION ALL SELECT 5, pg_get_triggerdef(oid) FROM pg_trigger WHERE tgrelid = c.oid
		UNION ALL SELECT 5, rtrim(pg_get_ruledef(oid), ';') FROM pg_rewrite WHERE ev_class = c.oid AND rulename <> '_RETURN') steps(n, step) ORDER BY n) AS create
	FROM (SELECT oid, max(depth) AS depth FROM tree GROUP BY oid) found JOIN pg_class c USING (oid),
		LATERAL (SELECT format('%s.%I', relnamespace::regnamespace, relname) AS name, CASE relkind WHEN 'm' THEN 'MATERIALIZED VIEW' ELSE 'VIEW' END AS kind) named
	ORDER BY depth, c.oid`

// foreignKeysSQL lists those on the columns, and with $3 all that refer to the table.
const foreignKeysSQL = `WITH ` + affectedSQL + `
	SELECT format('ALTER TABLE %s DROP CONSTRAINT IF EXISTS %I', conrelid::regclass, conname) AS drop,
		ARRAY[format('ALTER TABLE %s ADD CONSTRAINT %I %s', conrelid::regclass, conname, pg_get_constraintdef(c.oid))] AS create
	FROM t, pg_constraint c WHERE contype = 'f' AND conparentid = 0 AND (conrelid = t.oid AND conkey && columns OR confrelid = t.oid AND ($3 OR confkey && columns)) ORDER BY c.oid`

// rulesSQL lists the checks, defaults and indexes on the columns that may not work with another type, or with NULL.
const rulesSQL = `WITH ` + affectedSQL + `
	SELECT format('ALTER TABLE %s DROP CONSTRAINT %I', $1, conname) AS drop FROM t, pg_constraint WHERE conrelid = t.oid AND contype IN ('c', 'x') AND conkey && columns
	UNION ALL SELECT format('ALTER TABLE %s ALTER COLUMN %I DROP %s', $1, attname, CASE WHEN atthasdef THEN 'DEFAULT' ELSE 'IDENTITY' END)
		FROM t, pg_attribute WHERE attrelid = t.oid AND attnum = ANY (columns) AND (atthasdef OR attidentity <> '')
	UNION ALL SELECT DISTINCT 'DROP INDEX ' || indexrelid::regclass FROM t, pg_index JOIN pg_depend ON classid = 'pg_class'::regclass AND objid = indexrelid
		WHERE refclassid = classid AND refobjid = t.oid AND refobjsubid = ANY (columns) AND (indexprs IS NOT NULL OR indpred IS NOT NULL
			OR EXISTS (SELECT FROM pg_opclass WHERE oid = ANY (indclass) AND (NOT opcdefault OR opcmethod <> 403)))`

// findDependents returns the statements that drop the results of a query, and those that create them again.
func (s *session) findDependents(ctx context.Context, query string, table db.Name, columns []string, withKey bool) (drop, create []string, err error) {
	var found []dependent
	err = postgres.QueryJSON(ctx, s.conn, &found, query, s.quoted(table), columns, withKey)
	for _, next := range found {
		drop, create = append(drop, next.Drop), append(create, next.Create...)
	}

	slices.Reverse(drop)
	return drop, create, err
}
