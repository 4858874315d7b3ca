//go:build servers && soak

package restores

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

type starter func(t *testing.T, args ...string) mysqlServer

func startMySQL(t *testing.T, args ...string) mysqlServer {
	s := harness.StartMySQL84(t, append(args, "--binlog-row-metadata=FULL")...)
	return mysqlServer{s, &s.MySQLAccess}
}

func onBoth(t *testing.T, test func(t *testing.T, start starter)) {
	t.Run("MySQL", func(t *testing.T) { test(t, startMySQL) })
	t.Run("MariaDB", func(t *testing.T) { test(t, startMariaDB) })
}

func (s mysqlServer) address() string { return fmt.Sprint("127.0.0.1:", s.Port) }

func TestRestoredMySQLIsAGap(t *testing.T) { testRestoredDisk(t, newShop(t, startMySQL(t))) }

// replicateOnce lets a server get all transactions so far, and no later ones.
func (s *shop) replicateOnce(replica mysqlServer) {
	begin := `RESET BINARY LOGS AND GTIDS; CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = ?, SOURCE_USER = 'mqb',
		SOURCE_PASSWORD = ?, SOURCE_AUTO_POSITION = 1, GET_SOURCE_PUBLIC_KEY = 1`
	await, position := "SELECT wait_for_executed_gtid_set(?, 100)", "SELECT @@gtid_executed"
	if strings.Contains(s.value("SELECT version()"), "MariaDB") {
		begin = `RESET MASTER; CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = ?, MASTER_USER = 'mqb', MASTER_PASSWORD = ?, MASTER_USE_GTID = slave_pos`
		await, position = "SELECT master_gtid_wait(?, 100)", "SELECT @@gtid_binlog_pos"
	}

	conn := replica.Connect(s.t, "mysql")
	harness.MariaDBExec(s.t, conn, begin+"; START REPLICA", s.Port, harness.MariaDBPassword)
	if harness.MariaDBValue[int](s.t, conn, await, s.value(position)) != 0 {
		s.t.Fatal("the replica doesn't catch up")
	}

	harness.MariaDBExec(s.t, conn, "STOP REPLICA; RESET REPLICA ALL")
}

// The replica is current for some readers, and lags behind the others.
func TestPromotedReplicaMustHaveAllThatWasRead(t *testing.T) {
	onBoth(t, func(t *testing.T, start starter) {
		s, replica := newShop(t, start(t)), start(t, "--server-id=2")
		primary := harness.NewProxy(t, s.address())
		s.url = strings.Replace(s.url, s.address(), primary.Addr, 1)
		current, ahead := s.copy(), s.copy()

		// Each step of the last transaction has another time.
		s.exec(`SET timestamp = 1700000000; BEGIN; SET timestamp = 1700000010; INSERT INTO t VALUES (-1);
			SET timestamp = 1700000020; INSERT INTO t VALUES (-2); SET timestamp = DEFAULT; COMMIT`)
		wantRows(t, current, s.rows())
		s.replicateOnce(replica)
		s.insert(2)
		wantRows(t, ahead, s.rows())
		ahead = append(ahead, s.copy()...)

		s.Process().Kill()
		s.mysqlServer = replica
		primary.Retarget(replica.address())
		for _, transactions := range []int{1, 5} {
			s.insert(transactions)
			wantRows(t, current, s.rows())
			wantGap(t, ahead, "another history")
		}
	})
}

func TestFiftyRestartsAreNoGap(t *testing.T) {
	onBoth(t, func(t *testing.T, start starter) {
		s := newShop(t, start(t))
		readers := s.copy()
		for round := range 50 {
			if s.insert(round % 3); round%2 == 0 {
				s.Process().Kill()
			} else {
				s.Process().Stop()
			}

			s.Restart(t)
			s.insert(round % 5 / 3)
			wantRows(t, readers, s.rows())
		}
	})
}

func TestUnloggedDatabaseIsNamed(t *testing.T) {
	onBoth(t, func(t *testing.T, start starter) {
		s := newShop(t, start(t, "--binlog-do-db=other"))
		url := s.UserURL(t, s.name, harness.MySQLRights{Database: "SELECT, LOCK TABLES", Server: "REPLICATION SLAVE, REPLICATION CLIENT"})
		target, _ := s.newTarget()
		for url, want := range map[string]string{url: "doesn't log the database", s.url: "GRANT REPLICATION CLIENT"} {
			route := newRoute(t, s.program, fmt.Sprintf("mysql_cdc: {url: %q}", url), `"null": {}`, nil)
			for _, args := range [][]string{{"sync", url, target, "--check"}, {"validate", "--connect", route.drain[1]}} {
				if output, _ := (reader{program: s.program, drain: args}).run(t); !strings.Contains(output, want) {
					t.Errorf("%q is missing in:\n%s", want, output)
				}
			}
		}
	})
}
