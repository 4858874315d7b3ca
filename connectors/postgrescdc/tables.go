package postgrescdc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
)

// copiedTable is a table of the publication, as the first copy reads it.
type copiedTable struct {
	*catalogTable
	relation *relation // has the published columns
	filter   string    // of the publication
	// selected are the published columns, and then those of the key that are not among them.
	selected   []string
	keyColumns []int          // in selected
	bounds     changes.Bounds // of the partition
	// copyName is the name that positions and ranges have for it. It stays if the table is renamed.
	copyName string
}

func (t copiedTable) nameAndKey() changes.Table {
	return changes.Table{Name: t.copyName, Key: t.keyNames()}
}

// copiedTables lists the tables of the publication in a stable order.
func (s *source) copiedTables(ctx context.Context, conn *pgx.Conn) ([]copiedTable, error) {
	// Before version 15, publications have no filters and no lists of columns.
	rows, _ := conn.Query(ctx, `SELECT c.oid, t.schemaname::text, t.tablename::text, c.relreplident = 'f', coalesce(to_jsonb(t)->>'rowfilter', 'true'), to_jsonb(t)->'attnames'
		FROM pg_publication_tables t JOIN pg_namespace n ON n.nspname = t.schemaname JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = t.tablename
		WHERE t.pubname = $1`, s.config.Publication)
	tables, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (t copiedTable, err error) {
		t.relation = &relation{}
		err = row.Scan(&t.relation.oid, &t.relation.schema, &t.relation.table, &t.relation.isFull, &t.filter, &t.selected)
		return t, err
	})
	if err != nil {
		return nil, s.wrapError("list the tables", err)
	}

	for i := range tables {
		table := &tables[i]
		if table.catalogTable, err = lookUpTable(ctx, conn, table.relation.oid); err != nil {
			return nil, s.wrapError("list the tables", err)
		}

		table.selectColumns(table.selected, dial.MajorVersion(conn) >= 18)
	}

	slices.SortFunc(tables, func(a, b copiedTable) int { return strings.Compare(a.QuotedName, b.QuotedName) })
	return tables, nil
}

// selectColumns chooses the columns that changes have, too. listed are those that the publication
// shows, if it does. Older servers list generated columns, although they never send them.
func (t *copiedTable) selectColumns(listed []string, sendsGenerated bool) {
	t.selected = nil
	for _, column := range t.Attributes {
		if listed != nil && !slices.Contains(listed, column.Name) || column.Generated && !sendsGenerated {
			continue
		}

		t.selected = append(t.selected, column.Name)
		t.relation.columns = append(t.relation.columns, relationColumn{
			ColumnType: dial.ColumnType{Name: column.Name, OID: column.Type, Modifier: column.Modifier}, baseType: t.typeOf(column.Name).Base,
		})
	}

	for _, column := range t.Key {
		if !slices.Contains(t.selected, column.Name) {
			t.selected = append(t.selected, column.Name)
		}

		t.keyColumns = append(t.keyColumns, slices.Index(t.selected, column.Name))
	}
}

// checkReadable checks that the role can read all rows of a table.
func (s *source) checkReadable(ctx context.Context, conn *pgx.Conn, table *copiedTable) error {
	operation := "copy " + table.QuotedName
	switch {
	case len(table.Key) == 0:
		return connectors.Permanent(s.describe("copy the tables", fmt.Errorf("%s has no primary key, so the copy could not resume", table.QuotedName)),
			"add one, or set consume: capture_new")
	case table.HidesRows:
		return connectors.Permanent(s.describe(operation, errors.New("row-level security may hide rows from the role")),
			"run ALTER ROLE "+dial.Quote(s.dial.User())+" BYPASSRLS, or give it a policy with USING (true)")
	}

	_, err := conn.Exec(ctx, table.lockSQL())
	return s.explainRead(table, err)
}

// lockSQL takes the lock of a reader. LOCK TABLE would need rights on all columns, also on those that are not published.
func (t *copiedTable) lockSQL() string {
	return "SELECT " + dial.QuoteList(t.selected) + " FROM " + t.from() + " LIMIT 0"
}

// explainRead is wrapError for a query of a table.
func (s *source) explainRead(table *copiedTable, err error) error {
	operation := "copy " + table.QuotedName
	switch dial.Code(err) {
	case dial.CodeNoRights:
		return connectors.Permanent(s.describe(operation, err),
			fmt.Sprintf("run GRANT SELECT ON %s TO %s; the role also needs USAGE on the schema", table.QuotedName, dial.Quote(s.dial.User())))
	case dial.CodeUndefinedTable, dial.CodeUndefinedColumn:
		err = errAltered
	}

	return s.wrapError(operation, err)
}

// checkCopy finds what would stop the first copy.
func (s *source) checkCopy(ctx context.Context, conn *pgx.Conn) error {
	return s.wrapError("check the tables", s.giveWay(ctx, conn, func(ctx context.Context) error {
		tables, err := s.copiedTables(ctx, conn)
		for i := 0; err == nil && i < len(tables); i++ {
			err = s.checkReadable(ctx, conn, &tables[i])
		}

		return err
	}))
}

// pageQuery reads the rows within the bounds that follow a key, or the first ones. It returns its parameters, too.
func (t *copiedTable) pageQuery(last changes.RowKey, limit int) (query string, values [][]byte, types []uint32) {
	where := "(" + t.filter + ")"
	if after := t.bounds.Start(last); after != nil {
		where += " AND " + t.afterKey()
		values, types, _ = t.bindKey(after)
	}

	if t.bounds.Until != nil {
		where += " AND " + t.compareKey("<", "<=", len(values))
		untilValues, untilTypes, _ := t.bindKey(t.bounds.Until)
		values, types = append(values, untilValues...), append(types, untilTypes...)
	}

	query = fmt.Sprintf("SELECT %s FROM %s WHERE %s ORDER BY %s LIMIT %d", dial.QuoteList(t.selected), t.from(), where, dial.QuoteList(t.keyNames()), limit)
	return query, values, types
}

// from names the table without the tables that inherit from it. They are published on their own.
func (t *catalogTable) from() string {
	if t.IsPartitioned {
		return t.QuotedName
	}

	return "ONLY " + t.QuotedName
}

// afterKey returns the condition for the rows after the key in the first parameters.
func (t *catalogTable) afterKey() string { return t.compareKey(">", ">", 0) }

// compareKey compares the key, like ORDER BY, with the parameters that follow the skipped ones. direction
// is < or >, and comparison is the same with or without =.
func (t *catalogTable) compareKey(direction, comparison string, skipped int) string {
	columns, places := make([]string, len(t.Key)), make([]string, len(t.Key))
	for i, column := range t.Key {
		columns[i], places[i] = dial.Quote(column.Name), "$"+strconv.Itoa(skipped+i+1)
		if facts := t.typeOf(column.Name); facts.Labels != nil && facts.Base != facts.OID {
			columns[i] += "::" + facts.Cast // a domain over an enum has no operators
		}
	}

	if !slices.ContainsFunc(t.Key, func(column dial.KeyColumn) bool { return column.OperatorSchema != "pg_catalog" }) {
		return "(" + strings.Join(columns, ", ") + ") " + comparison + " (" + strings.Join(places, ", ") + ")"
	}

	// The operators of an extension may be outside the search path. A plain > would then compare a
	// type such as citext as text.
	compare := func(i int, operator string) string {
		return fmt.Sprintf("%s OPERATOR(%s.%s) %s", columns[i], t.Key[i].OperatorSchema, operator, places[i])
	}
	condition := compare(len(t.Key)-1, comparison)
	for i := len(t.Key) - 2; i >= 0; i-- {
		condition = fmt.Sprintf("%s AND (%s OR %s)", compare(i, direction+"="), compare(i, direction), condition)
	}

	return condition
}

// bindKey returns the values of a key with the types of their columns. ok is false if the key has
// other columns than that of the table.
func (t *catalogTable) bindKey(key changes.RowKey) (values [][]byte, types []uint32, ok bool) {
	for _, column := range t.Key {
		value, ok := key[column.Name]
		if !ok {
			return nil, nil, false
		}

		values, types = append(values, []byte(value)), append(types, t.typeOf(column.Name).Base)
	}

	return values, types, len(key) == len(t.Key) && len(key) > 0
}
