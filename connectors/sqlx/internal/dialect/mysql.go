package dialect

import (
	"crypto/tls"
	"strconv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type mysqlDialect struct{}

var mysqlPhrases = Phrases{
	Commit:       "rows, position and fence are one InnoDB transaction, and the server's logs are flushed at each commit",
	NowMillis:    "CAST(unix_timestamp(now(3)) * 1000 AS SIGNED)",
	PlainTypes:   PlainTypes{Boolean: "boolean", Bigint: "bigint", Numeric: "decimal(65)", Double: "double", JSON: "json", Text: "longtext"},
	TableOptions: " ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin", // "a" and "A" are two keys
	QueueTable:   " (id bigint AUTO_INCREMENT PRIMARY KEY, payload longblob NOT NULL, locked_until datetime)",
	LetterTable:  " (id varchar(255) PRIMARY KEY, route text, `partition` text, ordinal bigint, place text, error text, payload longblob, metadata json, at timestamp DEFAULT current_timestamp)",
	InboxTable:   " (scope varbinary(255) NOT NULL, id varbinary(255) NOT NULL, at timestamp NOT NULL DEFAULT current_timestamp, PRIMARY KEY (scope, id)) ENGINE = InnoDB",
	Outbox:       OutboxTypes{ID: "bigint AUTO_INCREMENT PRIMARY KEY", Hash: "varchar(64)", Bytes: "longblob", Options: " ENGINE = InnoDB CHARACTER SET utf8mb4 COLLATE utf8mb4_bin"},
}

func (mysqlDialect) Phrases() *Phrases { return &mysqlPhrases }

func (mysqlDialect) String() string { return "MySQL" }

func (mysqlDialect) System() message.System { return message.SystemMySQL }

func (mysqlDialect) Locality() route.Locality { return route.Shared }

func (mysqlDialect) Locate(url string, settings *tls.Config) (Location, error) {
	server, err := mysql.Parse(url, mysql.Options{TLS: settings})
	if err != nil {
		return Location{}, err
	}

	return Location{Database: "mysql://" + server.User() + "@" + server.Address(), Server: server.Server()}, nil
}

func (mysqlDialect) StateServers(url string, settings connectors.TLS, rules *access.Rules, tables []connectors.OwnState) []connectors.StateServer {
	return []connectors.StateServer{mysql.Login{URL: url, TLS: settings, Access: rules}.Tables(tables...)}
}

func (mysqlDialect) Literals() sqltext.Dialect { return sqltext.MySQL }

func (mysqlDialect) QuoteNames(names ...string) string { return sqltext.MySQL.QuoteNames(names...) }

func (mysqlDialect) QuoteTable(name TableName) string {
	return sqltext.MySQL.QuoteTable(name.Schema, name.Table)
}

func (mysqlDialect) Parameter(int) string { return "?" }

func (mysqlDialect) OnConflict(key, columns []string) string {
	return sqltext.MySQL.OnConflict(key, columns)
}

func (mysqlDialect) SelectLiteral(column string, typ message.Type) string {
	switch typ {
	case message.TypeBytes:
		return "COALESCE(CONCAT('x''', HEX(" + column + "), ''''), 'NULL')"
	case message.TypeInt, message.TypeBits:
		return "COALESCE(CONCAT(" + column + " + 0), 'NULL')"
	case message.TypeFloat: // the text of a float has only six digits
		return "QUOTE(" + column + " + 0e0)"
	}

	return "QUOTE(" + column + ")"
}

func (mysqlDialect) ExactText(column string) string {
	return "CAST(CONVERT(" + column + " USING utf8mb4) AS BINARY)"
}

func (mysqlDialect) ClockAfter(seconds int) string {
	return "CAST(now() + interval " + strconv.Itoa(seconds) + " second AS CHAR)"
}

func (mysqlDialect) Classify(err error) connectors.Class {
	code, state := mysql.Code(err), mysql.State(err)
	switch code {
	case 0:
		if mysql.IsLost(err) {
			return connectors.ClassConnection
		}

		return connectors.Classify(err)

	case 1927, 1317, 3169: // the connection was killed, the query was interrupted
		return connectors.ClassSuspect
	case 1040, 1053, 1203, 1290, 1792, 1836: // too many connections, shutdown, read-only after a failover
		return connectors.ClassConnection
	case 1364, 1366, 1411, 1526, 1918, 3819, 1300, 3988: // no default, wrong value, no partition, CHECK, wrong text
		return connectors.ClassData
	case 4035, 4036, 4037, 4038, 4039, 4040: // MariaDB: a function got a text that isn't JSON
		return connectors.ClassData
	}

	switch state[:2] {
	case "01", "22", "23", "44", "45": // warnings of the strict mode, data, constraints, SIGNAL
		return connectors.ClassData
	case "08":
		return connectors.ClassConnection
	case "21", "28", "3D", "42":
		return connectors.ClassPermanent
	}

	return connectors.ClassRetryable
}

// CodeNoTableRight and CodeNoColumnRight mean that a user of MySQL lacks a privilege.
const CodeNoTableRight, CodeNoColumnRight = 1142, 1143
