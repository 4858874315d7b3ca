//go:build servers

package restores

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"testing"

	_ "modernc.org/sqlite"

	"github.com/mqbridge/mqb/test/harness"
)

type mysqlServer struct {
	server
	*harness.MySQLAccess
}

func startMariaDB(t *testing.T, args ...string) mysqlServer {
	s := harness.StartMariaDB(t, append(args, "--binlog-row-metadata=FULL", "--log-slave-updates")...)
	return mysqlServer{s, &s.MySQLAccess}
}

// shop is a database with one table. url has the rights of the manual.
type shop struct {
	mysqlServer
	t                  *testing.T
	program, name, url string
	conn               *sql.Conn
	lastID             int
}

func newShop(t *testing.T, s mysqlServer) *shop {
	name := s.NewDatabase(t)
	p := &shop{mysqlServer: s, t: t, program: buildProgram(t), name: name, url: s.UserURL(t, name, harness.MySQLCopyingChangeReader)}
	p.exec("CREATE TABLE t (id int PRIMARY KEY)")
	p.insert(2)
	return p
}

func (s *shop) session() *sql.Conn {
	if s.conn == nil || s.conn.PingContext(s.t.Context()) != nil {
		s.conn = s.Connect(s.t, s.name)
	}

	return s.conn
}

func (s *shop) exec(query string) { harness.MariaDBExec(s.t, s.session(), query) }

func (s *shop) value(query string) string {
	return harness.MariaDBValue[string](s.t, s.session(), query)
}

func (s *shop) insert(transactions int) {
	for range transactions {
		s.lastID++
		s.exec(fmt.Sprintf("INSERT INTO t VALUES (%d)", s.lastID))
	}
}

const rowsSQL = "SELECT group_concat(id ORDER BY id) FROM t"

func (s *shop) rows() string { return s.value(rowsSQL) }

func (s *shop) newTarget() (url string, rows func() string) {
	file := filepath.Join(s.t.TempDir(), "target.db")
	return "sqlite://" + file, func() (ids string) {
		target, err := sql.Open("sqlite", file)
		check(s.t, err)
		defer target.Close()

		if err := target.QueryRow(rowsSQL).Scan(&ids); err != nil {
			return err.Error()
		}

		return ids
	}
}

// copy returns a new sync and a new route, which have copied the table.
func (s *shop) copy() []reader {
	s.t.Helper()
	syncURL, syncRows := s.newTarget()
	routeURL, routeRows := s.newTarget()
	readers := []reader{
		newSync(s.program, s.url, syncURL, syncRows),
		newRoute(s.t, s.program, fmt.Sprintf("mysql_cdc: {url: %q, consume: capture_all}", s.url),
			fmt.Sprintf("sqlx: {url: %q, table: t, columns: auto, key: id, auto_create_table: true}", routeURL+"?mode=rwc"), routeRows),
	}

	wantRows(s.t, readers, s.rows())
	return readers
}

func testRestoredDisk(t *testing.T, s *shop) {
	early, streamed := s.copy(), s.copy()
	restore := backUp(t, s, filepath.Clean(s.value("SELECT @@datadir")))
	s.insert(3)
	wantRows(t, streamed, s.rows())
	late := append(s.copy(), streamed...)

	// MariaDB logs only seconds, and no real restore is that fast. TestMarksOfMariaDBDifferOnlyByTheirSecond pins that.
	restore()
	s.exec("SET timestamp = unix_timestamp() + 1")

	// The server has exactly the same GTIDs at first, and then more.
	for range 2 {
		s.insert(3)
		wantGap(t, late, "it was restored")
	}

	wantRows(t, early, s.rows())
}

func TestRestoredMariaDBIsAGap(t *testing.T) { testRestoredDisk(t, newShop(t, startMariaDB(t))) }
