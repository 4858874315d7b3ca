package sqltarget

import (
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/message"
)

// Syntax writes the names and values of a system.
type Syntax struct {
	sqltext.Dialect
	System message.System
	// insert and update begin a statement that fails at a conflict. A table of SQLite may ask for something else.
	insert, update string
	// nullSafeEquals is the comparison for which NULL equals NULL.
	nullSafeEquals string
}

// The syntax of each system.
var (
	MySQL  = Syntax{Dialect: sqltext.MySQL, System: message.SystemMySQL, insert: "INSERT INTO ", update: "UPDATE ", nullSafeEquals: " <=> "}
	SQLite = Syntax{Dialect: sqltext.SQLite, System: message.SystemSQLite, insert: "INSERT OR ABORT INTO ", update: "UPDATE OR ABORT ", nullSafeEquals: " IS "}
)

func (s *Syntax) isMySQL() bool { return s.System == message.SystemMySQL }

// QuotePlaced quotes the name that a table has in the target.
func (s *Syntax) QuotePlaced(name db.Name) string {
	if s.isMySQL() {
		return s.QuoteTable(name.Schema, name.Table)
	}

	return s.QuoteName(FlatName(name))
}

// QuoteColumns returns a list of some columns of a table.
func (s *Syntax) QuoteColumns(from *db.Table, columns []int) string {
	return JoinEach(columns, ", ", func(i int) string { return s.QuoteName(from.Columns[i].Name) })
}

// JoinEach formats the elements of a list, and joins them.
func JoinEach[T any](list []T, separator string, format func(T) string) string {
	parts := make([]string, len(list))
	for i, element := range list {
		parts[i] = format(element)
	}

	return strings.Join(parts, separator)
}
