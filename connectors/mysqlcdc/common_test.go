package mysqlcdc_test

import (
	"database/sql"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// server is a MySQL or MariaDB server.
type server interface {
	NewDatabase(t testing.TB) string
	UserURL(t testing.TB, db string, rights harness.MySQLRights) string
	Connect(t testing.TB, db string) *sql.Conn
}
