package clickhouse

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/message"
)

// table is an existing table.
type table struct {
	columns []dial.Column
	// These are in the words of the server.
	engine, sortingKey, definition string
}

// readColumns returns the columns that an insert can write, without our own.
func (t *target) readColumns(ctx context.Context, name db.Name) ([]dial.Column, error) {
	text, err := t.query(ctx, "DESCRIBE TABLE "+t.quoteTable(name)+" FORMAT JSONEachRow")
	if err != nil {
		return nil, err
	}

	columns, err := dial.ParseDescription(text)
	return slices.DeleteFunc(columns, func(column dial.Column) bool {
		return column.Name == versionColumn || column.Name == deletedColumn || column.Default != "" && column.Default != "DEFAULT"
	}), err
}

// readTable returns nil if there is no such table.
func (t *target) readTable(ctx context.Context, name db.Name) (found *table, err error) {
	columns, err := t.readColumns(ctx, name)
	if isMissing(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}

	rows := fmt.Sprintf("FROM system.tables WHERE database = %s AND name = %s", quoteText(t.databaseOf(name)), quoteText(name.Table))
	err = t.selectRows(ctx, []string{"engine_full", "sorting_key", "create_table_query"}, rows, func(row db.Row) error {
		found = &table{columns: columns, engine: string(unquote(row[0])), sortingKey: string(unquote(row[1])), definition: string(unquote(row[2]))}
		return nil
	})

	return found, err
}

func (t *target) readExisting(ctx context.Context, name db.Name) (*table, error) {
	existing, err := t.readTable(ctx, name)
	if existing == nil && err == nil {
		err = errors.New("the table doesn't exist")
	}

	return existing, err
}

func (t *target) hasTable(ctx context.Context, name db.Name) (bool, error) {
	count, err := t.queryNumber(ctx, fmt.Sprintf("SELECT count() FROM system.tables WHERE database = %s AND name = %s", quoteText(t.databaseOf(name)), quoteText(name.Table)))
	return count > 0, err
}

func (t *target) hasDatabase(ctx context.Context, name string) (bool, error) {
	count, err := t.queryNumber(ctx, "SELECT count() FROM system.databases WHERE name = "+quoteText(name))
	return count > 0, err
}

func findColumn(columns []dial.Column, name string) int {
	return slices.IndexFunc(columns, func(column dial.Column) bool { return column.Name == name })
}

// key returns the columns of the sorting key, or nil if it has an expression.
func (t *table) key() (key []int) {
	rest := t.sortingKey
	if strings.HasPrefix(rest, "(") { // newer servers keep them around a single column
		rest = strings.TrimSuffix(rest[1:], ")")
	}

	rest += ", "
	for rest != "" {
		at := slices.IndexFunc(t.columns, func(column dial.Column) bool {
			after, ok := strings.CutPrefix(rest, quoteName(column.Name)+", ")
			if !ok && !strings.Contains(column.Name, ",") {
				after, ok = strings.CutPrefix(rest, column.Name+", ")
			}

			rest = after
			return ok
		})
		if at < 0 {
			return nil
		}

		key = append(key, at)
	}

	return key
}

// Describe implements db.Session.
func (s *session) Describe(ctx context.Context, name db.Name) (*db.Table, error) {
	found, err := s.readTable(ctx, name)
	if err != nil || found == nil {
		return nil, wrapError("look at table "+name.String(), err)
	}

	described := &db.Table{ID: name.String(), Name: name, System: message.SystemClickHouse, Key: found.key()}
	for _, column := range found.columns {
		described.Columns = append(described.Columns, db.Column{Column: describeColumn(column)})
	}

	return described, nil
}

// HasRows implements db.Session.
func (s *session) HasRows(ctx context.Context, name db.Name) (bool, error) {
	found, err := s.query(ctx, "SELECT 1 FROM "+s.quoteTable(name)+" FINAL LIMIT 1")
	return len(found) > 0, wrapError("read table "+name.String(), err)
}

// keyNames returns the quoted columns of a table's key, in its order.
func keyNames(from *db.Table) string {
	names := make([]string, len(from.Key))
	for i, column := range from.Key {
		names[i] = quoteName(from.Columns[column].Name)
	}

	return strings.Join(names, ", ")
}
