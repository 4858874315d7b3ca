//go:build servers

package main

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestCopyWithALimitFailsIfItCannotDeleteItsRows(t *testing.T) {
	t.Parallel()
	database := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, database, `CREATE TABLE events (id integer PRIMARY KEY); INSERT INTO events VALUES (1), (2), (3), (4), (5);
		CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'on hold' USING ERRCODE = 'insufficient_privilege'; END $$;
		CREATE TRIGGER keep BEFORE DELETE ON events FOR EACH ROW WHEN (old.id > 2) EXECUTE FUNCTION keep()`)

	for _, code := range []int{0, 1} {
		_, r := copyFiles(t, t.TempDir(), database+"?table=events&order_column=id&delete_after_read=true", "null:", "--limit", "2")
		left := harness.PostgresValue[int](t, database, "SELECT count(*) FROM events")
		if r.code != code || left != 3 || strings.Contains(r.err, "on hold") != (code == 1) {
			t.Errorf("%d rows are left, want exit code %d: %+v", left, code, r)
		}
	}
}
