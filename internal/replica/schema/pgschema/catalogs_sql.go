package pgschema

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/internal/lib/lists"
)

// objectsSQL lists the objects of all catalogs. It looks up their details in scalar subqueries, which use an index even
// if the statistics of the catalog are stale. The comment of an extension comes with its version.
var objectsSQL = sync.OnceValue(func() string {
	catalogs := slices.Concat(relationCatalogs, otherCatalogs, databaseCatalogs)
	selects := lists.Map(append(catalogs, unknownCatalog(catalogs)), catalog.selectSQL)

	return `SELECT class, oid, number, coalesce(kind, i.type), coalesce(o.identity, i.identity), coalesce((parse_ident(i.schema))[1], ''), o.name, parentclass, parent, ` +
		texts(`properties || jsonb_build_object(
			'comment', (SELECT description FROM pg_description WHERE objoid = o.oid AND classoid = class AND objsubid = number AND class <> 'pg_extension'::regclass),
			'security labels', (SELECT string_agg(provider || ': ' || label, ', ' ORDER BY provider) FROM pg_seclabel WHERE objoid = o.oid AND classoid = class AND objsubid = number))`) +
		`, ` + texts("facts") + `
		FROM (` + strings.Join(selects, "\nUNION ALL ") + ` OFFSET 0) o(class, oid, number, kind, identity, name, parentclass, parent, properties, facts)
		LEFT JOIN pg_identify_object(nullif(class, 0), oid, number) i ON true
		WHERE coalesce(o.identity, i.identity) IS NOT NULL AND coalesce(i.schema, '') !~ '^"(pg_temp|pg_toast|information_schema")'
		ORDER BY parent <> 0, number, coalesce(o.identity, i.identity) COLLATE "C", class`
})

func (c catalog) selectSQL() string {
	class, oid := cmp.Or(c.class, "x.tableoid"), cmp.Or(c.oid, "x.oid")
	properties, facts := "jsonb_build_object("+c.properties+")", "jsonb_build_object("+c.facts+")"
	if c.isRare {
		properties = "(j - ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = x.tableoid AND atttypid IN ('oid'::regtype, 'aclitem[]'::regtype))) || " + properties
	}

	if c.owner != "" {
		properties += " || jsonb_build_object('owner', " + c.owner + "::regrole)"
		facts += " || jsonb_build_object('alterable', pg_has_role(" + c.owner + ", 'USAGE'))"
	}

	if c.acl != "" {
		initial := "acldefault('" + c.aclKind + "', " + c.owner + ")"
		properties += " || jsonb_build_object('rights', CASE WHEN NOT (" + c.acl + " @> " + initial + " AND " + c.acl + " <@ " + initial + ") THEN coalesce(" + rights(c.acl, c.owner) + ", 'nobody') END)"
	}

	return fmt.Sprintf(`SELECT %s::oid, %s::oid, %s::int, %s::text, %s::text COLLATE "C", %s::text COLLATE "C", '%s'::regclass::oid, %s::oid, %s, %s
		FROM %s x CROSS JOIN LATERAL (SELECT to_jsonb(x) AS j) whole %s WHERE (%s) AND NOT %s`,
		class, oid, cmp.Or(c.number, "0"), cmp.Or(c.kind, "NULL"), cmp.Or(c.identity, "NULL"), cmp.Or(c.name, "''"), cmp.Or(c.parentClass, "pg_class"), cmp.Or(c.parent, "0"),
		properties, facts, c.table, c.join, cmp.Or(c.where, isOfUser), isOfExtension(class, oid))
}

// texts turns the values of a JSON object into text, and leaves out those that are empty or false.
func texts(object string) string {
	return `(SELECT coalesce(json_object_agg(key, value #>> '{}'), '{}') FROM jsonb_each(jsonb_strip_nulls(` + object + `)) WHERE value NOT IN ('false', '""'))`
}

// ifKnown is a column of x, or NULL in a version without it. Unlike j, it keeps the type and costs little.
func ifKnown(column, ofType string) string {
	return "(SELECT (SELECT " + column + " FROM (SELECT x.*) known) FROM (SELECT NULL::" + ofType + " AS " + column + ") absent)"
}

func isOfExtension(class, oid string) string {
	return "((" + class + "::oid, " + oid + "::oid) IN (SELECT classid, objid FROM pg_depend WHERE deptype = 'e'))"
}

// rights lists an ACL as "SELECT TO a, UPDATE TO a". It doesn't name the owner, who is a property of its own.
func rights(acl, owner string) string {
	return sorted(`ARRAY(SELECT concat(privilege_type, ' TO ', CASE grantee WHEN 0 THEN 'PUBLIC' WHEN ` + owner + ` THEN 'OWNER' ELSE grantee::regrole::text END,
		CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END, ' GRANTED BY ' || nullif(grantor, ` + owner + `)::regrole) FROM aclexplode(CASE WHEN cardinality(` + acl + `) > 0 THEN ` + acl + ` END))`)
}

func sorted(array string) string {
	return `(SELECT string_agg(item, ', ' ORDER BY item COLLATE "C") FROM unnest(` + array + `) item)`
}

func named(table, oid string) string {
	return "(pg_identify_object('" + table + "'::regclass, nullif(" + oid + ", 0), 0)).identity"
}

func firing(column string) string {
	return "CASE " + column + " WHEN 'D' THEN 'DISABLE' WHEN 'R' THEN 'ENABLE REPLICA' WHEN 'A' THEN 'ENABLE ALWAYS' ELSE 'ENABLE' END"
}

// locale gives en_US.utf8 and en_US.UTF-8 one spelling.
func locale(column string) string {
	return "regexp_replace(replace(" + column + ", 'POSIX', 'C'), 'utf-?8', 'UTF-8', 'i')"
}
