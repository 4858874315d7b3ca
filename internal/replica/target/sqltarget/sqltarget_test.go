package sqltarget_test

import (
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/dbtest"
	"github.com/mqbridge/mqb/internal/replica/target/sqlitetarget"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// ordinaryRights are the least rights that the docs name.
var ordinaryRights = harness.MySQLRights{Database: "SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, ALTER, CREATE TEMPORARY TABLES"}

// onServers runs a test with MariaDB and with MySQL.
func onServers(t *testing.T, test func(t *testing.T, server *harness.MySQLAccess)) {
	t.Parallel()
	harness.RunCase(t, "MariaDB", func(t *testing.T) {
		t.Parallel()
		test(t, &harness.MariaDB(t).MySQLAccess)
	})
	harness.RunCase(t, "MySQL", func(t *testing.T) {
		t.Parallel()
		test(t, &harness.MySQL(t).MySQLAccess)
	})
}

func must[T any](value T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}

		return value
	}
}

func TestSQLiteKeepsTheContract(t *testing.T) {
	t.Parallel()
	dbtest.Run(t, func(t *testing.T) db.Target {
		return must(sqlitetarget.New(db.Options{URL: "sqlite://" + filepath.Join(t.TempDir(), "target.db"), Sync: "test"}))(t)
	})
}
