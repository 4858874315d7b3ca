package dialect

import (
	"crypto/tls"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type postgresDialect struct{}

var postgresPhrases = Phrases{
	Commit:      "rows, position and fence are one PostgreSQL transaction with synchronous_commit on",
	NowMillis:   "(extract(epoch FROM now()) * 1000)::bigint",
	PlainTypes:  PlainTypes{Boolean: "boolean", Bigint: "bigint", Numeric: "numeric", Double: "double precision", JSON: "jsonb", Text: "text"},
	QueueTable:  " (id bigserial PRIMARY KEY, payload bytea NOT NULL, locked_until timestamptz)",
	LetterTable: " (id text PRIMARY KEY, route text, partition text, ordinal bigint, place text, error text, payload bytea, metadata jsonb, at timestamptz DEFAULT now())",
	InboxTable:  ` (scope text, id text COLLATE "C", at timestamptz NOT NULL DEFAULT now(), PRIMARY KEY (scope, id))`,
	Outbox:      OutboxTypes{ID: "bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY", Hash: `text COLLATE "C"`, Bytes: "bytea"},
}

func (postgresDialect) Phrases() *Phrases { return &postgresPhrases }

func (postgresDialect) String() string { return "PostgreSQL" }

func (postgresDialect) System() message.System { return message.SystemPostgres }

func (postgresDialect) Locality() route.Locality { return route.Shared }

func (postgresDialect) Locate(url string, settings *tls.Config) (Location, error) {
	server, err := postgres.Parse(url, postgres.Options{TLS: settings})
	if err != nil {
		return Location{}, err
	}

	return Location{Database: "postgres://" + server.User() + "@" + server.Address(), Server: server.Server()}, nil
}

func (postgresDialect) StateServers(url string, settings connectors.TLS, rules *access.Rules, tables []connectors.OwnState) []connectors.StateServer {
	return []connectors.StateServer{postgres.Login{URL: url, TLS: settings, Access: rules}.Tables(tables...)}
}

func (postgresDialect) Literals() sqltext.Dialect { return 0 }

func (postgresDialect) QuoteNames(names ...string) string {
	return strings.Join(lists.Map(names, func(name string) string { return postgres.Quote(name) }), ", ")
}

func (postgresDialect) QuoteTable(name TableName) string {
	if name.Schema == "" {
		return postgres.Quote(name.Table)
	}

	return postgres.Quote(name.Schema, name.Table)
}

func (postgresDialect) Parameter(n int) string { return "$" + strconv.Itoa(n) }

// OnConflict is the same as in SQLite, which has adopted this clause.
func (postgresDialect) OnConflict(key, columns []string) string {
	return SQLite.OnConflict(key, columns)
}

func (postgresDialect) SelectLiteral(column string, _ message.Type) string {
	return "quote_nullable(" + column + "::text)"
}

func (postgresDialect) ExactText(column string) string { return column + `::text COLLATE "C"` }

func (postgresDialect) ClockAfter(seconds int) string {
	return "date_trunc('second', now()) + interval '" + strconv.Itoa(seconds) + " s'"
}

func (postgresDialect) Classify(err error) connectors.Class {
	switch postgres.Classify(err) {
	case postgres.ClassConnection:
		return connectors.ClassConnection
	case postgres.ClassPermanent:
		return connectors.ClassPermanent
	case postgres.ClassData:
		return connectors.ClassData
	case postgres.ClassSuspect:
		return connectors.ClassSuspect
	}

	return connectors.ClassRetryable
}

// LostCreateRace reports whether another session created the table first.
func LostCreateRace(err error) bool {
	return slices.Contains([]string{"23505", "42P07", "42710"}, postgres.Code(err))
}

// MaxCreateTries is how often a missing table is created. Another partition may create it at
// the same time, and IF NOT EXISTS doesn't prevent that conflict.
const MaxCreateTries = 5

// CodeNoColumn means that a statement names a column that doesn't exist.
const CodeNoColumn = "42703"

// CodeNoConflictKey means that no unique index has the columns after ON CONFLICT.
const CodeNoConflictKey = "42P10"
