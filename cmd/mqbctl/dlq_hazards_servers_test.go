//go:build servers

package main

import (
	"os"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestANodeFinishesTheKilledReplayOfAnotherProcess(t *testing.T) {
	t.Parallel()
	b := newBlockedTable(t, numbered(0, 1000), false)
	b.killInTheMiddle(ctlProcess(t, b.dlqArgs("replay")...))
	b.release()

	b.write("in", "")
	node := startLetterNode(b.mendedRoute)
	node.apply()
	wantResult(t, node.dlq("operate", "replay", "r"), 0, "\n1000 dead letters replayed (1000 from an interrupted replay)\n")
	b.wantEachRowOnce("a")
}

func TestADLQAndItsOutputUseSecretsByReference(t *testing.T) {
	server := harness.StartPostgres(t) // the shared one asks for no password
	admin := server.URL("postgres")
	rules := "host all app 127.0.0.1/32 scram-sha-256\nhost all all 127.0.0.1/32 trust\n"
	if err := os.WriteFile(harness.PostgresValue[string](t, admin, "SHOW hba_file"), []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}

	server.Stop()
	server.Restart(t)
	harness.PostgresExec(t, admin, `CREATE ROLE app LOGIN PASSWORD 'hunter2'; GRANT ALL ON SCHEMA public TO app;
		SET ROLE app; CREATE TABLE a (n int CONSTRAINT small CHECK (n < 1))`)

	url := strings.Replace(admin, "//postgres@", "//app@", 1)
	r, table := newMendedRoute(t, numbered(0, 2)), `sqlx: {url: "`+url+`", password: "${secret:env:DLQ_PASSWORD}", table: `
	r.define("", table+"a, columns: auto}, middlewares: ["+dlqTo(table+"dead, auto_create_table: true}")+"]")
	t.Setenv("DLQ_PASSWORD", "hunter2")
	r.run()
	harness.PostgresExec(t, admin, "ALTER TABLE a DROP CONSTRAINT small")

	t.Setenv("DLQ_PASSWORD", "hunter3")
	if got := mqbctl(t, "", r.dlqArgs("list")...); got.code == 0 || !strings.Contains(got.err, "password authentication failed") || strings.Contains(got.err, "hunter3") {
		t.Errorf("with a wrong password: %+v", got)
	}

	t.Setenv("DLQ_PASSWORD", "hunter2")
	if got := r.dlq(0, "\n1 dead letter in", "list"); strings.Contains(got.out+got.err, "hunter2") {
		t.Errorf("the password is in %+v", got)
	}

	r.dlq(0, "\n1 dead letter replayed\n", "replay")
	if rows := harness.PostgresValue[int](t, admin, "SELECT count(*) FROM a"); rows != 2 {
		t.Errorf("the output has %d rows, want 2", rows)
	}
}
