package sqlx

import (
	"crypto/tls"
	"strconv"
	"strings"

	lib "modernc.org/sqlite/lib"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/access"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type sqliteDialect struct{}

var sqlitePhrases = phrases{
	commit:    "rows, position and fence are one SQLite transaction with synchronous = EXTRA",
	nowMillis: "CAST(unixepoch('subsec') * 1000 AS integer)",
	// A large number keeps its digits only as text.
	plainTypes:  plainTypes{boolean: "boolean", bigint: "integer", numeric: "text", double: "real", json: "text", text: "text"},
	queueTable:  " (id integer PRIMARY KEY AUTOINCREMENT, payload blob NOT NULL, locked_until text)",
	letterTable: " (id text PRIMARY KEY, route text, partition text, ordinal integer, place text, error text, payload blob, metadata text, at text DEFAULT current_timestamp)",
	inboxTable:  " (scope text NOT NULL, id text NOT NULL, at text NOT NULL DEFAULT current_timestamp, PRIMARY KEY (scope, id)) WITHOUT ROWID",
	outbox:      outboxTypes{id: "integer PRIMARY KEY AUTOINCREMENT", hash: "text", bytes: "blob"},
}

func (sqliteDialect) phrases() *phrases { return &sqlitePhrases }

func (sqliteDialect) String() string { return "SQLite" }

func (sqliteDialect) system() message.System { return message.SystemSQLite }

func (sqliteDialect) locality() route.Locality { return route.NodeLocal }

func (sqliteDialect) locate(url string, _ *tls.Config) (location, error) {
	file, err := sqlite.Parse(url, sqlite.Options{})
	if err != nil {
		return location{}, err
	}

	return location{database: "sqlite://" + file.Path()}, nil
}

// stateServers returns nothing, since the tables of a file are all equally durable.
func (sqliteDialect) stateServers(string, connectors.TLS, *access.Rules, []connectors.OwnState) []connectors.StateServer {
	return nil
}

func (sqliteDialect) quoteNames(names ...string) string {
	return quoteEach(names, func(name string) string { return postgres.Quote(name) })
}

func (d sqliteDialect) quoteTable(name tableName) string { return qualify(d, name) }

func (sqliteDialect) parameter(int) string { return "?" }

func (d sqliteDialect) onConflict(key, columns []string) string {
	return conflictClause(d, key, columns)
}

// fromJSONString ends an expression of SQLite that unquotes a JSON string. Its own literals can't contain a NUL.
const fromJSONString = " ->> '$')"

// selectLiteral has a case for texts with a NUL, at which QUOTE would end them.
func (sqliteDialect) selectLiteral(column string, _ message.Type) string {
	return "CASE WHEN typeof(" + column + ") = 'text' AND instr(" + column + ", char(0)) THEN '(' || QUOTE(json_quote(" + column + ")) || '" +
		strings.ReplaceAll(fromJSONString, "'", "''") + "' ELSE QUOTE(" + column + ") END"
}

func (sqliteDialect) clockAfter(seconds int) string {
	return "datetime('now', '+" + strconv.Itoa(seconds) + " seconds')"
}

func (sqliteDialect) classify(err error) connectors.Class {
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
