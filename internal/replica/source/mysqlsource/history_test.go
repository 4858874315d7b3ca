//go:build servers

package mysqlsource_test

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/test/harness"
)

func (d *database) prove(delivered db.Delivered) (db.Evidence, error) {
	_, evidence, err := d.Source.(db.Prover).Prove(d.t.Context(), d.name, delivered)
	return evidence, err
}

func (d *database) witness() db.Evidence {
	d.t.Helper()
	evidence, err := d.Source.(db.Prover).Witness(d.t.Context())
	d.check(err)
	return evidence
}

func TestReusedGTIDIsAGap(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		reset := "RESET BINARY LOGS AND GTIDS"
		if d.isMariaDB {
			reset = "RESET MASTER"
		}

		d.exec("CREATE TABLE t (id int PRIMARY KEY);" + reset)
		start := d.now()
		d.witness()
		d.exec("INSERT INTO t VALUES (1)")
		copied, end := d.witness(), d.now()
		learned, err := d.prove(db.Delivered{Position: end})
		if err != nil || learned == "" || learned != copied {
			t.Fatalf("learned %q, %v, want %q", learned, err, copied)
		}

		d.exec(reset + "; SET timestamp = unix_timestamp() + 1; INSERT INTO t VALUES (2); INSERT INTO t VALUES (3)")
		if _, err := d.Follow(t.Context(), d.name, end); fault.Classify(err) != fault.ClassConnection {
			t.Errorf("the same run follows: %v", err)
		}

		for _, delivered := range []db.Delivered{{Position: end, Evidence: learned}, {Position: start, Copied: copied}} {
			if _, err := d.prove(delivered); !errors.Is(err, fault.ErrGap) {
				t.Errorf("%+v: %v", delivered, err)
			}
		}
	})
}

func TestLogThatIsPurgedUpToThePositionIsNoGap(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t (id int PRIMARY KEY)")
		end, evidence := d.now(), d.witness()
		harness.Eventually(t, time.Minute, func() error {
			d.exec("FLUSH BINARY LOGS; PURGE BINARY LOGS BEFORE now() + INTERVAL 1 DAY")
			if learned, err := d.prove(db.Delivered{Position: end}); err != nil || learned == "" {
				return err
			}

			return errors.New("the log still has the transaction")
		})

		_, err := d.prove(db.Delivered{Position: end, Evidence: evidence})
		d.check(err)
		d.follow(end).expect("INSERT INTO t VALUES (1)", "insert t[id] (1)")
	})
}

//tier:soak
func TestUnreadStreamOutlastsTimeoutsAndLetsTheServerStop(t *testing.T) {
	timeouts := []string{"--net-write-timeout=1", "--net-read-timeout=1"}
	t.Run("MariaDB", func(t *testing.T) {
		t.Parallel()
		server := harness.StartMariaDB(t, timeouts...)
		testUnreadStream(t, newDatabase(t, &server.MySQLAccess), server.Process())
	})
	t.Run("MySQL", func(t *testing.T) {
		t.Parallel()
		server := harness.StartMySQL(t, timeouts...)
		testUnreadStream(t, newDatabase(t, &server.MySQLAccess), server.Process())
	})
}

func testUnreadStream(t *testing.T, d *database, server *harness.Process) {
	const rows = 300 // more than the buffers of both sides hold
	d.exec("CREATE TABLE t (v mediumtext) ENGINE = MyISAM")
	stream := d.follow(d.now())
	stream.ctx = t.Context()
	fill := strings.Repeat("INSERT INTO t VALUES (repeat('x', 150000));", rows)

	d.exec(fill + "DO sleep(3 * @@net_write_timeout)")
	if got := len(stream.catchUp()); got != rows {
		t.Errorf("%d of %d rows", got, rows)
	}

	d.exec(fill)
	harness.Eventually(t, time.Minute, func() error {
		state := harness.MariaDBValue[string](t, d.conn, "SELECT state FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'")
		if state != "Writing to net" && state != "Sending to client" {
			return fmt.Errorf("the sender isn't blocked: %s", state)
		}

		return nil
	})

	server.Signal(syscall.SIGTERM)
	select {
	case <-server.Done():
	case <-time.After(time.Minute):
		t.Fatal("the server doesn't stop")
	}

	var err error
	for err == nil {
		_, err = stream.Next(stream.ctx)
	}

	if fault.Classify(err) != fault.ClassConnection {
		t.Errorf("the stream ends with %v", err)
	}
}
