package sqlx

import (
	"crypto/tls"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/access"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type mysqlDialect struct{}

var mysqlPhrases = phrases{
	commit:       "rows, position and fence are one InnoDB transaction, and the server's logs are flushed at each commit",
	nowMillis:    "CAST(unix_timestamp(now(3)) * 1000 AS SIGNED)",
	plainTypes:   plainTypes{boolean: "boolean", bigint: "bigint", numeric: "decimal(65)", double: "double", json: "json", text: "longtext"},
	tableOptions: " ENGINE = InnoDB DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin", // "a" and "A" are two keys
	queueTable:   " (id bigint AUTO_INCREMENT PRIMARY KEY, payload longblob NOT NULL, locked_until datetime)",
	letterTable:  " (id varchar(255) PRIMARY KEY, route text, `partition` text, ordinal bigint, place text, error text, payload longblob, metadata json, at timestamp DEFAULT current_timestamp)",
	inboxTable:   " (scope varbinary(255) NOT NULL, id varbinary(255) NOT NULL, at timestamp NOT NULL DEFAULT current_timestamp, PRIMARY KEY (scope, id)) ENGINE = InnoDB",
	outbox:       outboxTypes{id: "bigint AUTO_INCREMENT PRIMARY KEY", hash: "varchar(64)", bytes: "longblob", options: " ENGINE = InnoDB CHARACTER SET utf8mb4 COLLATE utf8mb4_bin"},
}

func (mysqlDialect) phrases() *phrases { return &mysqlPhrases }

func (mysqlDialect) String() string { return "MySQL" }

func (mysqlDialect) system() message.System { return message.SystemMySQL }

func (mysqlDialect) locality() route.Locality { return route.Shared }

func (mysqlDialect) locate(url string, settings *tls.Config) (location, error) {
	server, err := mysql.Parse(url, mysql.Options{TLS: settings})
	if err != nil {
		return location{}, err
	}

	return location{database: "mysql://" + server.User() + "@" + server.Address(), server: server.Server()}, nil
}

func (mysqlDialect) stateServers(url string, settings connectors.TLS, rules *access.Rules, tables []connectors.OwnState) []connectors.StateServer {
	return []connectors.StateServer{mysql.Login{URL: url, TLS: settings, Access: rules}.Tables(tables...)}
}

func (mysqlDialect) quoteNames(names ...string) string { return quoteEach(names, mysql.QuoteName) }

func (d mysqlDialect) quoteTable(name tableName) string { return qualify(d, name) }

func (mysqlDialect) parameter(int) string { return "?" }

func (d mysqlDialect) onConflict(key, columns []string) string {
	if len(columns) == 0 {
		return " ON DUPLICATE KEY UPDATE " + d.quoteNames(key[0]) + " = " + d.quoteNames(key[0])
	}

	set := lists.Map(columns, func(column string) string { return d.quoteNames(column) + " = VALUES(" + d.quoteNames(column) + ")" })
	return " ON DUPLICATE KEY UPDATE " + strings.Join(set, ", ")
}

func (mysqlDialect) selectLiteral(column string, typ message.Type) string {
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

func (mysqlDialect) clockAfter(seconds int) string {
	return "CAST(now() + interval " + strconv.Itoa(seconds) + " second AS CHAR)"
}

func (mysqlDialect) classify(err error) connectors.Class {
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
