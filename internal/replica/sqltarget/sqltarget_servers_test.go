//go:build servers

package sqltarget

import (
	"testing"

	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/targettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMySQLKeepsTheContract(t *testing.T) {
	onServers(t, func(t *testing.T, server *harness.MySQLAccess) {
		targettest.Run(t, func(t *testing.T) replica.Target {
			return must(NewMySQL(replica.Options{URL: server.UserURL(t, server.NewDatabase(t), ordinaryRights), Sync: "test"}))(t)
		})
	})
}
