package pgsource

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// guard notices the migrations between two chunks that would make the second one wrong. Its functions of the server read
// the present catalog, even in an old snapshot.
type guard struct {
	lock, from string
	// isIntact is a condition: the table has its name and files, and its columns have their types.
	isIntact string
	// presentNames is an expression for the list of its columns, and names is the last known value.
	presentNames, names string
	// ownRows leaves out later partitions. One that is attached only for a while would leave its rows behind.
	ownRows string
}

func newGuard(table *db.Table, relation *postgres.Relation) *guard {
	storage := postgres.StorageOf(table)
	var leaves, files, numbers, types []string
	for leaf, file := range storage.Files {
		leaves, files = append(leaves, formatOID(leaf)), append(files, formatOID(file))
	}

	for _, column := range table.Columns {
		found := relation.Attribute(column.Name)
		numbers, types = append(numbers, fmt.Sprint(column.Number)), append(types, fmt.Sprintf("%d:%d:%d", column.Number, found.Type, found.Modifier))
	}

	g := &guard{lock: lockForReading(table), from: postgres.FromClause(table), names: postgres.QuoteColumns(table, postgres.AllColumns(table))}
	g.isIntact = fmt.Sprintf(`coalesce(to_regclass(%s) = %s, false)
		AND NOT EXISTS (SELECT FROM unnest(%s::oid[], %s::oid[]) u(leaf, file) WHERE pg_relation_filenode(leaf) <> file)
		AND ARRAY(SELECT concat_ws(':', attnum, atttypid, atttypmod) FROM pg_attribute WHERE attrelid = %[2]s) @> %[5]s`,
		postgres.QuoteText(postgres.QuoteName(table.Name)), table.ID, arrayOf(leaves), arrayOf(files), arrayOf(types))
	g.presentNames = fmt.Sprintf(`(SELECT coalesce(string_agg('"' || replace(object_names[3], '"', '""') || '"', ', ' ORDER BY place), '')
		FROM unnest(%s::int[]) WITH ORDINALITY u(number, place), pg_identify_object_as_address('pg_class'::regclass, %s, number))`, arrayOf(numbers), table.ID)

	if storage.IsPartitioned {
		g.ownRows = " AND tableoid = ANY (" + arrayOf(leaves) + "::oid[])"
	}

	return g
}

func arrayOf(elements []string) string { return "'{" + strings.Join(elements, ",") + "}'" }

// check returns statements without rows. They lock the table, and divide by zero unless the query means what it did.
func (g *guard) check() string {
	return g.lock + "SELECT WHERE 1 / CASE WHEN " + g.isIntact + " THEN (" + g.presentNames + " = " + postgres.QuoteText(g.names) + ")::int ELSE 0 END = 0; "
}

func (g *guard) query(condition string) string {
	return "SELECT " + g.names + " FROM " + g.from + " WHERE " + condition + g.ownRows
}

// followRenames reports whether a check has failed only because columns have new names.
func (g *guard) followRenames(ctx context.Context, conn *pgx.Conn) (isIntact bool, err error) {
	var names *string
	err = conn.QueryRow(ctx, "SELECT CASE WHEN "+g.isIntact+" THEN "+g.presentNames+" END", pgx.QueryExecModeExec).Scan(&names)
	if err != nil || names == nil {
		return false, err
	}

	g.names = *names
	return true, nil
}
