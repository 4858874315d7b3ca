//go:build servers

package mysql_test

import (
	"fmt"
	"strings"
	"testing"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/oldanswers"
)

func TestAnOldServerStopsARouteOnlyIfItConfirmsWrites(t *testing.T) {
	t.Parallel()
	primary, replica := harness.StartMariaDB(t), harness.StartMariaDB(t, "--server-id=2", "--read-only")
	onPrimary, onReplica := primary.Connect(t, "mysql"), replica.Connect(t, "mysql")
	harness.MariaDBExec(t, onPrimary, "RESET MASTER")
	harness.MariaDBExec(t, onReplica, fmt.Sprintf("RESET MASTER; CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = %d, MASTER_USER = 'mqb', "+
		"MASTER_PASSWORD = '%s', MASTER_SSL = 0, MASTER_USE_GTID = slave_pos; START SLAVE", primary.Port, harness.MariaDBPassword))

	// read_only doesn't hold for an administrator.
	harness.MariaDBExec(t, onPrimary, "CREATE DATABASE db; CREATE USER app IDENTIFIED BY '"+harness.MariaDBPassword+"'; GRANT SELECT, INSERT, UPDATE, CREATE ON db.* TO app")
	urlOf := func(server *harness.MariaDBServer) string {
		return strings.Replace(server.URL("db"), "mqb:", "app:", 1)
	}
	store := open(t, urlOf(primary))
	oldanswers.Begin(t, store)

	position := harness.MariaDBValue[string](t, onPrimary, "SELECT @@gtid_binlog_pos")
	if late := harness.MariaDBValue[int](t, onReplica, "SELECT MASTER_GTID_WAIT(?, 60)", position); late != 0 {
		t.Fatal("the replica doesn't follow")
	}

	harness.MariaDBExec(t, onReplica, "STOP SLAVE; RESET SLAVE ALL")
	current, old := oldanswers.Advance(t, store), open(t, urlOf(replica))
	t.Run("replica", func(t *testing.T) { oldanswers.WantRetries(t, old, current) })
	oldanswers.WantReadOnly(t, old, dial.Diagnose)

	harness.MariaDBExec(t, onReplica, "SET GLOBAL read_only = OFF, rpl_semi_sync_master_wait_point = AFTER_SYNC, rpl_semi_sync_master_timeout = 3600000, rpl_semi_sync_master_enabled = ON")
	t.Run("primary without its semi-synchronous replica", func(t *testing.T) { oldanswers.WantRetries(t, old, current) })

	harness.MariaDBExec(t, onReplica, "SET GLOBAL rpl_semi_sync_master_enabled = OFF")
	oldanswers.WantRegressed(t, old, current)
}
