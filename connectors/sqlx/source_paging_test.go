//go:build servers

package sqlx_test

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// inputDatabase is a database that an administrator fills. Its URLs have the least rights.
type inputDatabase struct {
	admin                *sql.Conn
	readerURL, writerURL string
}

func newInputDatabase(t *testing.T, system string) *inputDatabase {
	t.Helper()
	var db inputDatabase
	var pool *sql.DB
	switch system {
	case "PostgreSQL":
		url := harness.Postgres(t).NewDatabase(t)
		db.readerURL, db.writerURL = harness.PostgresRole(t, url, harness.PostgresReader), harness.PostgresRole(t, url, harness.PostgresWriter)
		server, err := sql.Open("pgx", url)
		if err != nil {
			t.Fatal(err)
		}

		pool = server
		t.Cleanup(func() { _ = pool.Close() })
	case "SQLite":
		file := newSQLite(t)
		pool, db.readerURL, db.writerURL = file.DB, strings.Replace(file.url, "mode=rwc", "mode=ro", 1), file.url
	default:
		var server *harness.MySQLAccess
		if system == "MySQL" {
			server = &harness.MySQL(t).MySQLAccess
		} else {
			server = &harness.MariaDB(t).MySQLAccess
		}

		name := server.NewDatabase(t)
		db.readerURL, db.writerURL = server.UserURL(t, name, harness.MySQLReader), server.UserURL(t, name, harness.MySQLWriter)
		config, err := mysql.Parse(server.URL(name), mysql.Options{})
		pool = openPool(t, "", config.ForReading(), err).DB
	}

	var err error
	if db.admin, err = pool.Conn(t.Context()); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = db.admin.Close() })
	return &db
}

func (db *inputDatabase) exec(t *testing.T, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		if _, err := db.admin.ExecContext(t.Context(), statement); err != nil {
			t.Fatalf("%.300s: %v", statement, err)
		}
	}
}

// drained is what a run with exit_on_empty has read.
type drained struct {
	rows     *message.Batch
	after    []message.Position
	rejected []string
	log      string
	err      error // nil at the end of the input
}

func (d *drained) payloads() []string {
	var payloads []string
	for i := range d.rows.Len() {
		payloads = append(payloads, string(d.rows.Payload(i)))
	}

	return payloads
}

// drainTable reads at most 1000 rows. Its log has what users see even if their log is off.
func drainTable(t *testing.T, url, keys string, from message.Position, batchSize int) *drained {
	t.Helper()
	return drainSource(t, newSource(t, url, keys), from, batchSize)
}

func drainSource(t *testing.T, source connectors.Source, from message.Position, batchSize int) *drained {
	t.Helper()
	var log bytes.Buffer
	result := &drained{rows: message.NewBatch()}
	reader, err := source.Open(t.Context(), connectors.Claim{
		Record: checkpoint.Record{Position: from}, Budget: message.NewBudget(message.DefaultBudget), Log: slog.New(logging.Notes(slog.DiscardHandler, &log)),
		Spec: &route.Spec{Name: "orders", BatchSize: batchSize, MaxRecordBytes: 1 << 20, ExitOnEmpty: true},
		Reject: func(_ context.Context, bad connectors.BadRecord) error {
			result.rejected = append(result.rejected, bad.Err.Error())
			return nil
		},
	})
	if err != nil {
		result.err = err
		return result
	}
	defer reader.Close()

	for result.rows.Len() < 1000 && result.err == nil {
		var batch *message.Batch
		if batch, result.err = reader.Read(t.Context()); result.err == nil {
			for i := range batch.Len() {
				result.rows.AppendFrom(batch, i)
				result.after = append(result.after, batch.PositionAfter(i))
			}

			batch.Release()
		}
	}

	if result.log = log.String(); errors.Is(result.err, connectors.ErrEndOfInput) {
		result.err = nil
	}

	return result
}

// keyType is a type with distinct values, as SQL, on which a comparison may go wrong.
type keyType struct{ sql, values string }

var (
	longPrefix = "'" + strings.Repeat("é", 600)

	mysqlKeyTypes = []keyType{
		{"bigint", "-9223372036854775808|-1|1900000000000000001|1900000000000000002|9223372036854775806|9223372036854775807"},
		{"bigint unsigned", "0|9223372036854775806|9223372036854775807|9223372036854775808|18446744073709551614|18446744073709551615"},
		{"int(5) zerofill", "0|8|9|10"},
		{"decimal(40,20)", "-1.5|0|1.00000000000000000001|1.00000000000000000002|19000000000000000001"},
		{"float", "-3.4e38|0.1|1.2345678|1.2345679|16777216|16777218|1e-40"},
		{"float(7,3)", "0.1|1.234|1.235"},
		{"double(20,2)", "0.1|0.29|1234567890123456.7|1234567890123457"},
		{"double", "-1e308|5e-324|0.1|0.30000000000000004|0.3"},
		{"bit(64)", "0|1|48|256|9223372036854775808|18446744073709551614|18446744073709551615"},
		{"varbinary(4)", "''|x'00'|x'0000'|x'20'|x'27'|x'5c'|x'ff'"},
		{"enum('z', 'b', '1', 'a')", "'z'|'b'|3|'a'|'no label'"},
		{"set('z', 'b', 'a')", "''|'z'|'b'|'z,a'|'a'"},
		{"year", "0|1901|2000|2155"},
		{"date", "'0000-00-00'|'0001-01-01'|'2024-00-00'|'2024-02-00'|'2024-02-30'|'2024-03-01'"},
		{"datetime(6)", "'0000-00-00'|'2024-00-00 01:00:00'|'2024-01-01 00:00:00.000001'|'2024-01-01'|'9999-12-31 23:59:59.999999'"},
		{"timestamp(3) DEFAULT '2000-01-01'", "'0000-00-00'|'1970-01-01 00:00:01'|'2024-10-27 01:30:00.001'"},
		{"time(6)", "'-838:59:59'|'-100:00:00'|'-00:00:00.000001'|'00:00:00'|'99:00:00'|'100:00:00'"},
		{"varchar(20) CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci", `''|'a'|'B'|'ä1'|'a\tb'|'it''s ?'|'\\'|'mqb:0x41'|'mqb:null'|'😀'`},
		{"varchar(20) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin", `'a'|'A'|'a\0'|'a\0b'|'a\t'|'10'|'9'`},
		{"char(5) CHARACTER SET latin1 COLLATE latin1_swedish_ci", "'a'|'Z'|'å'|'ö'|'€'"},
		{"varchar(700) CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci", longPrefix + "c'|" + longPrefix + "a'|" + longPrefix + "b'"},
	}

	keyTypes = map[string][]keyType{
		"MySQL": append([]keyType{
			{"varchar(5) COLLATE utf8mb4_0900_ai_ci", `'a'|'a '|'B'|'a\t'`},
			{"char(5) COLLATE utf8mb4_0900_ai_ci", `'a'|'B'|'a\t'|'a\tb'|''`},
		}, mysqlKeyTypes...),
		"MariaDB": append([]keyType{
			{"uuid", "'00000000-0000-1000-8000-000000000002'|'00000001-0000-1000-8000-000000000001'|'ffffffff-0000-4000-8000-000000000000'"},
			{"char(5) COLLATE utf8mb4_nopad_bin", `'a'|'B'|'a\t'|'a\tb'|''`},
			{"inet6", "'::9'|'::10'|'::ffff:1.2.3.4'|'a::'"},
		}, mysqlKeyTypes...),
		"SQLite": {
			{"", "-1|2|10|2.5|9007199254740993|9007199254740992.0|1e300|9e999|-9e999|''|'2'|'10'|'2.5'|'+Inf'|'mqb:null'|'mqb:0x41'|x''|x'41'|x'00'"},
			{"integer", "-9223372036854775808|1|1.5|9223372036854775806|9223372036854775807|'a'"},
			{"real", "0.1|0.3|0.1 + 0.2|5e-324|1e21|9e999"},
			{"text COLLATE NOCASE", "'a'|'B'|'c'|'10'|'9'|'1e+21'|'1.50'"},
			{"text", "'a'|'a' || char(0)|'a' || char(0) || 'b'|x'61'"},
			{"datetime", "'2024-01-01T10:00:00Z'|'2024-01-01 11:00:00'|'2024-01-01 09:00:00+02:00'|1700000000|2460000.5"},
		},
		"PostgreSQL": {
			{"bigint", "-9223372036854775808|1900000000000000001|1900000000000000002|9223372036854775806|9223372036854775807"},
			{"real", "'-Infinity'|0.1|1.2345678|1.2345679|'Infinity'|'NaN'"},
			{"double precision", "0.3|0.30000000000000004|5e-324|'NaN'"},
			{"numeric", "1.00000000000000000001|1.00000000000000000002|'NaN'"},
			{"bytea", `''|'\x00'|'\x0000'|'\x5c'|'\xff'`},
			{"varbit", "''|'0'|'00'|'1'"},
			{"char(3)", "''|'a'|'ab'|'B'"},
			{`text COLLATE "und-x-icu"`, "'a'|'A'|'B'|'ä'|'b'"},
			{"uuid", "'00000000-0000-0000-0000-000000000001'|'ffffffff-0000-0000-0000-000000000000'"},
			{"timestamptz", "'-infinity'|'0044-03-15 BC'|'1800-01-01'|'2024-01-01 00:00:00.000001'|'infinity'"},
			{"interval", "'-1 day +1 hour'|'1 day'|'25 hours'|'1 mon'"},
			{"mood", "'sad'|'fine'|'great'"},
			{"mood_domain", "'sad'|'fine'|'great'"},
			{"positive", "9|10"},
			{"pair", "(1, 'a')::pair|(1, NULL)::pair|(NULL, NULL)::pair|(2, 'a,b')::pair"},
			{"int[]", "'{}'|'{1,NULL}'|'{1,2}'|'[0:1]={1,2}'"},
			{"hidden.citext", "'a'|'B'|'c'|'D'"},
			{"cidr", "'9.0.0.0/8'|'10.0.0.0/8'|'10.0.0.0/16'"},
		},
	}
)

// Each row is a batch. MySQL and SQLite then query again after each row, and PostgreSQL is resumed there.
//
//tier:soak MySQL|MariaDB
func TestPagingLosesAndRepeatsNothingWithAnyTypeOfKey(t *testing.T) {
	t.Parallel()
	for system, types := range keyTypes {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			db := newInputDatabase(t, system)
			if system == "PostgreSQL" {
				db.exec(t, `CREATE TYPE mood AS ENUM ('sad', 'fine', 'great'); CREATE DOMAIN mood_domain AS mood; CREATE DOMAIN positive AS int NOT NULL CHECK (VALUE > 0);
					CREATE TYPE pair AS (a int, b text); CREATE SCHEMA hidden; CREATE EXTENSION citext SCHEMA hidden;
					ALTER DATABASE `+path.Base(strings.Split(db.readerURL, "?")[0])+` SET extra_float_digits = -3`)
			}

			for n, typ := range types {
				values := strings.Split(strings.ReplaceAll(typ.values, "||", "\x01"), "|")
				var rows []string
				for i, value := range values {
					value = strings.ReplaceAll(value, "\x01", "||")
					rows = append(rows, fmt.Sprintf("(%d, 1, 1, %s)", 2*i, value), fmt.Sprintf("(%d, 1, 2, %s)", 2*i+1, value))
				}

				table := fmt.Sprint("t", n)
				db.exec(t, "CREATE TABLE "+table+" (n int, same int, part int, k "+typ.sql+", PRIMARY KEY (k, part))", "INSERT INTO "+table+" VALUES "+strings.Join(rows, ", "))
				expectEachRowOnce(t, db, typ.sql, "cursor_column: same, table: "+table, len(rows))
				expectEachRowOnce(t, db, typ.sql, "cursor_column: k, table: "+table, len(rows))
				expectEachRowOnce(t, db, typ.sql, fmt.Sprintf(`cursor_column: k, table: %s, select_query: "SELECT n, k FROM %[1]s WHERE part = 1 -- half"`, table), len(values))
			}
		})
	}
}

func expectEachRowOnce(t *testing.T, db *inputDatabase, typ, keys string, want int) {
	t.Helper()
	all := drainTable(t, db.readerURL, keys, message.Position{}, 1)
	numbers := rowNumbers(all)
	if distinct := slices.Compact(slices.Sorted(slices.Values(numbers))); all.err != nil || len(numbers) != want || len(distinct) != want {
		t.Errorf("%s, %s: read the rows %v, want %d: %v", typ, keys, numbers[:min(len(numbers), 50)], want, all.err)
		return
	}

	for i, position := range all.after {
		if i > 0 && bytes.Compare([]byte(all.after[i-1].Sort), []byte(position.Sort)) >= 0 {
			t.Errorf("%s, %s: the position after row %d doesn't grow", typ, keys, i)
		}

		if !strings.HasPrefix(db.readerURL, "postgres") || !strings.HasPrefix(keys, "cursor_column: same") && i != want/2 {
			continue
		}

		if rest := drainTable(t, db.readerURL, keys, position, 100); !slices.Equal(rowNumbers(rest), numbers[i+1:]) {
			t.Errorf("%s, %s: of %v, %v came after row %d: %v", typ, keys, numbers, rowNumbers(rest), i, rest.err)
		}
	}
}

func rowNumbers(result *drained) []int64 {
	var numbers []int64
	for _, payload := range result.payloads() {
		numbers = append(numbers, gjson.Get(payload, "n").Int())
	}

	return numbers
}

func TestNullInAKeyOfSQLiteLosesNoRow(t *testing.T) {
	t.Parallel()
	db := newInputDatabase(t, "SQLite")
	db.exec(t, "CREATE TABLE t (n int, same int, a text, b text, PRIMARY KEY (a, b))",
		"INSERT INTO t VALUES (0, 1, NULL, NULL), (1, 1, NULL, 'x'), (2, 1, 'x', NULL), (3, 1, 'x', 'x')",
		"CREATE TABLE shadowed (n int, same int, rowid int)", "INSERT INTO shadowed SELECT n, 1, 1 FROM t", "CREATE VIEW v AS SELECT n FROM t")
	for _, keys := range []string{"table: t, cursor_column: same", "table: shadowed, cursor_column: same", "table: v, cursor_column: n"} {
		expectEachRowOnce(t, db, "text", keys, 4)
	}
}

var inputSystems = []string{"PostgreSQL", "MySQL", "MariaDB", "SQLite"}

func TestRowsWithoutACursorValueAreNamed(t *testing.T) {
	t.Parallel()
	for _, system := range inputSystems {
		db := newInputDatabase(t, system)
		db.exec(t, "CREATE TABLE t (id int PRIMARY KEY, at date)", "INSERT INTO t VALUES (1, '2024-01-01')")
		if result := drainTable(t, db.readerURL, "table: t, cursor_column: at", message.Position{}, 10); result.log != "" || result.err != nil {
			t.Errorf("%s without NULL: %s, %v", system, result.log, result.err)
		}

		db.exec(t, "INSERT INTO t VALUES (2, NULL)")
		result := drainTable(t, db.readerURL, "table: t, cursor_column: at", message.Position{}, 10)
		if result.rows.Len() != 1 || strings.Count(result.log, "table t has rows in which at is NULL") != 1 {
			t.Errorf("%s: %d rows, log %q, %v", system, result.rows.Len(), result.log, result.err)
		}

		if warnings, err := newSource(t, db.readerURL, "table: t, cursor_column: at").(connectors.Warner).Warnings(t.Context()); len(warnings) != 1 {
			t.Errorf("%s: warnings %q, %v", system, warnings, err)
		}
	}
}

func TestMissingRightsInMySQLStopTheRoute(t *testing.T) {
	t.Parallel()
	server := harness.MariaDB(t)
	name := server.NewDatabase(t)
	harness.MariaDBExec(t, server.Connect(t, name), "CREATE TABLE t (id int PRIMARY KEY)")
	err := newSource(t, server.UserURL(t, name, harness.MySQLRights{Database: "INSERT", Server: "PROCESS"}), "table: t, cursor_column: id").Check(t.Context())
	if connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "denied") {
		t.Errorf("class %s: %v", connectors.Classify(err), err)
	}
}

func TestLongTextsOfMySQLCanBeTheCursor(t *testing.T) {
	t.Parallel()
	for _, system := range []string{"MySQL", "MariaDB"} {
		db := newInputDatabase(t, system)
		db.exec(t, "CREATE TABLE t (n int PRIMARY KEY, k longtext CHARACTER SET utf8mb4)",
			"INSERT INTO t VALUES (0, concat(repeat('x', 1500), 'c')), (1, concat(repeat('x', 1500), 'b')), (2, concat(repeat('x', 1500), 'a'))")
		expectEachRowOnce(t, db, system, "table: t, cursor_column: k", 3)
	}
}

func TestEqualValuesWithDifferentTextsStopTheReader(t *testing.T) {
	t.Parallel()
	for system, typ := range map[string]keyType{
		"PostgreSQL": {"numeric", "(1.0), (1.00)"},
		"MariaDB":    {"varchar(5) COLLATE utf8mb4_general_ci", "('a'), ('A')"},
		"SQLite":     {"text COLLATE NOCASE", "('a'), ('A')"},
	} {
		db := newInputDatabase(t, system)
		db.exec(t, "CREATE TABLE t (k "+typ.sql+")", "INSERT INTO t VALUES "+typ.values, "CREATE VIEW v AS SELECT * FROM t")
		first := drainTable(t, db.readerURL, "table: v, cursor_column: k", message.Position{}, 1)
		if rest := drainTable(t, db.readerURL, "table: v, cursor_column: k", first.after[0], 1); !strings.Contains(fmt.Sprint(rest.err), "several rows have k = ") {
			t.Errorf("%s: %d rows, %v", system, rest.rows.Len(), rest.err)
		}
	}
}

func TestRowLevelSecurityIsNamed(t *testing.T) {
	t.Parallel()
	db := newInputDatabase(t, "PostgreSQL")
	db.exec(t, `CREATE TABLE open (id int PRIMARY KEY); INSERT INTO open VALUES (1), (2); CREATE TABLE t AS TABLE open;
		ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY one ON t USING (id = 1)`)
	for keys, want := range map[string]int{"table: open": 2, "table: t": 1, "table: open, select_query: SELECT id FROM open JOIN t USING (id)": 1} {
		result := drainTable(t, db.readerURL, "cursor_column: id, "+keys, message.Position{}, 10)
		if result.rows.Len() != want || strings.Contains(result.log, "row-level security may hide rows") != (want == 1) {
			t.Errorf("%s: %d rows, log %q, %v", keys, result.rows.Len(), result.log, result.err)
		}
	}
}

// Earlier versions stored an enum by its label, and a float with the server's six digits.
func TestOlderPositionsOfMySQLResume(t *testing.T) {
	t.Parallel()
	db := newInputDatabase(t, "MariaDB")
	db.exec(t, "CREATE TABLE t (n int, f float, e enum('z', 'a'), s set('z', 'a'), b varbinary(2), PRIMARY KEY (e, s, b))",
		"INSERT INTO t VALUES (0, 1.1, 'z', 'z,a', x'ff'), (1, 1.1, 'a', 'z,a', x'fe'), (2, 1.1, 'a', 'z,a', x'ff'), (3, 1.2, 'z', '', '')")
	from := message.Position{Token: []byte(`["1.1","a","z,a","mqb:0xFE"]`), Sort: message.SortKey(2)}
	if rest := drainTable(t, db.readerURL, "table: t, cursor_column: f", from, 10); !slices.Equal(rowNumbers(rest), []int64{2, 3}) {
		t.Errorf("read %v, %v", rest.payloads(), rest.err)
	}
}
