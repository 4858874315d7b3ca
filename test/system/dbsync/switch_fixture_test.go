//go:build servers

package dbsync

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/test/harness"
)

// ledger has a sequence, a foreign key, a partition, and a trigger that doubles its rows if it runs for a synced one.
const ledger = `CREATE TABLE entries (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, token text);
	CREATE TABLE trail (id serial PRIMARY KEY, entry int REFERENCES entries ON DELETE CASCADE) PARTITION BY LIST (id); CREATE TABLE trail_rest PARTITION OF trail DEFAULT;
	CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO trail (entry) VALUES (NEW.id); RETURN NULL; END';
	CREATE TRIGGER note AFTER INSERT ON entries FOR EACH ROW EXECUTE FUNCTION note()`

// codeFenced is the SQLSTATE of a write that the fence refuses.
const codeFenced = "25006"

// move is a sync with --schema full between two databases, by one ordinary role with the rights for both directions.
type move struct {
	command
	// admin has the superuser's URLs.
	admin          *pair
	old, new       string
	role, appsRole string
}

// newHookedCommand is newCommand for a program that tests can kill or freeze at a step.
func newHookedCommand(t *testing.T) command { return newCommandWith(t, "mqbhooks") }

func newMove(t *testing.T, mqbctl command) *move {
	p, admin := newRolePair(t, ledger)
	names := [2]string{filepath.Base(p.SourceURL), filepath.Base(p.TargetURL)}
	m := &move{command: command{t, mqbctl.dir}, admin: admin, role: "mqb_" + names[0], appsRole: "app_" + names[0]}
	m.old, m.new, p.Config = p.SourceURL, withUser(admin.TargetURL, m.role, "secret"), admin.Config
	newPair(t, admin.TargetURL, admin.SourceURL) // drops the way back

	admin.inTarget(fmt.Sprintf("DROP OWNED BY mqb_%[1]s, app_%[1]s; GRANT CREATE ON DATABASE %[1]s TO %[2]s; GRANT CREATE ON SCHEMA public TO %[2]s", names[1], m.appsRole))
	m.want(0, "sync", m.old, m.new, "--schema", "full", "--drain")
	return m
}

// allowReverse uses the way that all versions have.
func (m *move) allowReverse() {
	m.admin.inSource("ALTER ROLE " + m.role + " SET session_replication_role = replica")
}

func switchArgs(from, to string, flags ...string) []string {
	return append([]string{"sync", "switch", from, to, "--max-pause", patience.String()}, flags...)
}

func (c command) start(args []string, env ...string) *harness.Process {
	return harness.Start(c.t, harness.Spec{Path: filepath.Join(c.dir, "mqbctl"), Args: args, Env: append(env, c.pathVariable())})
}

// freezeAt returns a process that has stopped at a step.
func (c command) freezeAt(point string, args []string) *harness.Process {
	c.t.Helper()
	process := c.start(args, "MQB_HOOK="+point+"=stop")
	harness.Eventually(c.t, patience, func() error {
		if wait.IsClosed(process.Done()) {
			c.t.Fatalf("mqbctl has ended before %s", point)
		}

		if stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", process.Pid())); !strings.Contains(string(stat), ") T ") {
			return errors.New("mqbctl has not reached " + point)
		}

		return nil
	})
	return process
}

func wantFailure(t *testing.T, process *harness.Process, parts ...string) {
	t.Helper()
	if process.Thaw(); process.Wait() == nil {
		t.Fatal("mqbctl has succeeded")
	}

	wantText(t, process.Log(), parts...)
}

func isFenced(t *testing.T, url string) bool {
	t.Helper()
	conn := harness.PostgresConnect(t, url)
	defer conn.Close(t.Context())

	_, err := conn.Exec(t.Context(), "DELETE FROM entries WHERE false")
	if err != nil && postgres.Code(err) != codeFenced {
		t.Fatal(err)
	}

	return err != nil
}

func wantFenced(t *testing.T, url string, want bool) {
	t.Helper()
	if isFenced(t, url) != want {
		t.Fatalf("%s is fenced: %t, want %t", filepath.Base(url), !want, want)
	}
}

// wantTraces counts what syncs and switches have left in a database.
func wantTraces(t *testing.T, url string, fences, slots int) {
	t.Helper()
	got := harness.PostgresValue[[]int](t, url, `SELECT ARRAY[(SELECT count(*) FROM pg_namespace WHERE nspname ~ '^__mqb_'),
		(SELECT count(*) FROM pg_replication_slots WHERE database = current_database()), (SELECT count(*) FROM pg_publication)]`)
	if want := []int{fences, slots, 2 * slots}; !slices.Equal(got, want) {
		t.Errorf("%s has %v fences, slots and publications, want %v", filepath.Base(url), got, want)
	}
}

// writers insert entries, and keep trying whatever the database answers.
type writers struct {
	t     *testing.T
	stop  func()
	mu    sync.Mutex
	url   string
	acked []string
}

// startWriters starts one that keeps its session, and one that connects each time.
func startWriters(t *testing.T, url string) *writers {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	w := &writers{t: t, url: url, stop: func() { cancel(); running.Wait() }}
	t.Cleanup(w.stop)

	running.Go(func() { w.write(ctx, 5*time.Millisecond, true) })
	running.Go(func() { w.write(ctx, 100*time.Millisecond, false) })
	w.moveTo(url)
	return w
}

func (w *writers) write(ctx context.Context, pace time.Duration, keepsSession bool) {
	var conn *pgx.Conn
	for n := 0; wait.Sleep(ctx, pace) == nil; n++ {
		w.mu.Lock()
		url := w.url
		w.mu.Unlock()

		if conn != nil && (!keepsSession || conn.Config().ConnString() != url) {
			postgres.CloseConn(conn)
		}

		if conn == nil || conn.IsClosed() {
			if conn, _ = pgx.Connect(ctx, url); conn == nil {
				continue
			}
		}

		token := fmt.Sprint(keepsSession, n)
		_, err := conn.Exec(context.WithoutCancel(ctx), "SET TRANSACTION READ WRITE; SET synchronous_commit = off; INSERT INTO entries (token) VALUES ('"+token+"')")
		w.note(token, err)
	}

	if conn != nil {
		postgres.CloseConn(conn)
	}
}

func (w *writers) note(token string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if err == nil {
		w.acked = append(w.acked, token)
	} else if postgres.Code(err) == postgres.CodeUnique {
		w.t.Error("a sequence is behind:", err)
	}
}

// moveTo returns when the database has taken some writes.
func (w *writers) moveTo(url string) {
	w.t.Helper()
	w.mu.Lock()
	w.url = url
	goal := len(w.acked) + 10
	w.mu.Unlock()

	harness.Eventually(w.t, patience, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()

		if len(w.acked) < goal {
			return errors.New("the database takes no writes")
		}

		return nil
	})
}

// wantEachOnce stops the writers, and looks for each acknowledged entry and its trail.
func (w *writers) wantEachOnce(url string) {
	w.t.Helper()
	w.stop()
	wrong := harness.PostgresValue[[]string](w.t, url, `SELECT ARRAY(SELECT token FROM unnest($1::text[]) token
		LEFT JOIN entries e USING (token) LEFT JOIN trail ON entry = e.id GROUP BY 1 HAVING count(entry) <> 1)`, w.acked)
	if len(wrong) > 0 {
		w.t.Errorf("of %d acknowledged commits, these are not there once: %.300s", len(w.acked), fmt.Sprint(wrong))
	}
}
