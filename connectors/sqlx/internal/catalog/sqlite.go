package catalog

import (
	"context"
	"database/sql"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
)

// SQLite is the Reader of SQLite.
type SQLite struct{}

func (r SQLite) ReadTable(ctx context.Context, conn *sql.Conn, name dialect.TableName) (*Table, error) {
	return scanTable(ctx, conn, r, dialect.SQLite, name)
}

func (SQLite) columnsSQL() string {
	return `SELECT name, type, dflt_value, hidden || ' ' || pk || ' ' || "notnull" FROM pragma_table_xinfo(?2, coalesce(nullif(?1, ''), 'main'))`
}

func (SQLite) NewColumn(name, typ, properties string, hasDefault bool) (Column, bool) {
	described := sqlite.DescribeColumn(name, typ)
	column := Column{Name: name, Type: ColumnType{Column: &described}, NoDefault: !hasDefault}
	return column, strings.HasPrefix(properties, "0 ")
}

func (SQLite) CompleteTypes(context.Context, *sql.Conn, *Table) error { return nil }

func (SQLite) CheckTable(context.Context, *sql.Conn, dialect.TableName) error { return nil }

func (SQLite) UniqueKeys(ctx context.Context, conn *sql.Conn, name dialect.TableName) ([]UniqueKey, error) {
	// An INTEGER PRIMARY KEY has no index.
	return scanKeys(sqlrows.Query(ctx, conn, `SELECT l.name, coalesce(i.name, ''), 0, 0 FROM pragma_index_list(?2, coalesce(nullif(?1, ''), 'main')) l, pragma_index_info(l.name, coalesce(nullif(?1, ''), 'main')) i
			WHERE l."unique" AND NOT l.partial
		UNION ALL SELECT ' primary key', name, 0, 0 FROM pragma_table_xinfo(?2, coalesce(nullif(?1, ''), 'main')) WHERE pk > 0
		ORDER BY 1`, name.Schema, name.Table))
}
