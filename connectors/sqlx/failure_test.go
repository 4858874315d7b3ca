//go:build servers

package sqlx_test

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/test/harness"
)

// A stopped process keeps its connection and its row locks forever. The server's timeouts don't end a COPY
// that waits for its client.
func TestFrozenOwnerIsEndedByItsSuccessorAndWritesNothingWhenItWakes(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"before fence", "inside COPY"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			url := harness.Postgres(t).NewDatabase(t)
			harness.PostgresExec(t, url, "CREATE TABLE t (id int PRIMARY KEY)")
			old := startFrozenOwner(t, mode, url)
			next := start(t, sqlx.Config{URL: url, InsertQuery: keyed, BulkCopy: true}, 2)
			// The same rows would wait for the frozen owner's transaction, and fail after the
			// writer's lock timeout.
			if err := next.commit(t.Context(), batchOf(500, ids(0))); err != nil {
				t.Fatalf("the successor: %v", err)
			}

			old.Thaw()
			<-old.Done()
			if log := old.Log(); mode == "before fence" && !strings.Contains(log, "class fenced") || strings.Contains(log, "<nil>") {
				t.Errorf("the woken owner: %s", log)
			}

			n := harness.PostgresValue[int](t, url, "SELECT count(*) FROM t")
			harness.ReportOutcome(t, "PostgreSQL", "owner frozen "+mode+", woken after its successor wrote", 500, n, n)
		})
	}
}

// The record and the rows stay consistent whenever the server dies.
func TestServerKilledWhileCommitting(t *testing.T) {
	t.Parallel()
	server := harness.StartPostgres(t)
	url := server.NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE t (id int PRIMARY KEY)")
	harmWhileCommitting(t, sqlx.Config{URL: url, InsertQuery: keyed, BulkCopy: true}, func() int64 { return harness.PostgresValue[int64](t, url, "SELECT count(*) FROM t") },
		func(epoch uint64, end func()) { server.Kill(); end(); server.Restart(t) })
}

// harmWhileCommitting commits transactions until harm breaks the server. The next owner must find as many rows
// as the record says. harm calls end to wait for the writer.
func harmWhileCommitting(t *testing.T, cfg sqlx.Config, count func() int64, harm func(epoch uint64, end func())) {
	for epoch := uint64(1); epoch <= 4; epoch++ {
		sink := newSink(t, cfg)
		r, err := openRun(t.Context(), sink, epoch)
		if err != nil {
			t.Fatal(err)
		}

		at, _ := r.held.Position.Number()
		if n := count(); n != at {
			t.Fatalf("epoch %d: %d rows at position %d", epoch, n, at)
		}

		if epoch == 4 {
			_ = r.writer.Close()
			_ = sink.Close()
			break
		}

		var commits atomic.Int32
		failed := make(chan error, 1)
		go func() {
			for {
				n, _ := r.held.Position.Number()
				if err := r.commit(context.Background(), batchOf(200, ids(int(n)))); err != nil {
					failed <- err
					return
				}

				commits.Add(1)
			}
		}()
		harness.Eventually(t, 20*time.Second, func() error {
			if commits.Load() < 5 {
				return errors.New("fewer than five commits")
			}

			return nil
		})
		harm(epoch, func() {
			err = <-failed
			if c := connectors.Classify(err); c != connectors.ClassConnection && c != connectors.ClassSuspect {
				t.Errorf("class %s: %v", c, err)
			}
		})
		_ = r.writer.Close()
		_ = sink.Close()
	}
}

// The server commits, but the reply is lost. The run must not write the rows again, and the next owner
// finds that the record covers them.
func TestLostReplyOfCommitIsNotWrittenTwice(t *testing.T) {
	t.Parallel()
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE t (id int)") // no key that would hide a repeat
	proxy := newProxy(t, url)
	r := start(t, sqlx.Config{URL: proxy.url, InsertQuery: keyed, BulkCopy: true}, 1)
	if err := r.commit(t.Context(), batchOf(10, ids(0))); err != nil {
		t.Fatal(err)
	}

	r.gate = func() error { proxy.cutReply.Store(1); return nil }
	err := r.commit(t.Context(), batchOf(10, ids(10)))
	if c := connectors.Classify(err); c != connectors.ClassConnection {
		t.Fatalf("class %s: %v", c, err)
	}

	next := start(t, sqlx.Config{URL: url, InsertQuery: keyed, BulkCopy: true}, 2)
	at, _ := next.held.Position.Number()
	if n := harness.PostgresValue[int64](t, url, "SELECT count(*) FROM t"); n != 20 || at != 20 {
		t.Errorf("%d rows at position %d, want 20 at 20", n, at)
	}
}

// proxy forwards connections to a server and can drop a reply.
type proxy struct {
	url string
	// cutReply drops the server's n-th reply from now on, and closes its connection.
	cutReply atomic.Int32
	// requests counts the reads from clients. There is at least one for each round trip.
	requests atomic.Int64
}

func newProxy(t *testing.T, url string) *proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	server := url[strings.Index(url, "@")+1 : strings.LastIndex(url, "/")]
	p := &proxy{url: strings.Replace(url, server, l.Addr().String(), 1)}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}

			wg.Go(func() { p.serve(client, server) })
		}
	})
	t.Cleanup(func() { _ = l.Close(); wg.Wait() })
	return p
}

type countingWriter struct {
	io.Writer
	writes *atomic.Int64
}

func (w countingWriter) Write(data []byte) (int, error) {
	w.writes.Add(1)
	return w.Writer.Write(data)
}

func (p *proxy) serve(client net.Conn, server string) {
	defer client.Close()
	up, err := net.Dial("tcp", server)
	if err != nil {
		return
	}
	defer up.Close()
	go func() {
		_, _ = io.Copy(countingWriter{up, &p.requests}, client)
		_ = up.Close()
	}()
	buf := make([]byte, 64<<10)
	for {
		n, err := up.Read(buf)
		if err != nil || p.cutReply.Load() > 0 && p.cutReply.Add(-1) == 0 {
			return
		}

		if _, err := client.Write(buf[:n]); err != nil {
			return
		}
	}
}

// The version in the UPDATE stops a stale owner whose session nobody ended. The build without the fence
// shows that nothing else does.
func TestFenceAloneStopsAZombieWhoseSessionLives(t *testing.T) {
	t.Parallel()
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE TABLE t (id int)")
	cfg := sqlx.Config{URL: url, InsertQuery: keyed, BulkCopy: true}
	zombie := start(t, cfg, 1)
	nameless := zombie.held
	nameless.Session = ""
	var err error
	if zombie.held, err = checkpoint.Commit(t.Context(), zombie.store, recordKey, zombie.held, nameless); err != nil {
		t.Fatal(err)
	}

	if err := start(t, cfg, 2).commit(t.Context(), batchOf(10, ids(0))); err != nil {
		t.Fatal(err)
	}

	err = zombie.commit(t.Context(), batchOf(10, ids(0)))
	n := harness.PostgresValue[int](t, url, "SELECT count(*) FROM t")
	if checkpoint.FenceEnabled && (!errors.Is(err, checkpoint.ErrFenced) || n != 10) {
		t.Errorf("%d rows, want 10; the zombie got %v", n, err)
	}

	if !checkpoint.FenceEnabled && (err != nil || n != 20) {
		t.Errorf("without a fence the zombie writes all again: %d rows, %v", n, err)
	}
}
