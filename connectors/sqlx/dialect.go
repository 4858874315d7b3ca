package sqlx

import (
	"crypto/tls"
	"errors"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/access"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// dialect is what the SQL, the URLs and the errors of the databases differ in. Its values are comparable.
type dialect interface {
	// String names the database in messages.
	String() string
	system() message.System
	// locate checks a URL and its TLS settings, which may be nil. It doesn't connect.
	locate(url string, settings *tls.Config) (location, error)
	locality() route.Locality
	// stateServers returns the database as the server of mqb's own tables.
	stateServers(url string, settings connectors.TLS, rules *access.Rules, tables []connectors.OwnState) []connectors.StateServer
	classify(err error) connectors.Class

	// quoteNames quotes names and joins them with commas.
	quoteNames(names ...string) string
	quoteTable(name tableName) string
	// parameter returns the nth parameter of a statement. Each must be used once, in rising order.
	parameter(n int) string
	// onConflict returns the end of an INSERT for rows whose key exists: update these columns, or
	// do nothing if there are none.
	onConflict(key, columns []string) string
	// selectLiteral returns an expression for a quoted column. Its result is a literal that gives the same value again.
	selectLiteral(column string, typ message.Type) string
	// clockAfter returns the time of the database in so many seconds, without a fraction.
	clockAfter(seconds int) string
	phrases() *phrases
}

// The dialects.
var (
	dialectPostgres postgresDialect // postgres://, postgresql://
	dialectMySQL    mysqlDialect    // mysql://, mariadb://
	dialectSQLite   sqliteDialect   // sqlite://
)

// dialectOf returns the dialect of the database that a URL names.
func dialectOf(url string) dialect {
	switch scheme, _, _ := strings.Cut(url, ":"); scheme {
	case "postgres", "postgresql":
		return dialectPostgres
	case "mysql", "mariadb":
		return dialectMySQL
	case "sqlite":
		return dialectSQLite
	}

	return unknownDialect{}
}

// location is where a URL leads.
type location struct {
	// database identifies the database and its user.
	database string
	// server is the address, or "" for a file.
	server string
}

// phrases are the fixed texts of a dialect.
type phrases struct {
	// commit tells the user why an output writes each row once.
	commit string
	// nowMillis is the time of the database in milliseconds since 1970.
	nowMillis string
	// plainTypes are the types of created columns whose fields no table describes.
	plainTypes plainTypes
	// tableOptions follow the columns of a table for fields.
	tableOptions string
	// These follow the name in a CREATE TABLE.
	queueTable, letterTable, inboxTable string
	outbox                              outboxTypes
}

// plainTypes has a type for each kind of JSON value.
type plainTypes struct{ boolean, bigint, numeric, double, json, text string }

// outboxTypes has the types of the columns of an outbox, and the options of its tables.
type outboxTypes struct{ id, hash, bytes, options string }

// unknownDialect lets the other keys be checked if the URL is wrong.
type unknownDialect struct{ postgresDialect }

func (unknownDialect) String() string { return "" }

func (unknownDialect) locate(string, *tls.Config) (location, error) {
	return location{}, errors.New("must begin with postgres://, mysql://, mariadb:// or sqlite://")
}

func quoteEach(names []string, quote func(string) string) string {
	return strings.Join(lists.Map(names, quote), ", ")
}

func qualify(d dialect, name tableName) string {
	if name.schema == "" {
		return d.quoteNames(name.table)
	}

	return d.quoteNames(name.schema) + "." + d.quoteNames(name.table)
}

// conflictClause is the upsert of PostgreSQL and SQLite.
func conflictClause(d dialect, key, columns []string) string {
	if len(columns) == 0 {
		return " ON CONFLICT (" + d.quoteNames(key...) + ") DO NOTHING"
	}

	set := lists.Map(columns, func(column string) string { return d.quoteNames(column) + " = EXCLUDED." + d.quoteNames(column) })
	return " ON CONFLICT (" + d.quoteNames(key...) + ") DO UPDATE SET " + strings.Join(set, ", ")
}
