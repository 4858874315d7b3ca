//go:build servers && soak

package dbsync

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/test/harness"
)

func TestSidesOfMySQLAreToldApartByTheirTransactions(t *testing.T) {
	t.Parallel()
	primary, other := harness.MySQL(t), harness.StartMySQL(t, "--server-id=77")
	database, admin := primary.NewDatabase(t), other.Connect(t, "")
	harness.MariaDBExec(t, admin, "CREATE DATABASE "+database)
	a, b := newTwoWayMySQL(t, &primary.MySQLAccess, database), newTwoWayMySQL(t, &other.MySQLAccess, database)
	a.fill("t", 1)
	b.fill("t", 2)

	target := newTwoWayDatabase(t, "SQLite")
	namedPair(t, "shop", a, target).drain()
	adopted := namedPair(t, "shop", b, target)
	adopted.wantForeign()

	// The other server becomes a replica that is stopped, as it is after loading a dump.
	host, port, _ := net.SplitHostPort(primary.Addr)
	harness.MariaDBExec(t, admin, fmt.Sprintf("SET GLOBAL gtid_purged = '+%s'; CHANGE REPLICATION SOURCE TO SOURCE_HOST = '%s', SOURCE_PORT = %s",
		harness.MariaDBValue[string](t, primary.Connect(t, ""), "SELECT @@global.gtid_executed"), host, port))
	wantErrorWith(t, adopted.health().Obstacle, "has deleted changes")

	account, _ := url.Parse(b.url)
	harness.MariaDBExec(t, admin, "REVOKE REPLICATION CLIENT ON *.* FROM "+account.User.Username())
	back := namedPair(t, "back", b, a)
	back.wantWritesRefused("GRANT REPLICATION CLIENT")
	problems, _ := errors.AsType[*check.ProblemsError](back.tryDrain())
	harness.MariaDBExec(t, admin, strings.Split(problems.Problems[0].Fix, ";")[0])
	back.wantWritesRefused("is a replica of the target")
	namedPair(t, "forth", a, b).wantWritesRefused("is a replica of the source")

	harness.MariaDBExec(t, admin, "RESET REPLICA ALL")
	back.drain()
}

func TestHealthFindsAPurgedLogOfMariaDB(t *testing.T) {
	t.Parallel()
	server := harness.StartMariaDB(t)
	a, admin := newTwoWayMySQL(t, &server.MySQLAccess, server.NewDatabase(t)), server.Connect(t, "")
	a.fill("t", 1)
	p := namedPair(t, "shop", a, newTwoWayDatabase(t, "SQLite"))
	p.drain()
	a.fill("t", 2)
	p.must(p.health().Obstacle)

	harness.Eventually(t, patience, func() error {
		harness.MariaDBExec(t, admin, "FLUSH BINARY LOGS; PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY")
		if obstacle := p.health().Obstacle; obstacle == nil || !strings.Contains(obstacle.Error(), "has deleted changes") {
			return fmt.Errorf("the obstacle is %v", obstacle)
		}

		return nil
	})
}
