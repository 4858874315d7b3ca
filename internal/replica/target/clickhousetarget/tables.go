package clickhousetarget

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/message"
)

// table is an existing table.
type table struct {
	columns []clickhouse.Column
	engine  clickhouse.Engine
	// definition is in the words of the server.
	definition string
}

// readColumns returns the columns that an insert can write, without our own.
func (t *target) readColumns(ctx context.Context, name db.Name) ([]clickhouse.Column, error) {
	text, err := t.client.Describe(ctx, t.quoteTable(name))
	if err != nil {
		return nil, err
	}

	columns, err := clickhouse.ParseDescription(text)
	return slices.DeleteFunc(columns, func(column clickhouse.Column) bool {
		return column.Name == versionColumn || column.Name == deletedColumn || column.Default != "" && column.Default != "DEFAULT"
	}), err
}

// readTable returns nil if there is no such table.
func (t *target) readTable(ctx context.Context, name db.Name) (*table, error) {
	columns, err := t.readColumns(ctx, name)
	if isMissing(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}

	definition, err := t.client.ShowCreate(ctx, t.quoteTable(name))
	if err != nil {
		return nil, err
	}

	return &table{columns: columns, engine: clickhouse.ParseEngine(definition), definition: definition}, nil
}

func (t *target) readExisting(ctx context.Context, name db.Name) (*table, error) {
	existing, err := t.readTable(ctx, name)
	if existing == nil && err == nil {
		err = errors.New("the table doesn't exist")
	}

	return existing, err
}

func (t *target) hasTable(ctx context.Context, name db.Name) (bool, error) {
	count, err := t.queryNumber(ctx, fmt.Sprintf("SELECT count() FROM system.tables WHERE database = %s AND name = %s", clickhouse.QuoteText(t.databaseOf(name)), clickhouse.QuoteText(name.Table)))
	return count > 0, err
}

func (t *target) hasDatabase(ctx context.Context, name string) (bool, error) {
	count, err := t.queryNumber(ctx, "SELECT count() FROM system.databases WHERE name = "+clickhouse.QuoteText(name))
	return count > 0, err
}

func findColumn(columns []clickhouse.Column, name string) int {
	return slices.IndexFunc(columns, func(column clickhouse.Column) bool { return column.Name == name })
}

// key returns the columns of the sorting key, or nil if it has an expression.
func (t *table) key() (key []int) {
	for _, name := range t.engine.KeyColumns() {
		at := findColumn(t.columns, name)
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
		names[i] = clickhouse.QuoteName(from.Columns[column].Name)
	}

	return strings.Join(names, ", ")
}
