//go:build servers

package mysqlsource_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/test/harness"
)

func (d *database) connect(url string) *capture.Server {
	d.t.Helper()
	config, err := dial.Parse(url, dial.Options{})
	d.check(err)
	server, err := capture.Connect(d.t.Context(), config, capture.Reporter{Prefix: "test"})
	d.check(err)
	d.t.Cleanup(func() { _ = server.DB.Close() })
	return server
}

// awaitSessions waits until so many rows of the process list meet a condition.
func (d *database) awaitSessions(want int, condition string) {
	d.t.Helper()
	harness.Eventually(d.t, time.Minute, func() error {
		if got := harness.MariaDBValue[int](d.t, d.conn, "SELECT count(*) FROM information_schema.processlist WHERE "+condition); got != want {
			return fmt.Errorf("%d sessions with %s, want %d", got, condition, want)
		}

		return nil
	})
}

// After KILL CONNECTION, a few of these handshakes would get the bytes of a closed log.
//
//tier:soak
func TestClosingABusyLogBreaksNoOtherConnection(t *testing.T) {
	d := newDatabase(t, &harness.MySQL(t).MySQLAccess)
	server := d.connect(d.url)
	start, err := server.Present(t.Context())
	d.check(err)
	d.exec("CREATE TABLE t (v text); INSERT INTO t SELECT repeat('x', 3000) FROM " + numbers(3000))

	var readers errgroup.Group
	for id := range uint32(6) {
		readers.Go(func() error {
			for range 50 {
				log, err := server.OpenLog(t.Context(), 100+id, time.Minute, start, func(binlog.Name) bool { return false })
				if err != nil {
					return err
				}

				_, err = log.Next(t.Context())
				if log.Close(); err != nil {
					return err
				}
			}

			return nil
		})
	}

	d.check(readers.Wait())
}

func TestClosingAnIdleLogEndsItsSession(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		server := d.connect(d.url)
		present, err := server.Present(t.Context())
		d.check(err)

		last := harness.MariaDBValue[int](t, d.conn, "SELECT max(id) FROM information_schema.processlist")
		own := fmt.Sprintf("id > %d AND command LIKE 'Binlog Dump%%'", last)
		log, err := server.OpenLog(t.Context(), 100, time.Hour, present, nil)
		d.check(err)
		d.awaitSessions(1, own+" AND state LIKE '%has sent all binlog%'")

		// Close gives up if the server is slow.
		harness.Eventually(t, time.Minute, func() error {
			if log.Close(); harness.MariaDBValue[int](t, d.conn, "SELECT count(*) FROM information_schema.processlist WHERE "+own) > 0 {
				return errors.New("the session is still there")
			}

			return nil
		})
	})
}

// A server that computes doesn't notice that its client is gone.
func TestHoldGivesWayDuringALongQuery(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t SELECT * FROM " + numbers(2000))
		session := d.connect(d.url).NewSession(slog.New(slog.DiscardHandler))
		defer session.Close()

		ended := make(chan error, 1)
		go func() {
			ended <- session.Read(t.Context(), binlog.Name{Schema: d.name, Table: "t"}, func(hold *capture.Hold) error {
				_, err := hold.Conn.ExecContext(hold, "SELECT sum(a.n ^ b.n ^ c.n ^ d.n) FROM t a, t b, t c, t d")
				return err
			})
		}()

		d.awaitSessions(1, "info LIKE 'SELECT sum(a.n%'")
		d.exec("SET lock_wait_timeout = 20; DROP TABLE t")
		if err := <-ended; !errors.Is(err, capture.ErrDropped) {
			t.Errorf("got %v", err)
		}
	})
}

func TestHoldBeginsAgainAfterAStallBeforeItsLock(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t (n int)")
		address := fmt.Sprint("127.0.0.1:", d.server.Port)
		proxy := harness.NewProxy(t, address)
		session := d.connect(strings.Replace(d.url, address, proxy.Addr, 1) + "?ssl-mode=disabled").NewSession(slog.New(slog.DiscardHandler))
		defer session.Close()

		caught, release := proxy.Hold(func(chunk []byte) bool { return bytes.Contains(chunk, []byte("LOCK TABLES")) })
		defer release()

		hold, err := session.Hold(t.Context(), binlog.Name{Schema: d.name, Table: "t"}, true)
		d.check(err)
		d.check(hold.Release(nil))

		select {
		case <-caught:
		default:
			t.Error("no request for a lock was delayed")
		}
	})
}

// It doesn't run in parallel, since other tests query information_schema.processlist.
func TestHoldBeginsWhileAnotherStatementHasAnEmoji(t *testing.T) {
	d := newDatabase(t, &harness.MySQL(t).MySQLAccess)
	d.exec("CREATE TABLE t (n int); DO GET_LOCK('emoji', 0)")
	server := d.connect(d.url)
	other, err := server.DB.Conn(t.Context())
	d.check(err)
	defer capture.Discard(other)

	var id uint64
	var waiter errgroup.Group
	d.check(other.QueryRowContext(t.Context(), "SELECT CONNECTION_ID()").Scan(&id))
	waiter.Go(func() error {
		_, err := other.ExecContext(t.Context(), "DO GET_LOCK('emoji', 120), '🙂'")
		return err
	})
	harness.Eventually(t, time.Minute, func() error {
		if process, err := dial.FindProcess(t.Context(), server.DB, id); process.State.String != "User lock" {
			return errors.Join(err, errors.New("the statement has not begun"))
		}

		return nil
	})

	session := server.NewSession(slog.New(slog.DiscardHandler))
	defer session.Close()

	err = session.Read(t.Context(), binlog.Name{Schema: d.name, Table: "t"}, func(*capture.Hold) error { return nil })
	d.exec("DO RELEASE_LOCK('emoji')")
	d.check(errors.Join(err, waiter.Wait()))
}
