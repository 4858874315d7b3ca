//go:build servers

package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestRoutesDoctorAndConsoleSayWhatARouteWaitsFor(t *testing.T) {
	t.Parallel()
	node, database := startNode(t), harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, database, `CREATE TABLE slow (id bigint);
		CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.01); RETURN new; END';
		CREATE TRIGGER pause BEFORE INSERT ON slow FOR EACH ROW EXECUTE FUNCTION pause()`)

	folder := t.TempDir()
	for i := range 8 {
		fleettest.Write(t, folder, fmt.Sprint(i, ".jsonl"), strings.Repeat(`{"id":1}`+"\n", 50_000))
	}

	fleettest.Apply(t, node.Fleet, fmt.Sprintf(`routes:
  load:
    batch_size: 10
    shared_storage: true
    input: {file: {path: "%s/*.jsonl", format: raw}}
    output: {sqlx: {url: %q, table: slow, columns: auto, max_connections: 3}, steps: [buffer: {max_messages: 10, max_delay_ms: 20}]}
  lost:
    input: {kafka: {url: "127.0.0.1:%d", topic: orders}}
    output: {"null": {}}
`, folder, database, harness.FreePort(t)))

	const cause, next = "The route is behind, and waits for a connection to its database", "raise max_connections of the output from 3 to 12"
	for command, wanted := range map[string][]string{
		"routes": {"note: load: " + cause, next, "Another node would help too.", " unreachable ", "The input can't be reached."},
		"doctor": {"scale load: " + cause, next, "would another node help? yes"},
	} {
		harness.Eventually(t, patience, func() error {
			printed, _ := node.Ctl(t.Context(), command) // the doctor fails for the route lost
			for _, want := range wanted {
				if !strings.Contains(string(printed), want) {
					return fmt.Errorf("%s lacks %q:\n%s", command, want, printed)
				}
			}

			return nil
		})
	}

	b := openConsole(t, node.Fleet)
	b.visit("behind", map[string]string{
		"/":            "lost.*Unreachable.*The input can't be reached.*load.*" + cause + ".*" + next,
		"/routes/load": cause + `.*output\s+\d+%.*connection\s+\d+%.*` + next,
	})

	b.open("/routes/load")
	b.await("#bottleneck", cause)
	if parts := b.count("#bottleneck .shares i"); parts < 2 {
		t.Errorf("the bar has %d parts", parts)
	}
}
