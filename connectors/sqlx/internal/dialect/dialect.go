// Package dialect has what the SQL, the URLs and the errors of PostgreSQL, MySQL and SQLite differ in.
package dialect

import (
	"crypto/tls"
	"errors"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Dialect is what the SQL, the URLs and the errors of the databases differ in. Its values are comparable.
type Dialect interface {
	// String names the database in messages.
	String() string
	System() message.System
	// Locate checks a URL and its TLS settings, which may be nil. It doesn't connect.
	Locate(url string, settings *tls.Config) (Location, error)
	Locality() route.Locality
	// StateServers returns the database as the server of mqb's own tables.
	StateServers(url string, settings connectors.TLS, rules *access.Rules, tables []connectors.OwnState) []connectors.StateServer
	Classify(err error) connectors.Class

	// QuoteNames quotes names and joins them with commas.
	QuoteNames(names ...string) string
	QuoteTable(name TableName) string
	// Literals writes values into statements. It is 0 for PostgreSQL, which gets parameters.
	Literals() sqltext.Dialect
	// Parameter returns the nth parameter of a statement. Each must be used once, in rising order.
	Parameter(n int) string
	// OnConflict returns the end of an INSERT for rows whose key exists: update these columns, or
	// do nothing if there are none.
	OnConflict(key, columns []string) string
	// SelectLiteral returns an expression for a quoted column. Its result is a literal that gives the same value again.
	SelectLiteral(column string, typ message.Type) string
	// ExactText returns a text column in a form that equals only the same characters, whatever its collation is.
	ExactText(column string) string
	// ClockAfter returns the time of the database in so many seconds, without a fraction.
	ClockAfter(seconds int) string
	Phrases() *Phrases
}

// The dialects.
var (
	Postgres postgresDialect // postgres://, postgresql://
	MySQL    mysqlDialect    // mysql://, mariadb://
	SQLite   sqliteDialect   // sqlite://
)

// Of returns the dialect of the database that a URL names.
func Of(url string) Dialect {
	switch scheme, _, _ := strings.Cut(url, ":"); scheme {
	case "postgres", "postgresql":
		return Postgres
	case "mysql", "mariadb":
		return MySQL
	case "sqlite":
		return SQLite
	}

	return unknownDialect{}
}

// Location is where a URL leads.
type Location struct {
	// Database identifies the database and its user.
	Database string
	// Server is the address, or "" for a file.
	Server string
}

// Phrases are the fixed texts of a dialect.
type Phrases struct {
	// Commit tells the user why an output writes each row once.
	Commit string
	// NowMillis is the time of the database in milliseconds since 1970.
	NowMillis string
	// PlainTypes are the types of created columns whose fields no table describes.
	PlainTypes PlainTypes
	// TableOptions follow the columns of a table for fields.
	TableOptions string
	// These follow the name in a CREATE TABLE.
	QueueTable, LetterTable, InboxTable string
	Outbox                              OutboxTypes
}

// PlainTypes has a type for each kind of JSON value.
type PlainTypes struct{ Boolean, Bigint, Numeric, Double, JSON, Text string }

// OutboxTypes has the types of the columns of an outbox, and the options of its tables.
type OutboxTypes struct{ ID, Hash, Bytes, Options string }

// unknownDialect lets the other keys be checked if the URL is wrong.
type unknownDialect struct{ postgresDialect }

func (unknownDialect) String() string { return "" }

func (unknownDialect) Locate(string, *tls.Config) (Location, error) {
	return Location{}, errors.New("must begin with postgres://, mysql://, mariadb:// or sqlite://")
}
