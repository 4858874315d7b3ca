//go:build servers

package histories

import (
	"slices"
	"strings"
)

// table describes a table or a partition of the source.
type table struct {
	name string
	// id survives a rename in PostgreSQL. In MySQL, it is the name.
	id string
	// parent is set for a partition in PostgreSQL.
	parent        string
	isPartitioned bool
	// lacksIdentity says that PostgreSQL can't log its updates.
	lacksIdentity bool
	keyConstraint string
	columns       []column
}

type column struct {
	name, sqlType                  string
	isGenerated, isKey, isNullable bool
}

// stored returns the columns that aren't generated.
func (t table) stored() []column {
	return filter(t.columns, func(c column) bool { return !c.isGenerated })
}

func (t table) key() []column { return filter(t.columns, func(c column) bool { return c.isKey }) }

func namesOf(columns []column) (names []string) {
	for _, column := range columns {
		names = append(names, column.name)
	}

	return names
}

func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return !keep(item) })
}

// is reports whether the name of the type starts with one of the prefixes.
func (c column) is(prefixes ...string) bool { return startsWith(c.sqlType, prefixes...) }

func (c column) isInteger() bool { return c.is("int", "bigint", "smallint") }

func (c column) isEnum() bool { return c.is("enum") }

func startsWith(text string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(text, prefix) })
}

// postgresCatalog spells an enum as MySQL does, followed by its name.
const postgresCatalog = `SELECT relname, c.oid, coalesce((SELECT inhparent::regclass::text FROM pg_inherits WHERE inhrelid = c.oid), ''), (relkind = 'p')::int,
	(relreplident <> 'f' AND pg_get_replica_identity_index(c.oid) IS NULL AND relkind = 'r')::int, coalesce(conname, ''), attname,
	concat((SELECT 'enum(' || string_agg(quote_literal(enumlabel), ',' ORDER BY enumsortorder) || ') ' FROM pg_enum WHERE enumtypid = atttypid), format_type(atttypid, atttypmod)),
	(attgenerated <> '')::int, (attnum = ANY (conkey))::int, (NOT attnotnull)::int
FROM pg_class c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped LEFT JOIN pg_constraint ON conrelid = c.oid AND contype = 'p'
WHERE c.oid >= 16384 AND relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p') ORDER BY relname, attnum`

const mysqlCatalog = `SELECT table_name, table_name, '',
	table_name IN (SELECT table_name FROM information_schema.tables WHERE table_schema = database() AND create_options LIKE '%partitioned%'), 0, '',
	column_name, column_type, coalesce(generation_expression, '') <> '', column_key = 'PRI', is_nullable = 'YES'
FROM information_schema.columns WHERE table_schema = database() ORDER BY table_name, ordinal_position`

func (d *database) catalog() (tables []table, err error) {
	query := postgresCatalog
	if d.isMySQL() {
		query = mysqlCatalog
	}

	result, err := d.query(query)
	for i, row := range result.rows {
		if i == 0 || row[0] != result.rows[i-1][0] {
			tables = append(tables, table{name: row[0], id: row[1], parent: row[2], isPartitioned: row[3] == "1", lacksIdentity: row[4] == "1", keyConstraint: row[5]})
		}

		last := &tables[len(tables)-1]
		last.columns = append(last.columns, column{name: row[6], sqlType: row[7], isGenerated: row[8] == "1", isKey: row[9] == "1", isNullable: row[10] == "1"})
	}

	return tables, err
}
