//go:build servers

package sqltarget_test

import (
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/dbtest"
	"github.com/mqbridge/mqb/internal/replica/target/mysqltarget"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak MySQL
func TestMySQLKeepsTheContract(t *testing.T) {
	onServers(t, func(t *testing.T, server *harness.MySQLAccess) {
		dbtest.Run(t, func(t *testing.T) db.Target {
			return must(mysqltarget.New(db.Options{URL: server.UserURL(t, server.NewDatabase(t), ordinaryRights), Sync: "test"}))(t)
		})
	})
}
