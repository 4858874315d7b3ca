//go:build servers

package harness

import "testing"

func TestPostgresKeepsCommittedRowsThroughKill(t *testing.T) {
	s := StartPostgres(t)
	url := s.NewDatabase(t)
	PostgresExec(t, url, "CREATE TABLE t (a int); INSERT INTO t VALUES (1)")
	s.Kill()
	s.Restart(t)
	if got := PostgresValue[int](t, url, "SELECT a FROM t"); got != 1 {
		t.Fatalf("got %d", got)
	}

	if got := PostgresValue[string](t, url, "SHOW fsync"); got != "on" {
		t.Fatalf("fsync is %s", got)
	}
}

func TestPostgresIsSharedWithDatabasesApart(t *testing.T) {
	a, b := Postgres(t), Postgres(t)
	if a != b {
		t.Fatal("two servers")
	}

	if a.NewDatabase(t) == b.NewDatabase(t) {
		t.Fatal("one database")
	}
}

func TestPostgresRolesHaveOnlyTheirRights(t *testing.T) {
	url := PostgresVersion(t, 18).NewDatabase(t)
	reader, writer := PostgresRole(t, url, PostgresReader), PostgresRole(t, url, PostgresWriter)
	PostgresExec(t, url, "CREATE TABLE t (id serial, a int)")
	PostgresExec(t, writer, "INSERT INTO t (a) VALUES (1)")
	if got := PostgresValue[int](t, reader, "SELECT current_setting('server_version_num')::int / 10000 FROM t"); got != 18 {
		t.Errorf("the version is %d", got)
	}

	if _, err := PostgresConnect(t, reader).Exec(t.Context(), "DELETE FROM t"); err == nil {
		t.Error("the reader may delete")
	}
}
