//go:build servers

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// The password of a running route changes in the database first, and then in the node's file.
func TestAPasswordByReferenceIsReadAgainAndNeverStored(t *testing.T) {
	t.Parallel()
	const first, second = "first/p@ss 7f31", "second%p#ss 90ac"
	server := harness.StartPostgres(t)
	admin := server.URL("postgres")
	hba := harness.PostgresValue[string](t, admin, "SHOW hba_file")
	fleettest.Must(t, os.WriteFile(hba, []byte("host all app 127.0.0.1/32 scram-sha-256\nhost all all 127.0.0.1/32 trust\n"), 0o600))
	harness.PostgresExec(t, admin, "SELECT pg_reload_conf(); CREATE ROLE app LOGIN PASSWORD '"+first+"'; GRANT ALL ON SCHEMA public TO app;"+
		"CREATE TABLE t (id int); ALTER TABLE t OWNER TO app")

	f, secrets := fleettest.New(t, ""), t.TempDir()
	f.Args = []string{"--secret-dir", secrets}
	file, in := fleettest.Write(t, secrets, "db", first+"\n"), fleettest.Write(t, f.Dir, "in.jsonl", `{"id":1}`+"\n")
	fleettest.Start(t, f, "n1")
	fleettest.Apply(t, f, fmt.Sprintf(`routes:
  r:
    input: {file: {path: %q}}
    output: {sqlx: {url: "postgres://app:${secret:file:%s}@127.0.0.1:%d/postgres", table: t, columns: auto}}
`, in, file, server.Port))
	awaitRows := func(want string) {
		t.Helper()
		// This is less than the minute after which a quarantined partition tries again anyway.
		fleettest.Must(t, fleet.Eventually(t.Context(), 45*time.Second, func() error {
			if got := harness.PostgresValue[string](t, admin, "SELECT coalesce(string_agg(id::text, ',' ORDER BY id), '') FROM t"); got != want {
				return fmt.Errorf("rows %q, want %q", got, want)
			}

			return nil
		}))
	}
	awaitRows("1")

	harness.PostgresExec(t, admin, "ALTER ROLE app PASSWORD '"+second+"'")
	harness.PostgresExec(t, admin, "SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity WHERE usename = 'app'")
	lines, err := os.OpenFile(in, os.O_APPEND|os.O_WRONLY, 0)
	fleettest.Must(t, err)
	defer lines.Close()

	_, err = lines.WriteString(`{"id":2}` + "\n")
	fleettest.Must(t, err)
	fleettest.Must(t, f.Until(t.Context(), time.Minute, "the login fails", func(l fleet.Leases) bool { return l.Count("quarantined", "") == 1 }))
	fleettest.Write(t, secrets, "db", second+"\n")
	awaitRows("1,2")

	// The catalog opens the output too.
	_, err = f.Ctl(t.Context(), "checkpoint", "show", "r")
	fleettest.Must(t, err)
	backup := filepath.Join(t.TempDir(), "backup")
	_, err = f.Ctl(t.Context(), "backup", "-o", backup)
	fleettest.Must(t, err)

	var stored strings.Builder
	files, _ := filepath.Glob(filepath.Join(f.Dir, "n1", "*", "*"))
	for _, path := range append(files, backup) {
		content, _ := os.ReadFile(path) // some are directories
		stored.Write(content)
	}

	if !strings.Contains(stored.String(), "${secret:file:") {
		t.Errorf("the route is in none of %v", files)
	}

	for _, end := range []string{"7f31", "90ac"} {
		for _, spelling := range []string{"ss " + end, "ss%20" + end} {
			if strings.Contains(stored.String()+f.Log("n1"), spelling) {
				t.Errorf("the state, the backup or the log has %q", spelling)
			}
		}
	}
}
