package harness

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
)

// MySQLRights are the privileges of a user, on one database and on the server.
type MySQLRights struct{ Database, Server string }

// The least rights that the docs name.
var (
	// MySQLChangeReader is for mysql_cdc with capture_new or snapshot.
	MySQLChangeReader = MySQLRights{Database: "SELECT", Server: "REPLICATION SLAVE"}
	// MySQLCopyingChangeReader is for mysql_cdc with capture_all.
	MySQLCopyingChangeReader = MySQLRights{Database: "SELECT, LOCK TABLES", Server: "REPLICATION SLAVE"}
	// MySQLReader is for the sqlx input.
	MySQLReader = MySQLRights{Database: "SELECT", Server: "PROCESS"}
	// MySQLWriter is for the sqlx output. CREATE is for the checkpoint table and auto_create_table.
	MySQLWriter = MySQLRights{Database: "SELECT, INSERT, UPDATE, DELETE, CREATE"}
)

// mysqlUsers counts the users of all servers.
var mysqlUsers atomic.Int64

// UserURL creates a user with only some rights, and returns its connection URL for a database.
func (s *MySQLAccess) UserURL(t testing.TB, db string, rights MySQLRights) string {
	t.Helper()
	user := fmt.Sprintf("u%d", mysqlUsers.Add(1))
	statements := []string{fmt.Sprintf("CREATE USER %s IDENTIFIED BY '%s'", user, MariaDBPassword)}
	if rights.Database != "" {
		statements = append(statements, fmt.Sprintf("GRANT %s ON `%s`.* TO %s", rights.Database, db, user))
	}

	if rights.Server != "" {
		statements = append(statements, fmt.Sprintf("GRANT %s ON *.* TO %s", rights.Server, user))
	}

	pool, err := s.openPool("mysql")
	if err != nil {
		t.Fatalf("harness: %v", err)
	}
	defer pool.Close()

	if _, err := pool.Exec(strings.Join(statements, "; ")); err != nil {
		t.Fatalf("harness: create user %s: %v", user, err)
	}

	return fmt.Sprintf("mysql://%s:%s@127.0.0.1:%d/%s", user, MariaDBPassword, s.Port, db)
}
