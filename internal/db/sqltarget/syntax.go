package sqltarget

import (
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/message"
)

// syntax writes the names and values of a system.
type syntax struct {
	sqltext.Dialect
	system message.System
	// insert and update begin a statement that fails at a conflict. A table of SQLite may ask for something else.
	insert, update string
	// nullSafeEquals is the comparison for which NULL equals NULL.
	nullSafeEquals string
}

var (
	mysqlSyntax  = syntax{Dialect: sqltext.MySQL, system: message.SystemMySQL, insert: "INSERT INTO ", update: "UPDATE ", nullSafeEquals: " <=> "}
	sqliteSyntax = syntax{Dialect: sqltext.SQLite, system: message.SystemSQLite, insert: "INSERT OR ABORT INTO ", update: "UPDATE OR ABORT ", nullSafeEquals: " IS "}
)

func (s *syntax) isMySQL() bool { return s.system == message.SystemMySQL }

func (s *syntax) quoteTable(name db.Name) string {
	if s.isMySQL() {
		return s.QuoteTable(name.Schema, name.Table)
	}

	return s.QuoteName(flatName(name))
}

// flatName returns the name of a table in a database without schemas.
func flatName(name db.Name) string {
	if name.Schema == "" {
		return name.Table
	}

	return name.Schema + "_" + name.Table
}

// quoteColumns returns a list of some columns of a table.
func (s *syntax) quoteColumns(from *db.Table, columns []int) string {
	return joinEach(columns, ", ", func(i int) string { return s.QuoteName(from.Columns[i].Name) })
}

func joinEach[T any](list []T, separator string, format func(T) string) string {
	parts := make([]string, len(list))
	for i, element := range list {
		parts[i] = format(element)
	}

	return strings.Join(parts, separator)
}
