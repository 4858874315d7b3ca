//go:build servers

package main

import (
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
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE a (n int CONSTRAINT small CHECK (n < 1))")
	t.Setenv("DLQ_PASSWORD", "hunter2")

	r, table := newMendedRoute(t, numbered(0, 2)), `sqlx: {url: "`+url+`", password: "${secret:env:DLQ_PASSWORD}", table: `
	r.define("", table+"a, columns: auto}, middlewares: ["+dlqTo(table+"dead, auto_create_table: true}")+"]")
	r.run()
	harness.PostgresExec(t, url, "ALTER TABLE a DROP CONSTRAINT small")

	if got := r.dlq(0, "\n1 dead letter in", "list"); strings.Contains(got.out+got.err, "hunter2") {
		t.Errorf("the password is in %+v", got)
	}

	r.dlq(0, "\n1 dead letter replayed\n", "replay")
}
