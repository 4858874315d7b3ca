//go:build servers

package sqlx_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/message"
)

// createdColumns returns the columns of the table "copy". The widths of integers are left out.
func (db *inputDatabase) createdColumns(t *testing.T) string {
	t.Helper()
	switch {
	case strings.HasPrefix(db.writerURL, "postgres"):
		return db.texts(t, "SELECT attname || ' ' || format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = to_regclass('copy') AND attnum > 0 ORDER BY attnum")
	case strings.HasPrefix(db.writerURL, "sqlite"):
		return db.texts(t, "SELECT trim(name || ' ' || lower(type)) FROM pragma_table_info('copy')")
	}

	columns := db.texts(t, `SELECT concat(column_name, ' ', column_type) FROM information_schema.columns
		WHERE table_schema = database() AND table_name = 'copy' ORDER BY ordinal_position`)
	return regexp.MustCompile(`int\(\d+\)`).ReplaceAllString(columns, "int")
}

func TestCreatedTablesHaveTheClosestTypes(t *testing.T) {
	t.Parallel()
	const types = `CREATE TYPE mood AS ENUM ('sad', 'fine'); CREATE DOMAIN code AS varchar(3); CREATE DOMAIN document AS json;`
	for _, test := range []struct {
		source, create, insert string
		want                   map[string]string
	}{
		{
			"PostgreSQL", types + "CREATE TABLE t (b bytea, id text PRIMARY KEY, n numeric, d numeric(12,2), at timestamptz(3), m mood, c code, j document, a int2[], bits bit(3))",
			`('\xdeadbeef', 'a', 1e-40, 1.5, '2100-01-01', 'sad', 'abc', '{"a": 1}', '{1}', '101'), (NULL, 'A', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL), (NULL, 'a ', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)`,
			map[string]string{
				"itself":     "b bytea, id text, n numeric, d numeric(12,2), at timestamp(3) with time zone, m mood, c code, j document, a smallint[], bits bit(3)",
				"PostgreSQL": "b bytea, id text, n numeric, d numeric(12,2), at timestamp(3) with time zone, m text, c character varying(3), j json, a smallint[], bits bit(3)",
				"MySQL":      "b longblob, id varchar(768), n longtext, d decimal(12,2), at datetime(3), m varchar(255), c varchar(3), j json, a json, bits bit(3)",
				"SQLite":     "b blob, id text, n text, d text, at text, m text, c text, j text, a text, bits text",
			},
		},
		{
			"MariaDB", "CREATE TABLE t (id bigint unsigned PRIMARY KEY, i int unsigned, f float, span time, e enum('x', 'it''s'), u uuid, at timestamp(2) NULL)",
			"(18446744073709551615, 4294967295, 1.2345678, '-838:59:59', 'it''s', uuid(), '2024-01-01'), (1, NULL, NULL, NULL, NULL, NULL, NULL), (2, NULL, NULL, NULL, NULL, NULL, NULL)",
			map[string]string{
				"itself":     "id bigint unsigned, i int unsigned, f float, span time, e enum('x','it''s'), u uuid, at timestamp(2)",
				"MySQL":      "id bigint unsigned, i int unsigned, f float, span time, e enum('x','it''s'), u char(36), at timestamp(2)",
				"PostgreSQL": "id numeric(20,0), i bigint, f real, span interval(0), e text, u uuid, at timestamp(2) with time zone",
				"SQLite":     "id text, i integer, f real, span text, e text, u text, at text",
			},
		},
		{
			"SQLite", "CREATE TABLE t (id integer PRIMARY KEY, mixed int, untyped, number, seconds datetime, day date, b blob, odd \"x, y\")",
			"(1, 1, 1, 1, NULL, '2024-01-01', x'00', NULL), (2, 'a', 'b', 1.5, 1700000000, NULL, NULL, NULL), (3, NULL, NULL, NULL, NULL, NULL, NULL, NULL)",
			map[string]string{
				"SQLite":     "id integer, mixed int, untyped, number, seconds datetime, day date, b blob, odd x, y",
				"PostgreSQL": "id bigint, mixed text, untyped text, number numeric, seconds bigint, day date, b bytea, odd text",
			},
		},
	} {
		t.Run(test.source, func(t *testing.T) {
			t.Parallel()
			source := newInputDatabase(t, test.source)
			source.exec(t, test.create, "INSERT INTO t VALUES "+test.insert)
			read := drainTable(t, source.readerURL, "table: t, cursor_column: id", message.Position{}, 10)
			for system, want := range test.want {
				t.Run(system, func(t *testing.T) {
					target := source
					if system != "itself" {
						target = newInputDatabase(t, system)
					}

					target.copyInto(t, read.rows, "id")
					if got, rows := target.createdColumns(t), target.texts(t, "SELECT count(*) FROM copy"); got != want || rows != "3" {
						t.Errorf("%s rows with\n%s, want 3 with\n%s", rows, got, want)
					}
				})
			}
		})
	}
}

func TestBytesAmongNumbersOfSQLiteAreRefused(t *testing.T) {
	t.Parallel()
	source, target := newInputDatabase(t, "SQLite"), newInputDatabase(t, "PostgreSQL")
	source.exec(t, "CREATE TABLE t (id integer PRIMARY KEY, n int)", "INSERT INTO t VALUES (1, x'00ff'), (2, -2)")
	output := start(t, sqlx.Config{URL: target.writerURL, Table: "copy", Columns: "auto", AutoCreateTable: true}, 1)
	err := output.commit(t.Context(), drainTable(t, source.readerURL, "table: t, cursor_column: id", message.Position{}, 10).rows)
	if got := target.createdColumns(t); got != "id bigint, n bigint" || !strings.Contains(fmt.Sprint(err), "row 0") {
		t.Errorf("%s: %v", got, err)
	}
}

func describedRows(table *message.Table, op message.Op, payloads ...string) *message.Batch {
	batch := message.NewBatch()
	for i, payload := range payloads {
		batch.Append([]byte(payload), int64(i), int64(i+1))
		batch.Describe(table, op)
	}

	return batch
}

func TestTheFirstChangeNeedNotShowAllColumns(t *testing.T) {
	t.Parallel()
	table := &message.Table{System: message.SystemPostgres, Name: "t", Key: []int{0}, Columns: []message.Column{
		{Name: "id", Type: message.TypeInt, Size: 32, Native: "integer"},
		{Name: "photo", Type: message.TypeBytes, Native: "bytea", Spelling: message.SpellingHex, Nullable: true},
	}}
	for name, rows := range map[string]*message.Batch{
		"delete": describedRows(table, message.OpDelete, `{"id":1}`), "truncate": describedRows(table, message.OpTruncate, `{}`),
	} {
		db := newInputDatabase(t, "PostgreSQL")
		db.copyInto(t, rows, "id")
		if got := db.createdColumns(t); got != "id integer, photo bytea" {
			t.Errorf("after a %s: %s", name, got)
		}
	}
}

func TestDeletesOfDocumentsLeaveTheTableToTheFirstDocument(t *testing.T) {
	t.Parallel()
	collection := &message.Table{System: message.SystemMongoDB, Name: "t", Rest: &message.Column{Spelling: message.SpellingExtendedJSON}}
	for system, want := range map[string]string{
		"PostgreSQL": "_id text, at timestamp(3) with time zone, n bigint, b bytea",
		"SQLite":     "_id text, at text, n integer, b blob",
	} {
		db := newInputDatabase(t, system)
		output := start(t, sqlx.Config{URL: db.writerURL, Table: "copy", Columns: "auto", Key: []string{"_id"}, AutoCreateTable: true}, 1)
		for _, rows := range []*message.Batch{
			describedRows(collection, message.OpDelete, `{"_id":{"$oid":"65b9a0000000000000000001"}}`),
			describedRows(collection, message.OpInsert, `{"_id":{"$oid":"65b9a0000000000000000002"},"at":{"$date":"2024-01-31T12:00:00Z"},"n":{"$numberLong":"5"},"b":{"$binary":{"base64":"aGk=","subType":"00"}}}`),
		} {
			if err := output.commit(t.Context(), rows); err != nil {
				t.Fatal(err)
			}
		}

		if got := db.createdColumns(t); got != want {
			t.Errorf("%s: %s", system, got)
		}
	}
}

func TestCreatedTablesOfMySQLStayWithinItsLimits(t *testing.T) {
	t.Parallel()
	table := &message.Table{System: message.SystemPostgres, Name: "t", Columns: []message.Column{
		{Name: "a", Type: message.TypeText}, {Name: "b", Type: message.TypeBytes}, {Name: "c", Type: message.TypeText, Size: 10}, {Name: "d", Type: message.TypeInt, Size: 64},
	}}
	for i := range 2 {
		table.Columns = append(table.Columns, message.Column{Name: fmt.Sprint("wide", i), Type: message.TypeText, Size: 10000})
	}

	db := newInputDatabase(t, "MariaDB")
	db.copyInto(t, describedRows(table, message.OpRead, `{"a":"x","b":"x","c":"x","d":1,"computed":1.5}`), "a", "b", "c", "d")
	if got := db.createdColumns(t); got != "a varchar(356), b varbinary(1426), c varchar(10), d bigint, wide0 longtext, wide1 longtext, computed double" {
		t.Error(got)
	}
}
