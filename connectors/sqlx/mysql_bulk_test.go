//go:build servers

package sqlx_test

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// bulkRows is enough for LOAD DATA.
const bulkRows = 1000

// statementCount returns how often the server has run a kind of statement, such as LOAD.
func statementCount(t *testing.T, conn *sql.Conn, kind string) int {
	t.Helper()
	return harness.MariaDBValue[int](t, conn, "SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'COM_"+kind+"'")
}

// The tests of this file count statements of the shared server, so they are not parallel.

func TestLoadDataStoresWhatInsertStores(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	pieces := append([]string{"NULL", `\N`, "),(", ",", "'", "\t", "\r\n", "😀"}, hostile...)
	var texts []string
	for range bulkRows {
		var text strings.Builder
		for range random.IntN(4) {
			text.WriteString(pieces[random.IntN(len(pieces))])
		}

		quoted, _ := json.Marshal(text.String())
		texts = append(texts, string(quoted))
	}

	t.Run("usual types", func(t *testing.T) {
		compareWithInsert(t, true, map[string][]string{
			"text":                 append(texts[1:], "null"),
			"bigint unsigned":      {"0", "18446744073709551615", `"007"`, "true", "null"},
			"decimal(40,20)":       {"1.00000000000000000001", "-1e3", "0"},
			"double":               {"0.1", "5e-324", "1.7976931348623157e308", `"-12.50"`},
			"float":                {"0.1", "3.4028235e38", "16777216"},
			"enum('2','1','NULL')": {"1", `"2"`, `"NULL"`, "null"},
			"json":                 {`{"a":["'\\"]}`, "true", "1.50"},
			"datetime(6)":          {`"2024-06-01T12:00:00.000001+02:00"`},
			"time":                 {`"-838:59:59"`},
		})
	})

	t.Run("only ASCII", func(t *testing.T) {
		values := []string{`"\u0000\u001a\u007f"`, `"\\'),(~"`, `""`, "null"}
		compareWithInsert(t, true, map[string][]string{"text CHARACTER SET utf16": values, "text CHARACTER SET latin1": values, "json": {`{"a":"b"}`}})
	})

	for columnType, value := range map[string]string{"year": "0", "bit(8)": `"00000001"`, "blob": `"a"`, "int AUTO_INCREMENT UNIQUE": "null"} {
		t.Run(columnType, func(t *testing.T) { compareWithInsert(t, false, map[string][]string{columnType: {value}}) })
	}
}

// compareWithInsert writes the same rows in two small transactions and in a large one. The table has a column for
// each type of values.
func compareWithInsert(t *testing.T, wantsLoad bool, values map[string][]string) {
	t.Helper()
	types := slices.Sorted(maps.Keys(values))
	definitions, selected := "id int PRIMARY KEY, next int DEFAULT (id + 1)", "id, next"
	for n, columnType := range types {
		definitions += fmt.Sprintf(", v%d %s", n, columnType)
		selected += fmt.Sprintf(", COALESCE(HEX(CONCAT(v%d)), '-')", n)
	}

	batch := batchOf(bulkRows, func(i int) string {
		payload := fmt.Sprintf(`{"id":%d`, i)
		for n, columnType := range types {
			payload += fmt.Sprintf(`,"v%d":%s`, n, values[columnType][i%len(values[columnType])])
		}

		return payload + "}"
	})

	db := databases["MariaDB"](t)
	conn, query := db.open(t), "SELECT CONCAT_WS(' ', "+selected+") FROM t ORDER BY id"
	db.exec(t, "CREATE TABLE t ("+definitions+")")
	r := start(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}, 1)
	commitRange(t, r, batch, 0, 1)
	commitRange(t, r, batch, 1, bulkRows)
	want := selectRows(t, conn, query)

	db.exec(t, "TRUNCATE t")
	inserts := statementCount(t, conn, "INSERT")
	commitRange(t, r, batch, 0, bulkRows)
	if isLoaded := statementCount(t, conn, "INSERT") == inserts; isLoaded != wantsLoad {
		t.Errorf("written by LOAD DATA: %t", isLoaded)
	}

	if got := selectRows(t, conn, query); !slices.EqualFunc(got, want, slices.Equal) {
		t.Error("the rows differ from those of INSERT")
	}
}

func commitRange(t *testing.T, r *run, batch *message.Batch, i, j int) {
	t.Helper()
	txn := r.writer.Begin()
	defer txn.Discard()
	if err := txn.Add(batch, i, j); err != nil {
		t.Fatal(err)
	}

	if err := r.commitTxn(t.Context(), txn); err != nil {
		t.Fatal(err)
	}
}

// Hazard: LOAD DATA LOCAL skips a bad row or changes its value, and only warns.
func TestLoadDataHidesNoBadRow(t *testing.T) {
	for want, c := range map[string]struct{ column, bad string }{
		"Duplicate entry":        {"v int UNIQUE", "3"},
		"cannot be null":         {"v int NOT NULL", "null"},
		"CONSTRAINT":             {"v int CHECK (v >= 0)", "-1"},
		"Incorrect string value": {"v text CHARACTER SET latin1", `"😀"`},
		"refused by a trigger":   {"v int); CREATE TRIGGER x BEFORE INSERT ON t FOR EACH ROW IF NEW.v < 0 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'refused by a trigger'; END IF; -- (", "-1"},
	} {
		t.Run(want, func(t *testing.T) {
			db := databases["MariaDB"](t)
			conn := db.open(t)
			db.exec(t, "CREATE TABLE t ("+c.column+")")
			r := start(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}, 1)
			txn, before := r.writer.Begin(), statementCount(t, conn, "LOAD")
			const rows, bad = bulkRows + 1, 700
			batch := batchOf(rows, func(i int) string {
				if i == bad {
					return `{"v":` + c.bad + `}`
				}

				return fmt.Sprintf(`{"v":%d}`, i)
			})
			if err := txn.Add(batch, 0, rows); err != nil {
				t.Fatal(err)
			}

			err := r.commitTxn(t.Context(), txn)
			refused, ok := errors.AsType[*connectors.RowsError](err)
			if !ok || len(refused.Rows) != 1 || refused.Rows[0].Index != bad || !strings.Contains(err.Error(), want) {
				t.Fatalf("%v, want row %d", err, bad)
			}

			txn.Drop(bad)
			if err := r.commitTxn(t.Context(), txn); err != nil {
				t.Fatal(err)
			}

			db.expect(t, "SELECT count(*) FROM t", fmt.Sprint(rows-1))
			attempts := 1
			if strings.Contains(c.column, "TRIGGER") {
				attempts = 0
			}

			if loads := statementCount(t, conn, "LOAD") - before; int(loads) != attempts {
				t.Errorf("%d attempts with LOAD DATA, want %d", loads, attempts)
			}
		})
	}
}

// Hazard: the driver closes the connection at an error in LOAD DATA, so each new run ends at the same row.
func TestABadRowThatEndsLoadDataIsFoundByTheNextRun(t *testing.T) {
	const trigger = "CREATE TRIGGER x BEFORE INSERT ON t FOR EACH ROW IF NEW.v = 700 THEN SIGNAL SQLSTATE '45000'; END IF"
	db := databases["MariaDB"](t)
	db.exec(t, "CREATE TABLE t (v int)")
	sink := newSink(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto"})
	defer sink.Close()

	// The trigger comes after each run has looked, as if its user couldn't see it.
	commit := func(epoch uint64) error {
		db.exec(t, "DROP TRIGGER IF EXISTS x")
		r, err := openClaim(t.Context(), sink, connectors.Claim{Epoch: epoch})
		if err != nil {
			t.Fatal(err)
		}
		defer r.writer.Close()

		db.exec(t, trigger)
		return r.commit(t.Context(), batchOf(bulkRows+1, func(i int) string { return fmt.Sprintf(`{"v":%d}`, i) }))
	}

	if err := commit(1); connectors.Classify(err) != connectors.ClassConnection {
		t.Fatalf("the first run: %v", err)
	}

	err := commit(2)
	if refused, ok := errors.AsType[*connectors.RowsError](err); !ok || len(refused.Rows) != 1 || refused.Rows[0].Index != 700 {
		t.Fatalf("the second run: %v", err)
	}

	db.expect(t, "SELECT count(*) FROM t", "0")
}

func TestRowsArriveAfterLoadDataWasSwitchedOff(t *testing.T) {
	db := databases["MariaDB"](t)
	db.exec(t, "CREATE TABLE t (v int)")
	r := start(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}, 1)

	db.exec(t, "SET GLOBAL local_infile = OFF")
	defer db.exec(t, "SET GLOBAL local_infile = ON")
	commitRange(t, r, batchOf(bulkRows, func(i int) string { return fmt.Sprintf(`{"v":%d}`, i) }), 0, bulkRows)
	db.expect(t, "SELECT count(*) FROM t", fmt.Sprint(bulkRows))
}

func TestMariaDBAllocatesPerTransactionNotPerRow(t *testing.T) {
	db := databases["MariaDB"](t)
	db.exec(t, "CREATE TABLE t (id bigint, amount double, note text)")
	r := start(t, sqlx.Config{URL: db.url, Table: "t", Columns: "auto"}, 1)
	const rows = 5000
	batch := batchOf(rows, func(i int) string { return fmt.Sprintf(`{"id":%d,"amount":"%d.50","note":"a\"b"}`, i, i) })
	if got := testing.AllocsPerRun(3, func() { commitRange(t, r, batch, 0, rows) }); got > 1000 {
		t.Errorf("%v allocations for a transaction of %d rows", got, rows)
	}
}
