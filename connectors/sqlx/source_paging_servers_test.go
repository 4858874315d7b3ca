//go:build servers

package sqlx_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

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
