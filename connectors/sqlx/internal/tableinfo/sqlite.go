package tableinfo

import (
	"context"
	"database/sql"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/sqlite"
)

// SQLite is the Reader of SQLite.
type SQLite struct{}

// ReadTable implements Reader.
func (SQLite) ReadTable(ctx context.Context, conn *sql.Conn, name dialect.TableName) (*Table, error) {
	found, err := sqlite.ReadTable(ctx, conn, name.Schema, name.Table)
	if err != nil {
		return nil, err
	}

	return sqliteTable(name, found)
}

// ReadColumns implements Reader.
func (SQLite) ReadColumns(ctx context.Context, conn *sql.Conn, name dialect.TableName) (*Table, error) {
	found, err := sqlite.ReadColumns(ctx, conn, name.Schema, name.Table)
	if err != nil {
		return nil, err
	}

	return sqliteTable(name, found)
}

func sqliteTable(name dialect.TableName, found *sqlite.Table) (*Table, error) {
	if found == nil {
		return nil, dialect.MissingTable(name)
	}

	var columns []Column
	var generated []string
	digest := fnv.New64a()
	for _, c := range found.Columns {
		fmt.Fprintf(digest, "%q %q %q %t %t %d\n", c.Name, c.Native, c.Default.String, c.IsComputed, c.IsRequired, slices.Index(found.Key, c.Name))
		if c.IsComputed {
			generated = append(generated, c.Name)
		} else {
			columns = append(columns, Column{Name: c.Name, Type: ColumnType{Column: &c.Column}, NoDefault: isNoDefault(c.Default), IsRequired: c.IsRequired})
		}
	}

	var keys []UniqueKey
	for _, index := range found.Indexes {
		if index.IsUnique && !index.IsPartial {
			keys = append(keys, UniqueKey{Columns: index.Columns, Covered: index.Columns})
		}
	}

	table, err := newLiteralTable(dialect.SQLite, name, columns, keys, digest.Sum64())
	if err == nil {
		table.Generated = generated
	}

	return table, err
}
