//go:build servers

package mysqlsource_test

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/source/mysqlsource"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// database is a new database, with a source whose user has the least rights.
type database struct {
	db.Source
	t         testing.TB
	server    *harness.MySQLAccess
	isMariaDB bool
	name, url string
	conn      *sql.Conn
}

// onBoth runs a test on MariaDB and on MySQL. The tests take turns on each server, since some change its settings.
func onBoth(t *testing.T, test func(t *testing.T, d *database)) {
	t.Run("MariaDB", func(t *testing.T) {
		t.Parallel()
		test(t, newDatabase(t, &harness.MariaDB(t).MySQLAccess))
	})
	t.Run("MySQL", func(t *testing.T) {
		t.Parallel()
		test(t, newDatabase(t, &harness.MySQL(t).MySQLAccess))
	})
}

func newDatabase(t testing.TB, server *harness.MySQLAccess) *database {
	t.Helper()
	d := &database{t: t, server: server, name: server.NewDatabase(t)}
	d.url, d.conn = server.UserURL(t, d.name, harness.MySQLCopyingChangeReader), server.Connect(t, d.name)
	d.isMariaDB = strings.Contains(harness.MariaDBValue[string](t, d.conn, "SELECT version()"), "MariaDB")
	d.exec("SET GLOBAL binlog_row_metadata = 'FULL', GLOBAL sync_binlog = 0, GLOBAL innodb_flush_log_at_trx_commit = 0")
	d.exec("SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+00:00'")
	d.choose(db.Selection{})
	return d
}

// choose replaces the source by one that remembers nothing.
func (d *database) choose(selection db.Selection) {
	source, err := mysqlsource.NewSource(db.Options{URL: d.url, Selection: selection})
	d.check(err)
	d.t.Cleanup(func() { _ = source.Close() })
	d.Source = source
}

func (d *database) check(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *database) exec(query string) {
	d.t.Helper()
	harness.MariaDBExec(d.t, d.conn, query)
}

func (d *database) now() db.Position {
	d.t.Helper()
	position, err := d.Now(d.t.Context())
	d.check(err)
	return position
}

func (d *database) tables() []*db.Table {
	d.t.Helper()
	tables, err := d.Tables(d.t.Context())
	d.check(err)
	return tables
}

func (d *database) snapshot() db.Snapshot {
	d.t.Helper()
	snapshot, err := d.Snapshot(d.t.Context(), d.tables())
	d.check(err)
	d.t.Cleanup(func() { _ = snapshot.Close() })
	return snapshot
}

func spellRow(row db.Row) string {
	values := slices.Clone(row)
	for i := range values {
		if values[i] == nil {
			values[i] = []byte("NULL")
		}
	}

	return "(" + string(bytes.Join(values, []byte(" "))) + ")"
}

func (d *database) read(rows db.Rows) (spelled []string) {
	d.t.Helper()
	d.check(rows.Each(d.t.Context(), func(row db.Row) error {
		spelled = append(spelled, spellRow(row))
		return nil
	}))

	return spelled
}

// follower reads a stream as text.
type follower struct {
	db.Stream
	d        *database
	ctx      context.Context
	position db.Position
	// versions has the last Table of each name.
	versions map[string]*db.Table
}

func (d *database) follow(from db.Position) *follower {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Minute)
	d.t.Cleanup(cancel)
	stream, err := d.Follow(ctx, d.name, from)
	d.check(err)
	d.t.Cleanup(func() { _ = stream.Close() })
	return &follower{Stream: stream, d: d, ctx: ctx, position: from, versions: map[string]*db.Table{}}
}

var opNames = map[message.Op]string{message.OpInsert: "insert", message.OpUpdate: "update", message.OpDelete: "delete", message.OpTruncate: "truncate"}

// next returns "" for a commit. A new version follows the name of its table, such as t[id b<a c=5].
func (f *follower) next() string {
	f.d.t.Helper()
	event, err := f.Next(f.ctx)
	f.d.check(err)
	switch event.Kind {
	case db.EventCommit:
		f.position = db.Position(event.Position)
		return ""
	case db.EventPurged:
		return "purged " + event.Table.Name.Table + " " + event.Partition
	case db.EventRewritten:
		return "rewritten " + event.Table.Name.Table
	}

	name := event.Table.Name.Table
	text := name
	if f.versions[name] != event.Table {
		text, f.versions[name] = text+spellColumns(event.Table), event.Table
	}

	if event.Kind == db.EventAltered {
		return "altered " + text
	}

	for _, row := range []db.Row{event.Old, event.New} {
		if len(row) > 0 {
			text += " " + spellRow(row)
		}
	}

	return opNames[event.Op] + " " + text
}

func spellColumns(table *db.Table) string {
	var columns []string
	for _, column := range table.Columns {
		text := column.Name
		if column.FormerName != "" {
			text += "<" + column.FormerName
		}

		if column.HasFill {
			text += "=" + strings.Trim(spellRow(db.Row{column.Fill}), "()")
		}

		columns = append(columns, text)
	}

	return fmt.Sprint(columns)
}

// catchUp returns the events until now, without commits.
func (f *follower) catchUp() (events []string) {
	f.d.t.Helper()
	for goal := f.d.now(); !f.d.HasReached(f.position, goal); {
		if event := f.next(); event != "" {
			events = append(events, event)
		}
	}

	return events
}

// expect runs statements, if there are any, and compares the events until now.
func (f *follower) expect(statements string, want ...string) {
	f.d.t.Helper()
	if statements != "" {
		f.d.exec(statements)
	}

	if got := f.catchUp(); !slices.Equal(got, want) {
		f.d.t.Errorf("%s\n got: %q\nwant: %q", statements, got, want)
	}
}

func TestTablesMissesNoneWhileItsFileIsReplaced(t *testing.T) {
	d := newDatabase(t, &harness.MariaDB(t).MySQLAccess)
	d.exec("CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b LIKE a")
	d.tables()

	done := make(chan error, 1)
	go func() {
		_, err := d.conn.ExecContext(t.Context(), strings.Repeat("ALTER TABLE a FORCE, ALGORITHM = COPY; RENAME TABLE a TO __mqb_c, b TO a, __mqb_c TO b;", 40))
		done <- err
	}()

	for len(done) == 0 && !t.Failed() {
		if tables := d.tables(); len(tables) != 2 {
			t.Errorf("%d of 2 tables", len(tables))
		}
	}

	d.check(<-done)
}
