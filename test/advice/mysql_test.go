//go:build servers

package advice

import (
	"fmt"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/harness"
)

// mysqlSource is the table t in a database of MariaDB.
type mysqlSource struct {
	*dbSource
	url  string
	exec func(statements string)
}

func newMySQLSource(t *testing.T) mysqlSource {
	server := harness.MariaDB(t)
	database := server.NewDatabase(t)
	conn := server.Connect(t, database)

	in := mysqlSource{dbSource: &dbSource{t: t}, url: server.URL(database), exec: func(statements string) { harness.MariaDBExec(t, conn, statements) }}
	in.endpoint = fmt.Sprintf("mysql_cdc: {url: %q, tables: [t], %%s}", in.url)
	in.write = func(ids []int) { in.exec(dbInsert("t", ids)) }
	in.exec("CREATE TABLE t (id int PRIMARY KEY, n int NOT NULL)")
	return in
}

// The log has the last 10 rows, but a reset skips them too.
//
//tier:soak (begin_to_)?copy
func TestMySQLLogsAStatement(t *testing.T) {
	t.Parallel()
	dbTryLostChanges(t, 20, func(t *testing.T) (*dbSource, func(), func(string)) {
		in := newMySQLSource(t)
		return in.dbSource, func() {
			in.exec("SET SESSION binlog_format = 'STATEMENT'; " + dbInsert("t", in.next(10)) + "; SET SESSION binlog_format = 'ROW'")
			in.send(10)
		}, nil
	})
}

//tier:soak
func TestMySQLLogsAnXATransaction(t *testing.T) {
	t.Parallel()
	dbTryLostChanges(t, 20, func(t *testing.T) (*dbSource, func(), func(string)) {
		in := newMySQLSource(t)
		return in.dbSource, func() {
			in.exec(fmt.Sprintf("XA START '%p'; %s; XA END '%[1]p'; XA PREPARE '%[1]p'; XA COMMIT '%[1]p'", t, dbInsert("t", in.next(10))))
			in.send(10)
		}, nil
	})
}

//tier:soak
func TestMySQLTableIsSwapped(t *testing.T) {
	t.Parallel()
	dbTryUnloggedRows(t, func(t *testing.T) (*dbSource, func()) {
		in := newMySQLSource(t)
		return in.dbSource, func() {
			in.exec("CREATE TABLE next LIKE t; INSERT INTO next SELECT * FROM t; " + dbInsert("next", in.next(10)) + "; RENAME TABLE t TO old, next TO t")
		}
	})
}

//tier:soak
func TestMySQLKeyChangesDuringTheCopy(t *testing.T) {
	t.Parallel()
	in := newMySQLSource(t)
	dbTryBrokenCopy(t, in.dbSource, func() { in.exec("ALTER TABLE t DROP PRIMARY KEY, ADD PRIMARY KEY (n)") })
}

//tier:soak copy
func TestMySQLTableIsAdded(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"own route", "copy"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in, l := newMySQLSource(t), newCluster(t)
			out := l.newTable()
			in.start(l, out, "consume: capture_all")
			in.exec("CREATE TABLE a LIKE t; " + dbInsert("a", in.next(10)))

			const input = "input: {mysql_cdc: {url: %q, tables: [%s], consume: capture_all}}"
			l.writeRoute(fmt.Sprintf(input, in.url, "a, t"), out.output())
			l.must("mqbctl apply routes.yaml --position keep")
			advised, want := take(t, remedy.TableAdded, l.awaitAdvice("mqbctl checkpoint")), tally{}
			if name == "copy" {
				advised, want = advised.between(t, ". Or,", ""), tally{twice: 100}
			} else {
				advised = advised.between(t, "read it with", ". Or,")
				l.writeRoute(fmt.Sprintf(input, in.url, "t"), out.output()+"\n  added:", fmt.Sprintf(input, in.url, "a"), out.output())
			}

			l.follow(advised)
			out.await(109)
			advised.check(t, in.costIn(out), want)
		})
	}
}
