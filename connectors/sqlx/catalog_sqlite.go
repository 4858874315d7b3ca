package sqlx

import (
	"context"
	"database/sql"
	"strings"

	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
)

// sqliteReader is the catalogReader of SQLite.
type sqliteReader struct{}

func (r sqliteReader) readTable(ctx context.Context, conn *sql.Conn, name tableName) (*table, error) {
	return scanTable(ctx, conn, r, dialectSQLite, name)
}

func (sqliteReader) columnsSQL() string {
	return `SELECT name, type, dflt_value, hidden || ' ' || pk || ' ' || "notnull" FROM pragma_table_xinfo(?2, coalesce(nullif(?1, ''), 'main'))`
}

func (sqliteReader) newColumn(name, typ, properties string, hasDefault bool) (tableColumn, bool) {
	described := sqlite.DescribeColumn(name, typ)
	column := tableColumn{name: name, typ: columnType{column: &described}, noDefault: !hasDefault}
	return column, strings.HasPrefix(properties, "0 ")
}

func (sqliteReader) completeTypes(context.Context, *sql.Conn, *table) error { return nil }

func (sqliteReader) checkTable(context.Context, *sql.Conn, tableName) error { return nil }

func (sqliteReader) uniqueKeys(ctx context.Context, conn *sql.Conn, name tableName) ([]uniqueKey, error) {
	// An INTEGER PRIMARY KEY has no index.
	return scanKeys(sqlrows.Query(ctx, conn, `SELECT l.name, coalesce(i.name, ''), 0, 0 FROM pragma_index_list(?2, coalesce(nullif(?1, ''), 'main')) l, pragma_index_info(l.name, coalesce(nullif(?1, ''), 'main')) i
			WHERE l."unique" AND NOT l.partial
		UNION ALL SELECT ' primary key', name, 0, 0 FROM pragma_table_xinfo(?2, coalesce(nullif(?1, ''), 'main')) WHERE pk > 0
		ORDER BY 1`, name.schema, name.table))
}
