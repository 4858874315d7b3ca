//go:build servers

package seeds

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/paho"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func payloadsOf(messages []*paho.Publish) []string {
	return lists.Map(messages, func(m *paho.Publish) string { return string(m.Payload) })
}

// The process dies after the outbox has a message and before the input knows, and later after the broker
// has one and before the outbox knows. Only the second crash repeats messages. The users have no
// special rights.
//
//tier:soak MySQL
func TestASharedOutboxSendsEachMessageThroughCrashes(t *testing.T) {
	t.Parallel()
	for name, newOutbox := range map[string]func(t *testing.T) string{
		"default": func(*testing.T) string { return "" },
		"SQLite":  func(t *testing.T) string { return "sqlite://" + filepath.Join(t.TempDir(), "o.db") + "?mode=rwc" },
		"PostgreSQL": func(t *testing.T) string {
			return harness.PostgresRole(t, harness.Postgres(t).NewDatabase(t), harness.PostgresWriter)
		},
		"MySQL": func(t *testing.T) string {
			return harness.MySQL(t).UserURL(t, harness.MySQL(t).NewDatabase(t), harness.MySQLWriter)
		},
	} {
		t.Run(name, func(t *testing.T) {
			broker, topic := harness.Mosquitto(t), "outbox/"+name
			r := newRoute(t, "shared-outbox.yaml", "MQB__ORDERS__OUTBOX__URL="+newOutbox(t), "BROKER="+broker.URL(), "TOPIC="+topic)
			reader := broker.Client(t, topic, topic)
			want := []string{"\x00\xff'\\?$1", "same", "same"}
			for i := range 600 {
				want = append(want, fmt.Sprint(i))
			}

			r.write(want...)
			r.crashAt("outbox.stored@2=kill,outbox.sent=kill") // a fast drainer must complete nothing
			before := len(reader.Take(t))
			r.crashAt("outbox.sent=kill")
			before += len(reader.Take(t))

			out, err := r.startWith([]string{"-o", "json"})
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}

			got := payloadsOf(reader.Take(t))
			if before == 0 || !slices.Equal(got, want) {
				t.Errorf("%d messages before the last run, which sent %d of %d: %.200q", before, len(got), len(want), got)
			}

			var summary struct{ Records int }
			fleettest.Must(t, json.Unmarshal(out, &summary))
			expect(t, "records in the summary", fmt.Sprint(summary.Records), fmt.Sprint(len(want)))
		})
	}
}

// startWith runs the route with more arguments. It returns the standard output.
func (r *guideRoute) startWith(args []string) ([]byte, error) {
	r.t.Helper()
	cmd := exec.CommandContext(r.t.Context(), filepath.Join(fleettest.Build(r.t, fleettest.Hooks), "mqbctl"), append([]string{"run", r.file}, args...)...)
	var log strings.Builder
	cmd.Dir, cmd.Env, cmd.Stderr = r.dir, append(os.Environ(), r.env...), &log
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, log.String())
	}

	return out, err
}

// A table gets each message once, although the drainer dies after the commit. A message that the
// table refuses ends the run, and waits until the table takes it.
func TestASharedOutboxWritesToATableOnce(t *testing.T) {
	database := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, database, "CREATE TABLE orders (n int CONSTRAINT small CHECK (n < 3))")
	r := newInlineRoute(t, fmt.Sprintf("input: {file: {path: orders.jsonl, format: raw}}\noutput: {sqlx: {url: %q, table: orders, columns: auto}}", database))
	r.write(`{"n":1}`, ``, `{"n":2}`, `{"n":3}`)
	r.crashAt("tx.committed=kill")
	r.expectFailure("orders.outbox", "small")

	harness.PostgresExec(t, database, "ALTER TABLE orders DROP CONSTRAINT small")
	r.run()
	expect(t, "rows", harness.PostgresValue[string](t, database, "SELECT string_agg(n::text, ' ' ORDER BY n) FROM orders"), "1 2 3")
}

// A role that can't create the tables is told the statements. With those tables, it needs only rights on rows.
func TestASharedOutboxNamesTheTablesThatItCannotCreate(t *testing.T) {
	database := harness.Postgres(t).NewDatabase(t)
	role := harness.PostgresRole(t, database, harness.PostgresReader)
	r := newInlineRoute(t, fmt.Sprintf("outbox: {url: %q}\ninput: {file: {path: orders.jsonl, format: raw}}\noutput: {file: {path: out.jsonl, format: raw}}", role))
	r.write("a")
	_, statements, _ := strings.Cut(r.expectFailure("grant CREATE"), "let an administrator run: ")
	statements, _, _ = strings.Cut(statements, "\n")
	harness.PostgresExec(t, database, strings.TrimSuffix(statements, ")"))
	r.expectFailure("grant SELECT, INSERT, UPDATE and DELETE")

	harness.PostgresExec(t, database, "GRANT INSERT, UPDATE, DELETE ON __mqb_outbox, __mqb_outbox_partitions TO PUBLIC")
	r.run()
	expect(t, "output", r.lines("out.jsonl"), "a")
}
