//go:build servers

package sqltarget

import (
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/dbtest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMySQLKeepsTheContract(t *testing.T) {
	onServers(t, func(t *testing.T, server *harness.MySQLAccess) {
		dbtest.Run(t, func(t *testing.T) db.Target {
			return must(NewMySQL(db.Options{URL: server.UserURL(t, server.NewDatabase(t), ordinaryRights), Sync: "test"}))(t)
		})
	})
}
