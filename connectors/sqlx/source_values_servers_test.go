//go:build servers

package sqlx_test

import (
	"path"
	"slices"
	"strings"
	"testing"
)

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
