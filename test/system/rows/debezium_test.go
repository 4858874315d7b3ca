//go:build servers

package rows_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/test/harness"
)

// debeziumColumns have a type and two values in PostgreSQL. Those with a type in MySQL also have the
// expression that reads them there, and its results.
var debeziumColumns = []struct {
	postgresType, first, second                string
	mysqlType, read, firstInMySQL, lastInMySQL string
}{
	{"boolean", "true", "false", "boolean", "%s", "1", "0"},
	{"bigint", "-9223372036854775808", "9007199254740993", "bigint", "%s", "-9223372036854775808", "9007199254740993"},
	{"real", "0.1", "-1.5", "float", "%s", "0.1", "-1.5"},
	{"double precision", "1e300", "100", "double", "%s", "1e300", "100"},
	{"numeric(40,2)", "-12345678901234567890123456789.50", "0.01", "decimal(40,2)", "%s", "-12345678901234567890123456789.50", "0.01"},
	{"numeric", "0.000001230", "128", "decimal(20,9)", "%s", "0.000001230", "128.000000000"},
	{"text", `é"\ 🙂`, "", "text", "%s", `é"\ 🙂`, ""},
	{"bytea", `\x00ff`, `\x`, "blob", "hex(%s)", "00FF", ""},
	{"bit(1)", "1", "0", "bit(1)", "bin(%s)", "1", "0"},
	{"bit(10)", "1000000011", "0000000001", "bit(10)", "bin(%s)", "1000000011", "1"},
	{"date", "2024-02-29", "1000-01-01", "date", "%s", "2024-02-29", "1000-01-01"},
	{"time(3)", "12:00:00.5", "00:00:00", "time(3)", "%s", "12:00:00.500", "00:00:00.000"},
	{"time", "23:59:59.999999", "24:00:00", "time(6)", "%s", "23:59:59.999999", "24:00:00.000000"},
	{"timestamp(3)", "2024-01-31 12:00:00.123", "1900-01-01", "datetime(3)", "%s", "2024-01-31 12:00:00.123", "1900-01-01 00:00:00.000"},
	{"timestamp", "1969-12-31 23:59:59.999999", "9999-12-31", "datetime(6)", "%s", "1969-12-31 23:59:59.999999", "9999-12-31 00:00:00.000000"},
	{"timestamptz", "2024-01-31 12:00:00.5+01", "1970-01-01 00:00+00", "datetime(6)", "%s", "2024-01-31 11:00:00.500000", "1970-01-01 00:00:00.000000"},
	{"interval", "-1 year 3 days 04:05:06.7", "-00:00:00.5", "text", "%s", "-1 years +3 days 04:05:06.7", "-00:00:00.5"},
	{"uuid", "0b5e2a1c-0000-4000-8000-000000000001", "00000000-0000-0000-0000-000000000000", "binary(16)", "hex(%s)", "0B5E2A1C000040008000000000000001", strings.Repeat("0", 32)},
	{"jsonb", `{"a": [1, "x"]}`, "null", "json", "%s", `{"a": [1, "x"]}`, "null"},
	{"json", `"123"`, "123", "json", "%s", `"123"`, "123"},
	{"mood", "sad", "ok, fine", "enum('sad','ok, fine')", "%s", "sad", "ok, fine"},
	{"integer[]", "{1,NULL}", "{}", "json", "%s", "[1, null]", "[]"},
	{postgresType: "date", first: "0044-03-15 BC", second: "infinity"},
	{postgresType: "timestamp", first: "12345-01-01", second: "-infinity"},
	{postgresType: "timestamptz", first: "0044-03-15 12:00+00 BC", second: "infinity"},
	{postgresType: "timetz", first: "12:00:00.5+02", second: "00:00:00+00"},
	{postgresType: "double precision", first: "NaN", second: "-Infinity"},
	{postgresType: "money", first: "-1234.50", second: "0.01"},
	{postgresType: "point", first: "(1.5,2)", second: "(-1e300,0)"},
	{postgresType: "inet", first: "10.0.0.1/8", second: "::1"},
	{postgresType: "xml", first: "<a/>", second: "b"},
	{postgresType: "numeric[]", first: "{1.50,NULL}", second: "{-1}"},
	{postgresType: "bytea[]", first: `{"\\x01"}`, second: "{NULL}"},
	{postgresType: "timestamptz[]", first: `{"2024-01-31 12:00+01"}`, second: "{infinity}"},
	{postgresType: "jsonb[]", first: `{"[1]","{}"}`, second: `{"\"a\"",NULL}`},
	{postgresType: "mood[]", first: `{sad,"ok, fine"}`, second: "{}"},
}

//tier:soak
func TestChangesArriveThroughDebeziumsEvents(t *testing.T) {
	t.Parallel()
	postgres, mysql, broker := harness.Postgres(t), harness.MySQL(t), harness.Kafka(t)
	source, target, mysqlName := postgres.NewDatabase(t), postgres.NewDatabase(t), mysql.NewDatabase(t)
	mysqlTarget, topic := mysql.Connect(t, mysqlName), broker.Topic(t, 1)

	var columns, mysqlColumns, first, second, changes []string
	for i, column := range debeziumColumns {
		name := fmt.Sprint("c", i)
		columns, mysqlColumns = append(columns, name+" "+column.postgresType), append(mysqlColumns, name+" "+column.mysqlType)
		if column.mysqlType == "" {
			mysqlColumns[i] += "text"
		}

		first, second = append(first, "'"+column.first+"'"), append(second, "'"+column.second+"'")
		changes = append(changes, name+" = "+second[i])
	}

	create := "CREATE TYPE mood AS ENUM ('sad', 'ok, fine'); CREATE TABLE t (id int PRIMARY KEY, large text NOT NULL, " + strings.Join(columns, ", ") + ");"
	insert := func(id int, large string, values []string) string {
		return fmt.Sprintf("INSERT INTO t VALUES (%d, %s, %s);", id, large, strings.Join(values, ", "))
	}

	harness.PostgresExec(t, target, create)
	harness.MariaDBExec(t, mysqlTarget, "CREATE TABLE t (id int PRIMARY KEY, large text NOT NULL, "+strings.Join(mysqlColumns, ", ")+")")
	harness.PostgresExec(t, source, create+"ALTER TABLE t ALTER large SET STORAGE EXTERNAL; CREATE PUBLICATION p FOR TABLE t;"+insert(9, "''", first))
	t.Cleanup(func() {
		harness.Eventually(t, runTimeout, func() error {
			_, err := harness.PostgresConnect(t, source).Exec(context.Background(), "SELECT pg_drop_replication_slot('debezium')")
			return err
		})
	})

	capture := newLocalCluster(t, settings{"capture": settings{
		"input": settings{"postgres_cdc": settings{"url": source, "publication": "p", "slot_name": "debezium", "consume": "capture_all"}},
		"output": settings{
			"kafka":       settings{"url": broker.Addr, "topic": topic},
			"middlewares": []settings{{"debezium": settings{"intervals": "string"}}},
		},
		"exit_on_empty": true,
	}})
	applyTo := func(group, url string) settings {
		return settings{
			"input":         settings{"kafka": settings{"url": broker.Addr, "topic": topic, "group_id": topic + group}, "middlewares": []settings{{"debezium": settings{}}}},
			"output":        settings{"sqlx": settings{"url": url, "table": "t", "columns": "auto", "key": []string{"id"}}},
			"exit_on_empty": true,
		}
	}
	apply := newLocalCluster(t, settings{"postgres": applyTo("postgres", target), "mysql": applyTo("mysql", mysql.URL(mysqlName))})
	run := func(cluster *localCluster) {
		if failures := cluster.run(t, func() {}); len(failures) > 0 {
			t.Fatal(failures)
		}
	}

	run(capture)
	harness.PostgresExec(t, source, "TRUNCATE t;"+insert(1, "'a'", first)+insert(2, "repeat('x', 9000)", first)+insert(3, "'b'", second)+insert(4, "'c'", first)+
		"INSERT INTO t VALUES (6, 'd'); UPDATE t SET "+strings.Join(changes, ", ")+" WHERE id = 2; UPDATE t SET id = 5 WHERE id = 3; DELETE FROM t WHERE id = 4")
	run(capture)
	run(apply)

	for i := -2; i < len(debeziumColumns); i++ {
		name := map[int]string{-2: "id", -1: "large"}[i]
		if name == "" {
			name = fmt.Sprint("c", i)
		}

		query := "SELECT string_agg(coalesce(" + name + "::text, 'NULL'), '|' ORDER BY id) FROM t"
		if got, want := harness.PostgresValue[string](t, target, query), harness.PostgresValue[string](t, source, query); got != want {
			t.Errorf("%s in PostgreSQL is %.200s, want %.200s", name, got, want)
		}
	}

	inMySQL := func(expression string) string {
		return harness.MariaDBValue[string](t, mysqlTarget, "SELECT group_concat(coalesce(CAST("+expression+" AS char), 'NULL') ORDER BY id SEPARATOR '|') FROM t")
	}
	if got, want := inMySQL("concat(id, ':', length(large))"), "1:1|2:9000|5:1|6:1"; got != want {
		t.Errorf("MySQL has the rows %s, want %s", got, want)
	}

	for i, column := range debeziumColumns {
		if column.mysqlType == "" {
			continue
		}

		want := column.firstInMySQL + "|" + column.lastInMySQL + "|" + column.lastInMySQL + "|NULL"
		if got := inMySQL(fmt.Sprintf(column.read, fmt.Sprint("c", i))); got != want {
			t.Errorf("%s in MySQL is %s, want %s", column.postgresType, got, want)
		}
	}

	checkTombstones(t, broker, topic)
}

// checkTombstones looks for the records without a value after the changed key and after the delete.
func checkTombstones(t *testing.T, broker *harness.KafkaBroker, topic string) {
	const events = 1 + 1 + 5 + 1 + 3 + 2
	ctx, cancel := context.WithTimeout(t.Context(), runTimeout)
	defer cancel()

	var keys []string
	client := broker.Client(t, kgo.ConsumeTopics(topic))
	for seen := 0; seen < events && ctx.Err() == nil; {
		for _, record := range client.PollFetches(ctx).Records() {
			if seen++; record.Value == nil {
				_, key, _ := strings.Cut(string(record.Key), `"payload":`)
				keys = append(keys, key)
			}
		}
	}

	if want := []string{`{"id":3}}`, `{"id":4}}`}; !slices.Equal(keys, want) {
		t.Errorf("the tombstones have the keys %q, want %q", keys, want)
	}
}
