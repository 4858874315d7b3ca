package dialect

import (
	"errors"

	lib "modernc.org/sqlite/lib"

	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/failure/cause"
)

// ErrNoTable means that a table doesn't exist.
var ErrNoTable = errors.New("no such table")

// MissingTable returns ErrNoTable for a table that doesn't exist.
func MissingTable(name TableName) error {
	return cause.Mark(ErrNoTable, cause.Cause{Kind: cause.Missing, Object: cause.Named("table", name.Table)})
}

// IsMisnamed reports whether a statement names a table or a column that doesn't exist.
func IsMisnamed(err error) bool {
	const postgresNoColumn, mysqlNoColumn = "42703", 1054
	return postgres.Code(err) == postgres.CodeUndefinedTable || postgres.Code(err) == postgresNoColumn ||
		mysql.Code(err) == mysql.CodeNoSuchTable || mysql.Code(err) == mysqlNoColumn || sqlite.Code(err) == lib.SQLITE_ERROR
}
