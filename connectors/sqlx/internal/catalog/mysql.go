package catalog

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/message"
)

// MySQL is the Reader of MySQL.
type MySQL struct{}

func (r MySQL) ReadTable(ctx context.Context, conn *sql.Conn, name dialect.TableName) (*Table, error) {
	return scanTable(ctx, conn, r, dialect.MySQL, name)
}

func (MySQL) columnsSQL() string {
	return `SELECT column_name, column_type, column_default, extra FROM information_schema.columns
		WHERE table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND table_name = ? ORDER BY ordinal_position`
}

func (MySQL) NewColumn(name, typ, properties string, hasDefault bool) (Column, bool) {
	described := mysql.DescribeColumn(name, typ)
	if members, isSet := strings.CutPrefix(typ, "set("); isSet {
		described.Labels = mysql.DescribeColumn(name, "enum("+members).Labels
	}

	column := Column{Name: name, Type: ColumnType{Column: &described}, NoDefault: !hasDefault && !strings.Contains(properties, "auto_increment")}
	column.isComputed = slices.ContainsFunc([]string{"virtual", "stored", "persistent"}, func(word string) bool { return strings.Contains(properties, word) })
	column.isInvisible = strings.Contains(properties, "invisible")
	return column, true
}

// CompleteTypes finds the JSON columns of MariaDB, which are longtext with a check.
func (MySQL) CompleteTypes(ctx context.Context, conn *sql.Conn, t *Table) error {
	if !slices.ContainsFunc(t.Columns, func(column Column) bool { return column.Type.Column.Native == "longtext" }) {
		return nil
	}

	var name, definition string
	if err := conn.QueryRowContext(ctx, "SHOW CREATE TABLE "+t.Name).Scan(&name, &definition); mysql.IsLost(err) {
		return err
	} else if err != nil {
		return nil // a view, or the user has rights only on columns: the check still refuses what isn't JSON
	}

	for _, column := range t.Columns {
		if column.Type.Column.Native == "longtext" && strings.Contains(definition, "CHECK (json_valid("+dialect.MySQL.QuoteNames(column.Name)+"))") {
			column.Type.Column.Type = message.TypeJSON
		}
	}

	return nil
}

func (MySQL) CheckTable(ctx context.Context, conn *sql.Conn, name dialect.TableName) error {
	var engine, transactions string
	err := conn.QueryRowContext(ctx, `SELECT t.engine, e.transactions FROM information_schema.tables t JOIN information_schema.engines e ON e.engine = t.engine
		WHERE t.table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND t.table_name = ?`, name.Schema, name.Table).Scan(&engine, &transactions)
	switch {
	case errors.Is(err, sql.ErrNoRows): // a view
		return nil
	case err == nil && transactions != "YES":
		return connectors.Permanent(fmt.Errorf("the engine %s has no transactions, so a crash would leave half of a batch", engine),
			"ALTER TABLE "+dialect.MySQL.QuoteTable(name)+" ENGINE = InnoDB")
	}

	return err
}

func (MySQL) UniqueKeys(ctx context.Context, conn *sql.Conn, name dialect.TableName) ([]UniqueKey, error) {
	return scanKeys(sqlrows.Query(ctx, conn, `SELECT s.index_name, COALESCE(s.column_name, ''), s.sub_part IS NOT NULL, COALESCE(c.extra LIKE '%auto_increment%', 0)
		FROM information_schema.statistics s LEFT JOIN information_schema.columns c
			ON c.table_schema = s.table_schema AND c.table_name = s.table_name AND c.column_name = s.column_name
		WHERE s.table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND s.table_name = ? AND s.non_unique = 0 ORDER BY s.index_name, s.seq_in_index`, name.Schema, name.Table))
}
