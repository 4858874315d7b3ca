//go:build servers

package sqlx_test

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	ckpt "github.com/mqbridge/mqb/checkpoint/postgres"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/connectors/sqlx"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// expect compares a query of one value with what it should give.
func expect(t *testing.T, url, query, want string) {
	t.Helper()
	if got := harness.PostgresValue[string](t, url, "SELECT coalesce(("+query+")::text, 'NULL')"); got != want {
		t.Errorf("%s:\ngot  %s\nwant %s", query, got, want)
	}
}

func commitAll(t *testing.T, r *run, payloads ...string) {
	t.Helper()
	if err := r.commit(t.Context(), batchOf(len(payloads), func(i int) string { return payloads[i] })); err != nil {
		t.Fatal(err)
	}
}

// texts returns the first column of a query's rows.
func (db *inputDatabase) texts(t *testing.T, query string) string {
	t.Helper()
	var texts []string
	var text string
	if err := sqlrows.Query(t.Context(), db.admin, query).Each([]any{&text}, func() { texts = append(texts, text) }); err != nil {
		t.Fatal(err)
	}

	return strings.Join(texts, ", ")
}

// copyInto writes rows into a new table "copy".
func (db *inputDatabase) copyInto(t *testing.T, rows *message.Batch, key ...string) {
	t.Helper()
	output := start(t, sqlx.Config{URL: db.writerURL, Table: "copy", Columns: "auto", Key: key, AutoCreateTable: true}, 1)
	if err := output.commit(t.Context(), rows); err != nil {
		t.Fatal(err)
	}
}

// These two variables turn this test binary into the other process.
const childMode, childURL = "MQB_SQLX_CHILD", "MQB_SQLX_URL"

const keyed = "INSERT INTO t (id) VALUES (${payload:id})"

func ids(from int) func(int) string {
	return func(i int) string { return fmt.Sprintf(`{"id":%d}`, from+i) }
}

// child is an owner with epoch 1. It freezes itself while its transaction locks rows 0 to 999. When it
// continues, it reports the result of its commit.
func child(mode, url string) int {
	freeze := func() {
		// Signal this thread. Otherwise it runs until another thread takes the signal.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		_ = syscall.Tgkill(os.Getpid(), syscall.Gettid(), syscall.SIGSTOP)
	}
	ctx := context.Background()
	var err error
	switch mode {
	case "before fence", "before BEGIN":
		// The gate is checked between the rows and the fence, and is open.
		cfg := &sqlx.Config{URL: url, InsertQuery: keyed, BulkCopy: strings.HasPrefix(url, "postgres:")}
		var sink connectors.Sink
		if sink, err = sqlx.Type().NewSink(cfg, connectors.Site{Spec: &route.Spec{Name: "r"}}); err != nil {
			break
		}

		var r *run
		if r, err = openRun(ctx, sink, 1); err != nil {
			break
		}

		if mode == "before BEGIN" {
			freeze()
		} else {
			r.gate = func() error { freeze(); return nil }
		}

		err = r.commit(ctx, batchOf(1000, ids(0)))
	case "inside COPY":
		err = freezeInsideCopy(ctx, url, freeze)
	}

	fmt.Printf("class %s: %v\n", connectors.Classify(err), err)
	return 0
}

func freezeInsideCopy(ctx context.Context, url string, freeze func()) error {
	cfg, err := dial.Parse(url, dial.Options{})
	if err != nil {
		return err
	}

	conn, err := cfg.Connect(ctx)
	if err != nil {
		return err
	}

	session, err := dial.Session(ctx, conn)
	if err != nil {
		return err
	}

	store, err := ckpt.Open(ctx, url, "")
	if err != nil {
		return err
	}

	if _, err := checkpoint.Claim(ctx, store, checkpoint.ClaimRequest{
		Key: recordKey, ClusterUID: "c", RouteUID: "uid", Series: "s", Generation: 1, Epoch: 1, Run: "run-1", Session: session,
	}); err != nil {
		return err
	}

	var rows bytes.Buffer
	for i := range 1000 {
		fmt.Fprintf(&rows, "%d\n", i)
	}

	// The second read comes after the first rows were sent.
	reads := 0
	_, err = conn.PgConn().CopyFrom(ctx, readerFunc(func(p []byte) (int, error) {
		if reads++; reads == 2 {
			freeze()
		}

		return rows.Read(p)
	}), "BEGIN; COPY t (id) FROM STDIN")
	return err
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// startFrozenOwner returns a process that has frozen itself in a transaction.
func startFrozenOwner(t *testing.T, mode, url string) *harness.Process {
	t.Helper()
	owner := harness.Start(t, harness.Spec{
		Path: os.Args[0], Env: []string{childMode + "=" + mode, childURL + "=" + url},
	})
	harness.Eventually(t, 30*time.Second, func() error {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", owner.Pid()))
		if err == nil && !strings.Contains(string(stat), ") T ") {
			err = fmt.Errorf("the owner has not stopped: %s", owner.Log())
		}

		return err
	})
	return owner
}

// commitNew commits a batch like a pipeline, which drops covered rows. It returns how many there were.
func (r *run) commitNew(ctx context.Context, batch *message.Batch) (covered int, err error) {
	txn := r.writer.Begin()
	defer txn.Discard()
	if err := txn.Add(batch, 0, batch.Len()); err != nil {
		return 0, err
	}

	for {
		err := r.commitTxn(ctx, txn)
		var rows *connectors.RowsError
		if !errors.As(err, &rows) {
			return covered, err
		}

		for n, row := range rows.Rows {
			if !errors.Is(row.Err, connectors.ErrCovered) {
				return covered, err
			}

			txn.Drop(row.Index - n)
			covered++
		}
	}
}

func TestMain(m *testing.M) {
	if mode := os.Getenv(childMode); mode != "" {
		os.Exit(child(mode, os.Getenv(childURL)))
	}

	harness.Main(m)
}

// newSink builds a sink from a config, with the defaults of its tags.
func newSink(t testing.TB, cfg sqlx.Config) connectors.Sink {
	t.Helper()
	c := sqlx.Type().NewConfig().(*sqlx.Config)
	route.SetDefaults(c)
	c.URL, c.Table, c.InsertQuery, c.BulkCopy = cfg.URL, cfg.Table, cfg.InsertQuery, cfg.BulkCopy
	c.Columns, c.Key, c.ExtraColumn, c.AutoCreateTable, c.TLS = cfg.Columns, cfg.Key, cfg.ExtraColumn, cfg.AutoCreateTable, cfg.TLS
	c.Bytes, c.OnInexact = cmp.Or(cfg.Bytes, c.Bytes), cmp.Or(cfg.OnInexact, c.OnInexact)
	c.OnMismatch, c.LoadMode = cmp.Or(cfg.OnMismatch, c.OnMismatch), cmp.Or(cfg.LoadMode, c.LoadMode)
	c.BeforeLoad, c.AfterLoad, c.Username, c.Password = cfg.BeforeLoad, cfg.AfterLoad, cfg.Username, cfg.Password
	c.OnSchemaChange, c.ColumnTypes, c.MaxColumns = cfg.OnSchemaChange, cfg.ColumnTypes, cfg.MaxColumns
	c.Operation, c.DeletedColumn, c.Version = cfg.Operation, cfg.DeletedColumn, cfg.Version
	c.MaxDestinations = cmp.Or(cfg.MaxDestinations, c.MaxDestinations)
	c.OnDelete, c.OnTruncate = cmp.Or(cfg.OnDelete, c.OnDelete), cmp.Or(cfg.OnTruncate, c.OnTruncate)
	if v, ok := any(c).(interface{ Validate(route.Side) []error }); ok {
		if err := errors.Join(v.Validate(route.Output)...); err != nil {
			t.Fatal(err)
		}
	}

	sinktest.Declare(t, sqlx.Type().DeclaredOutput(c, connectors.LegOut))
	s, err := sqlx.Type().NewSink(c, connectors.Site{Spec: &route.Spec{Name: "r"}})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = s.Close() }) // a sink keeps idle connections, also after a Check
	return s
}

func mysqlTroubles(open func(t testing.TB) *sql.Conn) []sinktest.Trouble {
	return []sinktest.Trouble{{Name: "the open connections lead to a replica", Begin: func(t *testing.T) func() {
		var newest int
		conn := open(t)
		if err := conn.QueryRowContext(t.Context(), "SELECT max(id) FROM information_schema.processlist").Scan(&newest); err != nil {
			t.Fatal(err)
		}

		for n, event := range []string{"INSERT ON t", "UPDATE ON " + ckpt.DefaultTable} {
			harness.MariaDBExec(t, conn, fmt.Sprintf(`CREATE TRIGGER trouble%d BEFORE %s FOR EACH ROW
				IF connection_id() <= %d THEN SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1290; END IF`, n, event, newest))
		}

		return func() {}
	}}}
}
