package sqltarget_test

import (
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func onMySQL(t *testing.T, test func(f *fixture)) {
	onServers(t, func(t *testing.T, server *harness.MySQLAccess) { test(newMySQLFixture(t, server)) })
}
