//go:build servers

package sqlx_test

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/connectors/sqlx"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/test/harness"
)

// testDatabase is an empty database of MariaDB or SQLite.
type testDatabase struct {
	url string
	// open returns another connection.
	open func(t testing.TB) *sql.Conn
}

// databases create databases by the name of their system.
var databases = map[string]func(t testing.TB) testDatabase{
	"MariaDB": func(t testing.TB) testDatabase {
		server := harness.MariaDB(t)
		name := server.NewDatabase(t.(*testing.T))
		harness.MariaDBExec(t, server.Connect(t, name), "ALTER DATABASE "+name+" CHARACTER SET utf8mb4")
		return testDatabase{url: server.URL(name), open: func(t testing.TB) *sql.Conn { return server.Connect(t, name) }}
	},
	"SQLite": func(t testing.TB) testDatabase {
		path := filepath.Join(t.TempDir(), "t.db")
		return testDatabase{url: "sqlite://" + path + "?mode=rwc", open: func(t testing.TB) *sql.Conn {
			db, err := sql.Open("sqlite", "file:"+path+"?_pragma=busy_timeout(5000)")
			if err != nil {
				t.Fatal(err)
			}

			conn, err := db.Conn(context.Background())
			if err != nil {
				t.Fatal(err)
			}

			t.Cleanup(func() {
				_ = conn.Close()
				_ = db.Close()
			})
			return conn
		}}
	},
}

func (d testDatabase) exec(t testing.TB, query string) {
	t.Helper()
	harness.MariaDBExec(t, d.open(t), query)
}

// expect compares a query of one value with what it should give.
func (d testDatabase) expect(t testing.TB, query, want string) {
	t.Helper()
	if got := harness.MariaDBValue[string](t, d.open(t), "SELECT COALESCE(("+query+"), 'NULL')"); got != want {
		t.Errorf("%s:\ngot  %s\nwant %s", query, got, want)
	}
}

//tier:soak MySQL_(insert|single|columns|whole_payload)|MariaDB_(single|columns_with_a_key|whole_payload)
func TestLiteralSink(t *testing.T) {
	t.Parallel()
	const object = `'{"id":', id, ',"text":"', text, '"}'`
	systems := maps.Clone(databases)
	systems["MySQL"] = func(t testing.TB) testDatabase {
		server := harness.MySQL(t)
		name := server.NewDatabase(t)
		return testDatabase{url: server.URL(name), open: func(t testing.TB) *sql.Conn { return server.Connect(t, name) }}
	}
	for system, newDatabase := range systems {
		number, order := "n int AUTO_INCREMENT UNIQUE, ", "n"
		if system == "SQLite" {
			number, order = "", "rowid"
		}

		for name, way := range map[string]struct {
			table string
			cfg   sqlx.Config
			row   string
		}{
			"insert": {
				"id int CHECK (id <> 666), text text",
				sqlx.Config{InsertQuery: "INSERT INTO t (id, text) VALUES (${payload:id}, lower(upper(${payload:text})))"}, object,
			},
			"single": {
				"id int CHECK (id <> 666), text text",
				sqlx.Config{InsertQuery: "INSERT INTO t (id, text) SELECT ${payload:id}, ${payload:text}"}, object,
			},
			"columns": {
				"id int CHECK (id <> 666), text text",
				sqlx.Config{Table: "t", Columns: "auto"}, object,
			},
			"columns with a key": {
				"id int PRIMARY KEY CHECK (id <> 666), text text",
				sqlx.Config{Table: "t", Columns: "auto", Key: []string{"id"}}, object,
			},
			"whole payload": {
				"payload text CHECK (payload NOT LIKE '%666%')",
				sqlx.Config{Table: "t"}, "payload",
			},
		} {
			t.Run(system+" "+name, func(t *testing.T) {
				t.Parallel()
				sinktest.Run(t, sinktest.Harness{New: func(t *testing.T) *sinktest.Subject {
					db := newDatabase(t)
					db.exec(t, "CREATE TABLE t ("+number+way.table+")")
					way.cfg.URL = db.url
					subject := &sinktest.Subject{
						Open: func(t *testing.T) connectors.Sink { return newSink(t, way.cfg) },
						Rows: func(t *testing.T) [][]byte {
							row := "CONCAT(" + way.row + ")"
							if system == "SQLite" {
								row = strings.ReplaceAll(way.row, ", ", " || ")
							}

							return selectRows(t, db.open(t), "SELECT "+row+" FROM t ORDER BY "+order)
						},
						Unencodable: func(i int) []byte { return fmt.Appendf(nil, "{\"id\":%d,\"text\":\"\xff\"}", i) },
						Refused:     func(i int) []byte { return []byte(`{"id":666,"text":"no"}`) },
						Block: func(t *testing.T) func() {
							lock, unlock := "LOCK TABLES t WRITE", "UNLOCK TABLES"
							if system == "SQLite" {
								lock, unlock = "BEGIN IMMEDIATE", "ROLLBACK"
							}

							conn := db.open(t)
							harness.MariaDBExec(t, conn, lock)
							return func() { harness.MariaDBExec(t, conn, unlock) }
						},
					}
					if system != "SQLite" {
						subject.Troubles = mysqlTroubles(db.open)
						subject.Freeze = func(t *testing.T) (string, func(string)) { return lockRecord(t, db.open(t)) }
					}

					return subject
				}})
			})
		}
	}
}

func selectRows(t *testing.T, conn *sql.Conn, query string) (out [][]byte) {
	t.Helper()
	rows, err := conn.QueryContext(t.Context(), query)
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()

	for rows.Next() {
		var row string
		if err := rows.Scan(&row); err != nil {
			t.Fatal(err)
		}

		out = append(out, []byte(row))
	}

	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}

	return out
}

// lockRecord returns a session that can lock a record and then stays silent.
func lockRecord(t *testing.T, conn *sql.Conn) (string, func(string)) {
	session, err := dial.Session(t.Context(), conn)
	if err != nil {
		t.Fatal(err)
	}

	return session, func(key string) {
		harness.MariaDBExec(t, conn, "BEGIN")
		harness.MariaDBExec(t, conn, "SELECT 1 FROM mqb_checkpoints WHERE `key` = ? FOR UPDATE", key)
	}
}

func TestUsernameAndPasswordReplaceThoseOfTheURL(t *testing.T) {
	t.Parallel()
	const user, password = "key@user", "p@ss/w:rd?#%"
	server := harness.MariaDB(t)
	name := server.NewDatabase(t)
	conn := server.Connect(t, name)
	for _, statement := range []string{
		"CREATE TABLE t (payload text)", "CREATE OR REPLACE USER '" + user + "' IDENTIFIED BY '" + password + "'", "GRANT ALL ON " + name + ".* TO '" + user + "'",
	} {
		harness.MariaDBExec(t, conn, statement)
	}

	sink := newSink(t, sqlx.Config{URL: server.URL(name), Table: "t", Username: user, Password: password})
	defer sink.Close()
	if err := sink.Check(t.Context()); err != nil {
		t.Errorf("with the right password: %v", err)
	}

	refused := newSink(t, sqlx.Config{URL: server.URL(name), Table: "t", Password: password})
	defer refused.Close()
	if err := refused.Check(t.Context()); err == nil || strings.Contains(err.Error(), "w:rd") {
		t.Errorf("with the user of the URL and another password: %v", err)
	}
}
