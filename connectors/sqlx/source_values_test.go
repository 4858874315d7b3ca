//go:build servers

package sqlx_test

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func expectPayloads(t *testing.T, db *inputDatabase, keys string, want ...string) *drained {
	t.Helper()
	result := drainTable(t, db.readerURL, "table: t, cursor_column: id, "+keys, message.Position{}, 10)
	if got := result.payloads(); result.err != nil || !slices.Equal(got, want) {
		t.Fatalf("%s: %v\n%s\nwant\n%s", keys, result.err, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}

	return result
}

// summarize returns the types of a table. A question mark follows those that may be NULL.
func summarize(table *message.Table) string {
	var columns []string
	for _, column := range table.Columns {
		columns = append(columns, fmt.Sprintf("%s=%s%s", column.Type, column.Native, map[bool]string{true: "?"}[column.Nullable]))
	}

	return fmt.Sprint(strings.Join(columns, ", "), " ", table.Key)
}

func TestValuesOfSQLiteHaveTheirOwnTypes(t *testing.T) {
	t.Parallel()
	db := newInputDatabase(t, "SQLite")
	db.exec(t, "CREATE TABLE t (id integer PRIMARY KEY, n int, at datetime, day date)", `INSERT INTO t VALUES
		(1, 1, '2024-01-01T10:00:00Z', '2024-01-01'), (2, x'41', '2024-01-01 10:00:00+02:00', '2024-01-01 10:00'), (3, 1.5, 1700000000, 'soon'),
		(4, CAST(x'ff' AS text), NULL, NULL)`)
	result := expectPayloads(t, db, "", `{"id":1,"n":1,"at":"2024-01-01 10:00:00","day":"2024-01-01"}`,
		`{"id":2,"n":"41","at":"2024-01-01 10:00:00+02:00","day":"2024-01-01 10:00:00"}`, `{"id":3,"n":1.5,"at":1700000000,"day":"soon"}`)
	for i, want := range []string{
		"integer=INT?, timestamp=DATETIME?, date=DATE?", "bytes=INT?, timestamp with time zone=DATETIME?, timestamp=DATE?", "float=INT?, integer=DATETIME?, text=DATE?",
	} {
		if got := summarize(result.rows.Row(i).Table); !strings.HasSuffix(got, want+" [0]") {
			t.Errorf("row %d: %s", i, got)
		}
	}

	if len(result.rejected) != 1 || !strings.Contains(result.rejected[0], `column n has the text "\xff", which is not valid UTF-8`) {
		t.Errorf("rejected: %q", result.rejected)
	}

	expectPayloads(t, db, `value_format: text, select_query: "SELECT id, at FROM t LIMIT 1"`, `{"id":"1","at":"2024-01-01T10:00:00Z"}`)
}

func TestTimesKeepTheirSpellingWithinSQLite(t *testing.T) {
	t.Parallel()
	const times = "2024-01-31, 2024-01-31 00:00:00, 2024-01-31 00:00:00.000, 2024-01-31T00:00:00, 2024-01-31T00:00:00Z, 2024-01-31T01:00:00+01:00"
	db := newInputDatabase(t, "SQLite")
	db.exec(t, "CREATE TABLE t (at datetime PRIMARY KEY)", "INSERT INTO t VALUES ('"+strings.ReplaceAll(times, ", ", "'), ('")+"')")
	spec, err := route.DecodeRoute("r", fmt.Sprintf("input: {sqlx: {url: %q, table: t, cursor_column: at}}\noutput: {sqlx: {url: %q, table: copy, columns: auto}}", db.readerURL, db.writerURL), builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	source, err := builtin.Registry().Source(spec, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = source.Close() })
	db.copyInto(t, drainSource(t, source, message.Position{}, 10).rows, "at")
	if got := db.texts(t, "SELECT +at FROM copy ORDER BY at"); got != times {
		t.Error(got)
	}
}

func TestValueFormatIsRefusedWhereItHasNoEffect(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{"": "needs cursor_column", "cursor_column: id, timestamps: rfc3339": "excludes value_format: text"} {
		_, err := route.DecodeRoute("r", `input: {sqlx: {url: "postgres://h/d", table: t, value_format: text, `+keys+"}}", builtin.Registry())
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", keys, err)
		}
	}
}

func TestDatesAndFloatsOfMySQLAreReadExactly(t *testing.T) {
	t.Parallel()
	for _, system := range []string{"MySQL", "MariaDB"} {
		t.Run(system, func(t *testing.T) {
			t.Parallel()
			db := newInputDatabase(t, system)
			db.exec(t, "CREATE TABLE t (d date, id bigint unsigned PRIMARY KEY, at datetime(3), f float, bits bit(12), n decimal(5,2) NOT NULL, secret int INVISIBLE)",
				"INSERT INTO t VALUES ('0000-00-00', 1, '2024-00-00 10:00:00', 1.2345678, 5, 1), ('2024-02-30', 18446744073709551615, '2024-01-01 00:00:00.5', 16777216, NULL, 0)")
			rows := []string{
				`{"d":"0000-00-00","id":1,"at":"2024-00-00 10:00:00","f":1.2345678,"bits":"0005","n":"1.00"}`,
				`{"d":"2024-02-30","id":18446744073709551615,"at":"2024-01-01 00:00:00.5","f":1.6777216e+07,"bits":null,"n":"0.00"}`,
			}
			result := expectPayloads(t, db, "", rows...)
			got := strings.Replace(summarize(result.rows.Row(1).Table), "bigint(20)", "bigint", 1)
			if got != "date=date?, integer=bigint unsigned, timestamp=datetime(3)?, float=float?, bits=bit(12)?, decimal=decimal(5,2) [1]" {
				t.Error(got)
			}

			if !strings.Contains(result.log, "column secret of table t is invisible") {
				t.Errorf("log: %s", result.log)
			}

			result = expectPayloads(t, db, "select_query: SELECT * FROM t", rows...)
			got = strings.Replace(summarize(result.rows.Row(1).Table), "bigint(20)", "bigint", 1)
			if got != "date=date?, integer=bigint unsigned?, timestamp=datetime(3)?, float=float?, bits=bit(12)?, decimal=decimal(5,2)? []" {
				t.Error(got)
			}

			expectPayloads(t, db, "value_format: text",
				`{"d":"0000-00-00","id":"1","at":"2024-00-00 10:00:00.000","f":"1.2345678","bits":"0005","n":"1.00"}`,
				`{"d":"2024-02-30","id":"18446744073709551615","at":"2024-01-01 00:00:00.500","f":"1.6777216e+07","bits":null,"n":"0.00"}`)
		})
	}
}

func TestRowsOfPostgresAreDescribedWhateverTheSettings(t *testing.T) {
	t.Parallel()
	db := newInputDatabase(t, "PostgreSQL")
	for _, setting := range []string{"extra_float_digits = -3", "datestyle = 'German'", "bytea_output = 'escape'", "timezone = 'Asia/Tokyo'"} {
		db.exec(t, "ALTER DATABASE "+path.Base(strings.Split(db.readerURL, "?")[0])+" SET "+setting)
	}

	db.exec(t, `CREATE DOMAIN price AS numeric(5,-1); CREATE TYPE mood AS ENUM ('sad', 'fine');
		CREATE TABLE t (j jsonb, id int PRIMARY KEY, f real NOT NULL, at timestamptz(0), b bytea, p price, m mood[]);
		INSERT INTO t VALUES ('null', 1, 1.2345678, '2024-01-02 03:00Z', 'hi', 10, '{sad}'), (NULL, 2, 0, NULL, NULL, NULL, NULL)`)
	rows := expectPayloads(t, db, "", `{"j":null,"id":1,"f":1.2345678,"at":"2024-01-02 03:00:00+00","b":"\\x6869","p":"10","m":"{sad}"}`,
		`{"j":null,"id":2,"f":0,"at":null,"b":null,"p":null,"m":null}`).rows
	if !rows.Row(0).IsJSONNull(0) || rows.Row(1).IsJSONNull(0) {
		t.Error("JSON null and NULL aren't told apart")
	}

	table := rows.Row(1).Table
	if got := summarize(table); got != "json=jsonb?, integer=integer, float=real, timestamp with time zone=timestamp(0) with time zone?, bytes=bytea?, decimal=price?, array=mood[]? [1]" {
		t.Error(got)
	}

	if price, moods := table.Columns[5], table.Columns[6]; price.Size != 5 || price.Scale != -1 || !slices.Equal(moods.Element.Labels, []string{"sad", "fine"}) {
		t.Errorf("%+v, %+v", price, moods.Element)
	}

	expectPayloads(t, db, `value_format: text, select_query: "SELECT j, id FROM t"`, `{"j":"null","id":"1"}`, `{"j":null,"id":"2"}`)
}
