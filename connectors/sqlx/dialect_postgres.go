package sqlx

import (
	"crypto/tls"
	"strconv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/access"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type postgresDialect struct{}

var postgresPhrases = phrases{
	commit:      "rows, position and fence are one PostgreSQL transaction with synchronous_commit on",
	nowMillis:   "(extract(epoch FROM now()) * 1000)::bigint",
	plainTypes:  plainTypes{boolean: "boolean", bigint: "bigint", numeric: "numeric", double: "double precision", json: "jsonb", text: "text"},
	queueTable:  " (id bigserial PRIMARY KEY, payload bytea NOT NULL, locked_until timestamptz)",
	letterTable: " (id text PRIMARY KEY, route text, partition text, ordinal bigint, place text, error text, payload bytea, metadata jsonb, at timestamptz DEFAULT now())",
	inboxTable:  ` (scope text, id text COLLATE "C", at timestamptz NOT NULL DEFAULT now(), PRIMARY KEY (scope, id))`,
	outbox:      outboxTypes{id: "bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY", hash: `text COLLATE "C"`, bytes: "bytea"},
}

func (postgresDialect) phrases() *phrases { return &postgresPhrases }

func (postgresDialect) String() string { return "PostgreSQL" }

func (postgresDialect) system() message.System { return message.SystemPostgres }

func (postgresDialect) locality() route.Locality { return route.Shared }

func (postgresDialect) locate(url string, settings *tls.Config) (location, error) {
	server, err := postgres.Parse(url, postgres.Options{TLS: settings})
	if err != nil {
		return location{}, err
	}

	return location{database: "postgres://" + server.User() + "@" + server.Address(), server: server.Server()}, nil
}

func (postgresDialect) stateServers(url string, settings connectors.TLS, rules *access.Rules, tables []connectors.OwnState) []connectors.StateServer {
	return []connectors.StateServer{postgres.Login{URL: url, TLS: settings, Access: rules}.Tables(tables...)}
}

func (postgresDialect) quoteNames(names ...string) string {
	return quoteEach(names, func(name string) string { return postgres.Quote(name) })
}

func (d postgresDialect) quoteTable(name tableName) string { return qualify(d, name) }

func (postgresDialect) parameter(n int) string { return "$" + strconv.Itoa(n) }

func (d postgresDialect) onConflict(key, columns []string) string {
	return conflictClause(d, key, columns)
}

func (postgresDialect) selectLiteral(column string, _ message.Type) string {
	return "quote_nullable(" + column + "::text)"
}

func (postgresDialect) clockAfter(seconds int) string {
	return "date_trunc('second', now()) + interval '" + strconv.Itoa(seconds) + " s'"
}

func (postgresDialect) classify(err error) connectors.Class {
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
