package sqlx

import (
	"context"
	"crypto/tls"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	ckpt "github.com/mqbridge/mqb/checkpoint/mysql"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/tx"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// mysqlDatabase is a database of MySQL or MariaDB.
type mysqlDatabase struct {
	cfg     *Config
	spec    *route.Spec
	tls     *tls.Config
	server  *dial.Config
	client  *dial.Client // of the writers
	sharing pool.Options
}

func newMySQL(cfg *Config, site connectors.Site) (database, error) {
	spec := site.Spec
	settings, err := cfg.TLS.ClientIfGiven(spec.Access)
	if err != nil {
		return nil, err
	}

	db := &mysqlDatabase{cfg: cfg, spec: spec, tls: settings, sharing: cfg.sharing(site)}
	timeout := statementTimeout
	if cfg.loads() {
		timeout = loadTimeout
	}

	db.server, err = dial.Parse(cfg.URL, dial.Options{
		TLS: db.tls, Access: spec.Access, ConnectTimeout: cfg.AcquireTimeout, LockTimeout: lockTimeout, ReplyTimeout: timeout,
		MultiStatements: cfg.Key != nil,
	})
	if err != nil {
		return nil, err
	}

	purpose := "writer" // its sessions get another sql_mode
	if cfg.LookupQuery != "" {
		purpose = "lookup"
	}

	db.client = db.server.NewClient(purpose, cfg.writerSharing(db.sharing))
	return db, nil
}

func (db *mysqlDatabase) connect() (*sql.DB, error) { return db.client.BorrowedDB(), nil }

func (db *mysqlDatabase) connectAlone() (*sql.DB, error) { return db.server.Pool() }

func (db *mysqlDatabase) close() error { return db.client.Close() }

func (db *mysqlDatabase) openStore(ctx context.Context) (recordStore, error) {
	return ckpt.OpenWith(pool.NewContext(ctx, db.sharing), db.cfg.URL, ckpt.DefaultTable, dial.Options{TLS: db.tls, Access: db.spec.Access, ConnectTimeout: db.cfg.AcquireTimeout})
}

func (db *mysqlDatabase) newMark(ctx context.Context, conn *sql.Conn) (*dial.Writer, error) {
	if err := dial.CheckDurability(ctx, conn); err != nil {
		if dial.IsLost(err) {
			return nil, err
		}

		return nil, connectors.Permanent(err, "")
	}

	return dial.NewWriter(ctx, conn)
}

func (db *mysqlDatabase) maxStatement(ctx context.Context, conn *sql.Conn) (size int, err error) {
	err = conn.QueryRowContext(ctx, "SELECT @@max_allowed_packet").Scan(&size)
	const head = 64 << 10 // the text around the rows
	return size - head, err
}

func (db *mysqlDatabase) columnsSQL() string {
	return `SELECT column_name, column_type, column_default, extra FROM information_schema.columns
		WHERE table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND table_name = ? ORDER BY ordinal_position`
}

func (db *mysqlDatabase) newColumn(name, typ, properties string, hasDefault bool) (tableColumn, bool) {
	described := dial.DescribeColumn(name, typ)
	if members, isSet := strings.CutPrefix(typ, "set("); isSet {
		described.Labels = dial.DescribeColumn(name, "enum("+members).Labels
	}

	column := tableColumn{name: name, typ: columnType{column: &described}, noDefault: !hasDefault && !strings.Contains(properties, "auto_increment")}
	column.isComputed = slices.ContainsFunc([]string{"virtual", "stored", "persistent"}, func(word string) bool { return strings.Contains(properties, word) })
	column.isInvisible = strings.Contains(properties, "invisible")
	return column, true
}

// completeTypes finds the JSON columns of MariaDB, which are longtext with a check.
func (db *mysqlDatabase) completeTypes(ctx context.Context, conn *sql.Conn, t *table) error {
	if !slices.ContainsFunc(t.columns, func(column tableColumn) bool { return column.typ.column.Native == "longtext" }) {
		return nil
	}

	var name, definition string
	if err := conn.QueryRowContext(ctx, "SHOW CREATE TABLE "+t.name).Scan(&name, &definition); dial.IsLost(err) {
		return err
	} else if err != nil {
		return nil // a view, or the user has rights only on columns: the check still refuses what isn't JSON
	}

	for _, column := range t.columns {
		if column.typ.column.Native == "longtext" && strings.Contains(definition, "CHECK (json_valid("+dialectMySQL.quoteNames(column.name)+"))") {
			column.typ.column.Type = message.TypeJSON
		}
	}

	return nil
}

func (db *mysqlDatabase) checkTable(ctx context.Context, conn *sql.Conn, name tableName) error {
	var engine, transactions string
	err := conn.QueryRowContext(ctx, `SELECT t.engine, e.transactions FROM information_schema.tables t JOIN information_schema.engines e ON e.engine = t.engine
		WHERE t.table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND t.table_name = ?`, name.schema, name.table).Scan(&engine, &transactions)
	switch {
	case errors.Is(err, sql.ErrNoRows): // a view
		return nil
	case err == nil && transactions != "YES":
		return connectors.Permanent(fmt.Errorf("the engine %s has no transactions, so a crash would leave half of a batch", engine),
			"ALTER TABLE "+dialectMySQL.quoteTable(name)+" ENGINE = InnoDB")
	}

	return err
}

func (db *mysqlDatabase) uniqueKeys(ctx context.Context, conn *sql.Conn, name tableName) ([]uniqueKey, error) {
	return scanKeys(sqlrows.Query(ctx, conn, `SELECT s.index_name, COALESCE(s.column_name, ''), s.sub_part IS NOT NULL, COALESCE(c.extra LIKE '%auto_increment%', 0)
		FROM information_schema.statistics s LEFT JOIN information_schema.columns c
			ON c.table_schema = s.table_schema AND c.table_name = s.table_name AND c.column_name = s.column_name
		WHERE s.table_schema = COALESCE(NULLIF(?, ''), DATABASE()) AND s.table_name = ? AND s.non_unique = 0 ORDER BY s.index_name, s.seq_in_index`, name.schema, name.table))
}

// scanKeys reads the columns of unique indexes, sorted by index. A column is "" if the index
// has only a part of it.
func scanKeys(rows sqlrows.Result) (keys []uniqueKey, err error) {
	var index, column string
	var partial, generated bool
	err = rows.Each([]any{&index, &column, &partial, &generated}, func() {
		if len(keys) == 0 || keys[len(keys)-1].name != index {
			keys = append(keys, uniqueKey{name: index})
		}

		key := &keys[len(keys)-1]
		key.covered = append(key.covered, column)
		if partial {
			column = ""
		}

		key.columns, key.generated = append(key.columns, column), key.generated || generated
	})

	return keys, err
}

func (db *mysqlDatabase) classify(err error) connectors.Class {
	code, state := dial.Code(err), dial.State(err)
	switch code {
	case 0:
		if dial.IsLost(err) {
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

func (db *mysqlDatabase) isRefusal(err error) bool {
	return db.classify(err) == connectors.ClassData
}

func (db *mysqlDatabase) isBusy(error) bool { return false }

// zeroDate matches MySQL's refusal of a date without a month or a day.
var zeroDate = regexp.MustCompile(`value: '\d{4}-(00|\d\d-00)`)

// explainRefusal adds the setting to the refusal of a row, if the server doesn't name it.
func explainRefusal(err error) error {
	if dial.Code(err) == 1292 && zeroDate.MatchString(err.Error()) {
		return fmt.Errorf("%w (remove NO_ZERO_DATE and NO_ZERO_IN_DATE from the server's sql_mode, or change the value with transform)", err)
	}

	return err
}

// isDeadlock reports whether the server ended the transaction because of a deadlock.
func isDeadlock(err error) bool { return dial.Code(err) == dial.CodeDeadlock }

func (db *mysqlDatabase) hint(err error) string {
	switch dial.Code(err) {
	case 1054:
		return "add the column, or correct its name"
	case 1142, 1143:
		return "grant INSERT on the table (with a key also SELECT, UPDATE and DELETE), and SELECT, INSERT and UPDATE on " + ckpt.DefaultTable +
			"; a route from a queue also needs SELECT and INSERT on " + tx.InboxTable
	case 1044, 1045:
		return "check the user and the password in url"
	case 1049:
		return "create the database, or correct url"
	case 1064:
		return "correct the insert_query"
	case dial.CodeNoSuchTable:
		return "create the table, or correct its name"
	}

	return ""
}
