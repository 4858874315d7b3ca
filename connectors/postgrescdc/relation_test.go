//go:build servers

package postgrescdc_test

import (
	"context"
	"fmt"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// describedRow is a message with its description.
type describedRow struct {
	table        *message.Table
	op           message.Op
	payload, key string
	notes        string // such as "v was 1; big unchanged"
	keyColumns   string
	after        message.Position
}

// readRows reads at least n rows.
func readRows(t *testing.T, reader connectors.Reader, n int) (rows []describedRow) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for len(rows) < n {
		batch, err := reader.Read(ctx)
		if err != nil {
			t.Fatalf("after %d rows: %v", len(rows), err)
		}

		for i := range batch.Len() {
			row := batch.Row(i)
			if row.Table == nil {
				t.Fatalf("%s has no table", batch.Payload(i))
			}

			key, _ := batch.Meta(i, "postgres.key")
			keyColumns, _ := batch.Meta(i, "postgres.key_columns")
			rows = append(rows, describedRow{
				table: row.Table, op: row.Op, payload: string(batch.Payload(i)), key: string(key),
				notes: listNotes(row), keyColumns: string(keyColumns), after: batch.PositionAfter(i),
			})
		}

		batch.Release()
	}

	return rows
}

func listNotes(row message.Row) string {
	var notes []string
	for i, column := range row.Table.Columns {
		if old, ok := row.Before(i); ok {
			notes = append(notes, fmt.Sprintf("%s was %s", column.Name, old))
		}

		if row.IsUnchanged(i) {
			notes = append(notes, column.Name+" unchanged")
		}

		if row.IsJSONNull(i) {
			notes = append(notes, column.Name+" is JSON null")
		}
	}

	return strings.Join(notes, "; ")
}

// wantSameRow compares a copied row with its insert, which may come from another reader.
func wantSameRow(t *testing.T, copied, inserted describedRow) {
	t.Helper()
	if copied.op != message.OpRead || inserted.op != message.OpInsert {
		t.Errorf("the operations are %s and %s", copied.op, inserted.op)
	}

	if copied.payload != inserted.payload || copied.key != inserted.key || copied.notes != inserted.notes {
		t.Errorf("copied:   %s %s %s\ninserted: %s %s %s", copied.key, copied.payload, copied.notes, inserted.key, inserted.payload, inserted.notes)
	}

	if !reflect.DeepEqual(copied.table, inserted.table) {
		t.Errorf("copied:   %+v\ninserted: %+v", copied.table, inserted.table)
	}
}

// copyAndStream returns the first row of the publication, as the copy and as the stream give it.
func (db *database) copyAndStream(t *testing.T) (copied, inserted describedRow) {
	t.Helper()
	copied = readRows(t, mustOpen(t, db.newSource(t, ", consume: snapshot"), message.Position{}), 1)[0]
	inserted = readRows(t, mustOpen(t, db.newSource(t, ""), message.Position{}), 1)[0]
	wantSameRow(t, copied, inserted)
	return copied, inserted
}

const userTypes = `CREATE TYPE mood AS ENUM ('sad', 'ok', 'a,b'); CREATE TYPE pair AS (n int, s text);
	CREATE DOMAIN amount AS int; CREATE DOMAIN price AS amount; CREATE DOMAIN feeling AS mood; CREATE DOMAIN couple AS pair;
	CREATE DOMAIN blob AS bytea; CREATE DOMAIN document AS jsonb; CREATE DOMAIN numbers AS int[]; CREATE DOMAIN required AS text NOT NULL;`

func TestCopyAndStreamGiveEachTypeInTheSameWay(t *testing.T) {
	t.Parallel()
	columns := []struct {
		native, value, want string
		typ                 message.Type
	}{
		{"boolean", "t", `true`, message.TypeBool},
		{"bigint", "-9223372036854775808", `-9223372036854775808`, message.TypeInt},
		{"numeric(5,2)", "1.5", `"1.50"`, message.TypeDecimal},
		{"real", "0.1234567", `0.1234567`, message.TypeFloat},
		{"double precision", "0.30000000000000004", `0.30000000000000004`, message.TypeFloat},
		{"character(3)", "a", `"a  "`, message.TypeText},
		{"bytea", `\x00ff5c`, `"AP9c"`, message.TypeBytes},
		{"bytea[]", `{"\\x00ff",NULL}`, `["AP8=",null]`, message.TypeArray},
		{"bit varying(5)", "011", `"011"`, message.TypeBits},
		{"date", "2026-04-03", `"2026-04-03"`, message.TypeDate},
		{"timestamp(3) with time zone", "2026-04-03 12:00:00.5+02", `"2026-04-03 10:00:00.5+00"`, message.TypeInstant},
		{"interval", "-1 day +2 hours", `"-1 days +02:00:00"`, message.TypeInterval},
		{"jsonb", "null", `null`, message.TypeJSON},
		{"jsonb[]", `{"null",NULL}`, `"{\"null\",NULL}"`, message.TypeArray},
		{"integer[]", "[0:1]={1,2}", `"[0:1]={1,2}"`, message.TypeArray},
		{"money", "12.5", `"$12.50"`, message.TypeOther},
		{"tstzrange", "[2026-04-03 12:00+02,)", `"[\"2026-04-03 10:00:00+00\",)"`, message.TypeOther},
		{"box[]", "{(1,1),(0,0)}", `"{(1,1),(0,0)}"`, message.TypeOther},
		{"pair", "(1,a b)", `"(1,\"a b\")"`, message.TypeOther},
		{"mood", "ok", `"ok"`, message.TypeEnum},
		{"mood[]", `{ok,"a,b"}`, `"{ok,\"a,b\"}"`, message.TypeArray},
		{"feeling", "sad", `"sad"`, message.TypeEnum},
		{"price", "7", `7`, message.TypeInt},
		{"price[]", "{7}", `"{7}"`, message.TypeArray},
		{"numbers", "{1,2}", `[1,2]`, message.TypeArray},
		{"blob", `\x68`, `"aA=="`, message.TypeBytes},
		{"document", `{"a": 1}`, `{"a": 1}`, message.TypeJSON},
	}

	var definitions, values, fields []string
	for i, column := range columns {
		definitions = append(definitions, fmt.Sprintf("c%d %s", i, column.native))
		values = append(values, "'"+column.value+"'")
		fields = append(fields, fmt.Sprintf(`"c%d":%s`, i, column.want))
	}

	db := newDatabase(t, userTypes+"CREATE TABLE t ("+strings.Join(definitions, ", ")+", PRIMARY KEY (c6, c1))")
	db.exec(t, "INSERT INTO t VALUES ("+strings.Join(values, ", ")+")")
	db.exec(t, fmt.Sprintf(`ALTER ROLE %s SET DateStyle = German; ALTER ROLE %[1]s SET IntervalStyle = sql_standard; ALTER ROLE %[1]s SET standard_conforming_strings = off;
		ALTER DATABASE %s SET TimeZone = 'Asia/Kathmandu'; ALTER DATABASE %[2]s SET bytea_output = escape; ALTER DATABASE %[2]s SET extra_float_digits = -5`, db.role(), path.Base(db.url)))
	db.readerURL += "?DateStyle=SQL"

	row, _ := db.copyAndStream(t)
	if want := "{" + strings.Join(fields, ",") + "}"; row.payload != want || row.notes != "c12 is JSON null" {
		t.Errorf("the row is\n%s (%s), want\n%s", row.payload, row.notes, want)
	}

	if row.key != `[-9223372036854775808,"AP9c"]` || !slices.Equal(row.table.Key, []int{6, 1}) || row.table.QualifiedName() != "public.t" {
		t.Errorf("the key is %s of %+v", row.key, row.table)
	}

	for i, got := range row.table.Columns {
		if got.Native != columns[i].native || got.Type != columns[i].typ || got.Nullable == (i == 1 || i == 6) ||
			(got.Spelling == message.SpellingBase64) != (got.Type == message.TypeBytes) {
			t.Errorf("%s is described as %+v", columns[i].native, got)
		}
	}

	if element := row.table.Columns[7].Element; element.Spelling != message.SpellingBase64 {
		t.Errorf("an element of bytea[] is described as %+v", element)
	}
}

//tier:soak .*generated.*|.*partition.*|half_a_key
func TestCopyAndStreamHaveTheSameColumnsAndKey(t *testing.T) {
	t.Parallel()
	const generated = "CREATE TABLE t (a int, b int GENERATED ALWAYS AS (a * 2) STORED"
	for name, test := range map[string]struct {
		version      int
		sql, publish string
		want         string // payload, metadata and Table.Key
	}{
		"a key with INCLUDE": {0, "CREATE TABLE t (a int, b int DEFAULT 2, PRIMARY KEY (a) INCLUDE (b)); ALTER TABLE t REPLICA IDENTITY FULL", "", `{"a":1,"b":2} [1] [0]`},
		"an index as the identity": {
			0, "CREATE TABLE t (a int PRIMARY KEY, b int NOT NULL DEFAULT 2 UNIQUE); ALTER TABLE t REPLICA IDENTITY USING INDEX t_b_key", "", `{"a":1,"b":2} [2] [1]`,
		},
		"no identity":           {0, "CREATE TABLE t (a int PRIMARY KEY); ALTER TABLE t REPLICA IDENTITY NOTHING", "", `{"a":1} [1] [0]`},
		"a generated key":       {0, generated + " PRIMARY KEY)", "", `{"a":1}  []`},
		"half a key":            {0, "CREATE TABLE t (a int, b serial, PRIMARY KEY (a, b))", "(a)", `{"a":1} [1] []`},
		"an unpublished key":    {0, "CREATE TABLE t (a int, b serial PRIMARY KEY)", "(a)", `{"a":1}  []`},
		"generated in 18":       {18, generated + ", PRIMARY KEY (a))", "", `{"a":1} [1] [0]`},
		"generated, by option":  {18, generated + ", c int GENERATED ALWAYS AS (a) VIRTUAL, PRIMARY KEY (a))", "WITH (publish_generated_columns = stored)", `{"a":1,"b":2} [1] [0]`},
		"generated, by listing": {18, generated + " PRIMARY KEY)", "(a, b)", `{"a":1,"b":2} [2] [1]`},
		"a partition": {
			0, "CREATE TABLE t (a int PRIMARY KEY, b int) PARTITION BY RANGE (a); CREATE TABLE leaf (b int, a int NOT NULL); ALTER TABLE t ATTACH PARTITION leaf DEFAULT", "", `{"b":null,"a":1} [1] [1]`,
		},
		"partitions as their root": {
			0, "CREATE TABLE t (a int PRIMARY KEY) PARTITION BY RANGE (a); CREATE TABLE leaf PARTITION OF t DEFAULT", "WITH (publish_via_partition_root)", `{"a":1} [1] [0]`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := newDatabaseOn(t, harness.PostgresVersion(t, test.version), test.sql+"; CREATE PUBLICATION p FOR TABLE t "+test.publish)
			db.createSlot(t)
			db.exec(t, "INSERT INTO t (a) VALUES (1)")

			row, _ := db.copyAndStream(t)
			if got := fmt.Sprint(row.payload, " ", row.key, " ", row.table.Key); got != test.want || row.table.IsPartition != (name == "a partition") {
				t.Errorf("got %s, want %s; the table is %+v", got, test.want, row.table)
			}
		})
	}
}

func TestChangesSayWhatTheyChangedAndWhatTheyLack(t *testing.T) {
	t.Parallel()
	db := newDatabase(t, `CREATE TABLE t (a int, b text, v jsonb, big text, PRIMARY KEY (b, a)); ALTER TABLE t ALTER big SET STORAGE EXTERNAL;
		CREATE TABLE whole (LIKE t INCLUDING ALL); ALTER TABLE whole REPLICA IDENTITY FULL; CREATE DOMAIN brief AS int`)
	for _, table := range []string{"t", "whole"} {
		db.exec(t, fmt.Sprintf(`INSERT INTO %s VALUES (1, 'x', NULL, repeat('x', 9000)); UPDATE %[1]s SET v = 'null'; UPDATE %[1]s SET a = 2, v = '3';
			DELETE FROM %[1]s; TRUNCATE %[1]s`, table))
	}

	db.exec(t, "CREATE TABLE gone (id brief PRIMARY KEY); INSERT INTO gone VALUES (1)")
	db.exec(t, "DROP TABLE gone; DROP DOMAIN brief")

	want := []string{
		"insert  ", "update v is JSON null; big unchanged ", `update a was 1; big unchanged ["a","b"]`, "delete  ", "truncate  ",
		"insert  ", "update v was null; v is JSON null ", `update a was 1; v was null ["a","b"]`, "delete  ", "truncate  ",
	}
	rows := readRows(t, mustOpen(t, db.newSource(t, ""), message.Position{}), len(want)+1)
	for i, row := range rows[:len(want)] {
		if got := fmt.Sprint(row.op, " ", row.notes, " ", row.keyColumns); got != want[i] {
			t.Errorf("change %d is %q, want %q", i, got, want[i])
		}

		if row.table != rows[i/5*5].table || row.table.FullBefore != (i >= 5) || !slices.Equal(row.table.Key, []int{1, 0}) {
			t.Errorf("change %d has the table %+v", i, row.table)
		}
	}

	if gone := rows[len(want)].table; gone.Columns[0].Type != message.TypeInt || len(gone.Key) != 1 {
		t.Errorf("the dropped table is %+v", gone)
	}
}
