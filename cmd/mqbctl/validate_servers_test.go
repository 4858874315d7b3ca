//go:build servers

package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestValidateWarnsOfSeveralPartitionsForOneFile(t *testing.T) {
	t.Parallel()
	broker, topic := topicOfDays(t)
	for name, warns := range map[string]bool{"out.txt": true, "${partition}.txt": false} {
		text := "routes: {r: {input: {kafka: {url: '" + broker.Addr + "', topic: " + topic + "}}, output: {file: {path: '" + t.TempDir() + "/" + name + "'}}}}"
		r := mqbctl(t, text, "validate", "-", "--connect")
		if r.code != 0 || strings.Contains(r.err, "only one partition can append") != warns {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestValidateWarnsOfColumnsThatAnOutboxLacks(t *testing.T) {
	t.Parallel()
	const create = "CREATE TABLE events (seq bigint PRIMARY KEY, body text)"
	postgres, mariadb := harness.Postgres(t).NewDatabase(t), harness.MariaDB(t)
	harness.PostgresExec(t, postgres, create+"; CREATE PUBLICATION p FOR ALL TABLES")
	database := mariadb.NewDatabase(t)
	harness.MariaDBExec(t, mariadb.Connect(t, database), create)

	for _, input := range []string{
		fmt.Sprintf("sqlx: {url: %q, table: events, order_column: seq, delete_after_read: true}", postgres),
		fmt.Sprintf("postgres_cdc: {url: %q, publication: p, slot_name: outbox_columns}", postgres),
		fmt.Sprintf("mysql_cdc: {url: %q}", mariadb.UserURL(t, database, harness.MySQLChangeReader)),
	} {
		for steps, want := range map[string]string{
			"{outbox: {table: events}}":                            `no column "payload" (name the right column with payload in the step outbox; the table has seq, body)`,
			"{outbox: {table: events, payload: body, key: id}}":    `no column "id" (name the right column with key`,
			"{outbox: {table: events, payload: body}}":             "",
			"{rename: {body: payload}}, {outbox: {table: events}}": "",
		} {
			r := mqbctl(t, "routes: {r: {input: {"+input+", steps: ["+steps+"]}, output: null}}", "validate", "-", "--connect")
			if r.code != 0 || !strings.Contains(r.err, want) || strings.Contains(r.err, "no column") != (want != "") {
				t.Errorf("%s, %s: %+v", input, steps, r)
			}
		}
	}
}
