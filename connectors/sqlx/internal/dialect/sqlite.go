package dialect

import (
	"crypto/tls"
	"strconv"
	"strings"

	lib "modernc.org/sqlite/lib"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type sqliteDialect struct{}

var sqlitePhrases = Phrases{
	Commit:    "rows, position and fence are one SQLite transaction with synchronous = EXTRA",
	NowMillis: "CAST(unixepoch('subsec') * 1000 AS integer)",
	// A large number keeps its digits only as text.
	PlainTypes:  PlainTypes{Boolean: "boolean", Bigint: "integer", Numeric: "text", Double: "real", JSON: "text", Text: "text"},
	QueueTable:  " (id integer PRIMARY KEY AUTOINCREMENT, payload blob NOT NULL, locked_until text)",
	LetterTable: " (id text PRIMARY KEY, route text, partition text, ordinal integer, place text, error text, payload blob, metadata text, at text DEFAULT current_timestamp)",
	InboxTable:  " (scope text NOT NULL, id text NOT NULL, at text NOT NULL DEFAULT current_timestamp, PRIMARY KEY (scope, id)) WITHOUT ROWID",
	Outbox:      OutboxTypes{ID: "integer PRIMARY KEY AUTOINCREMENT", Hash: "text", Bytes: "blob"},
}

func (sqliteDialect) Phrases() *Phrases { return &sqlitePhrases }

func (sqliteDialect) String() string { return "SQLite" }

func (sqliteDialect) System() message.System { return message.SystemSQLite }

func (sqliteDialect) Locality() route.Locality { return route.NodeLocal }

func (sqliteDialect) Locate(url string, _ *tls.Config) (Location, error) {
	file, err := sqlite.Parse(url, sqlite.Options{})
	if err != nil {
		return Location{}, err
	}

	return Location{Database: "sqlite://" + file.Path()}, nil
}

// StateServers returns nothing, since the tables of a file are all equally durable.
func (sqliteDialect) StateServers(string, connectors.TLS, *access.Rules, []connectors.OwnState) []connectors.StateServer {
	return nil
}

func (sqliteDialect) Literals() sqltext.Dialect { return sqltext.SQLite }

func (sqliteDialect) QuoteNames(names ...string) string { return sqltext.SQLite.QuoteNames(names...) }

func (sqliteDialect) QuoteTable(name TableName) string {
	return sqltext.SQLite.QuoteTable(name.Schema, name.Table)
}

func (sqliteDialect) Parameter(int) string { return "?" }

func (sqliteDialect) OnConflict(key, columns []string) string {
	return sqltext.SQLite.OnConflict(key, columns)
}

// SelectLiteral has a case for texts with a NUL, at which QUOTE would end them.
func (sqliteDialect) SelectLiteral(column string, _ message.Type) string {
	return "CASE WHEN typeof(" + column + ") = 'text' AND instr(" + column + ", char(0)) THEN '(' || QUOTE(json_quote(" + column + ")) || '" +
		strings.ReplaceAll(sqltext.FromJSONString, "'", "''") + "' ELSE QUOTE(" + column + ") END"
}

func (sqliteDialect) ExactText(column string) string { return column + " COLLATE BINARY" }

func (sqliteDialect) ClockAfter(seconds int) string {
	return "datetime('now', '+" + strconv.Itoa(seconds) + " seconds')"
}

func (sqliteDialect) Classify(err error) connectors.Class {
	switch sqlite.Code(err) & 0xff {
	case 0:
		return connectors.Classify(err)
	case lib.SQLITE_CONSTRAINT, lib.SQLITE_MISMATCH, lib.SQLITE_TOOBIG:
		return connectors.ClassData
	case lib.SQLITE_ERROR, lib.SQLITE_READONLY, lib.SQLITE_CANTOPEN, lib.SQLITE_PERM, lib.SQLITE_AUTH, lib.SQLITE_NOTADB, lib.SQLITE_CORRUPT:
		return connectors.ClassPermanent
	case lib.SQLITE_INTERRUPT:
		return connectors.ClassStopped
	}

	return connectors.ClassRetryable
}

// SQLiteHint says what to do about an error of a file that mqb writes to, or returns "".
func SQLiteHint(err error) string {
	switch sqlite.Code(err) & 0xff {
	case lib.SQLITE_CANTOPEN:
		return "create the database, correct its path, or add ?mode=rwc to url"
	case lib.SQLITE_READONLY:
		return "let the user of mqb write to the file and its directory"
	case lib.SQLITE_ERROR:
		if strings.Contains(err.Error(), "ON CONFLICT") {
			return "create a unique index on exactly the columns after ON CONFLICT"
		}
	}

	return ""
}
