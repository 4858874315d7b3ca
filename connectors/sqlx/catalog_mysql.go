package sqlx

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/message"
)

// mysqlReader is the catalogReader of MySQL.
type mysqlReader struct{}

func (r mysqlReader) readTable(ctx context.Context, conn *sql.Conn, name tableName) (*table, error) {
	return scanTable(ctx, conn, r, dialectMySQL, name)
}

func (mysqlReader) columnsSQL() string {
	return `SELECT column_name, column_type, column_default, extra FROM information_schema.columns
		WHERE table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND table_name = ? ORDER BY ordinal_position`
}

func (mysqlReader) newColumn(name, typ, properties string, hasDefault bool) (tableColumn, bool) {
	described := mysql.DescribeColumn(name, typ)
	if members, isSet := strings.CutPrefix(typ, "set("); isSet {
		described.Labels = mysql.DescribeColumn(name, "enum("+members).Labels
	}

	column := tableColumn{name: name, typ: columnType{column: &described}, noDefault: !hasDefault && !strings.Contains(properties, "auto_increment")}
	column.isComputed = slices.ContainsFunc([]string{"virtual", "stored", "persistent"}, func(word string) bool { return strings.Contains(properties, word) })
	column.isInvisible = strings.Contains(properties, "invisible")
	return column, true
}

// completeTypes finds the JSON columns of MariaDB, which are longtext with a check.
func (mysqlReader) completeTypes(ctx context.Context, conn *sql.Conn, t *table) error {
	if !slices.ContainsFunc(t.columns, func(column tableColumn) bool { return column.typ.column.Native == "longtext" }) {
		return nil
	}

	var name, definition string
	if err := conn.QueryRowContext(ctx, "SHOW CREATE TABLE "+t.name).Scan(&name, &definition); mysql.IsLost(err) {
		return err
	} else if err != nil {
		return nil // a view, or the user has rights only on columns: the check still refuses what isn't JSON
	}

	for _, column := range t.columns {
		if column.typ.column.Native == "longtext" && strings.Contains(definition, "CHECK (json_valid("+dialectMySQL.quoteNames(column.name)+"))") {
			column.typ.column.Type = message.TypeJSON
		}
	}

	return nil
}

func (mysqlReader) checkTable(ctx context.Context, conn *sql.Conn, name tableName) error {
	var engine, transactions string
	err := conn.QueryRowContext(ctx, `SELECT t.engine, e.transactions FROM information_schema.tables t JOIN information_schema.engines e ON e.engine = t.engine
		WHERE t.table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND t.table_name = ?`, name.schema, name.table).Scan(&engine, &transactions)
	switch {
	case errors.Is(err, sql.ErrNoRows): // a view
		return nil
	case err == nil && transactions != "YES":
		return connectors.Permanent(fmt.Errorf("the engine %s has no transactions, so a crash would leave half of a batch", engine),
			"ALTER TABLE "+dialectMySQL.quoteTable(name)+" ENGINE = InnoDB")
	}

	return err
}

func (mysqlReader) uniqueKeys(ctx context.Context, conn *sql.Conn, name tableName) ([]uniqueKey, error) {
	return scanKeys(sqlrows.Query(ctx, conn, `SELECT s.index_name, COALESCE(s.column_name, ''), s.sub_part IS NOT NULL, COALESCE(c.extra LIKE '%auto_increment%', 0)
		FROM information_schema.statistics s LEFT JOIN information_schema.columns c
			ON c.table_schema = s.table_schema AND c.table_name = s.table_name AND c.column_name = s.column_name
		WHERE s.table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND s.table_name = ? AND s.non_unique = 0 ORDER BY s.index_name, s.seq_in_index`, name.schema, name.table))
}
