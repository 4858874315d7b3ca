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
	"github.com/mqbridge/mqb/internal/replica/mysqlsource"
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
func onBoth(t *testing.T, test func(t *testing.T, db *database)) {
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
	db := &database{t: t, server: server, name: server.NewDatabase(t)}
	db.url, db.conn = server.UserURL(t, db.name, harness.MySQLCopyingChangeReader), server.Connect(t, db.name)
	db.isMariaDB = strings.Contains(harness.MariaDBValue[string](t, db.conn, "SELECT version()"), "MariaDB")
	db.exec("SET GLOBAL binlog_row_metadata = 'FULL', GLOBAL sync_binlog = 0, GLOBAL innodb_flush_log_at_trx_commit = 0")
	db.exec("SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+00:00'")
	db.choose(db.Selection{})
	return db
}

// choose replaces the source by one that remembers nothing.
func (db *database) choose(selection db.Selection) {
	source, err := mysqlsource.NewSource(db.Options{URL: db.url, Selection: selection})
	db.check(err)
	db.t.Cleanup(func() { _ = source.Close() })
	db.Source = source
}

func (db *database) check(err error) {
	db.t.Helper()
	if err != nil {
		db.t.Fatal(err)
	}
}

func (db *database) exec(query string) {
	db.t.Helper()
	harness.MariaDBExec(db.t, db.conn, query)
}

func (db *database) now() db.Position {
	db.t.Helper()
	position, err := db.Now(db.t.Context())
	db.check(err)
	return position
}

func (db *database) tables() []*db.Table {
	db.t.Helper()
	tables, err := db.Tables(db.t.Context())
	db.check(err)
	return tables
}

func (db *database) snapshot(readers int) db.Snapshot {
	db.t.Helper()
	snapshot, err := db.Snapshot(db.t.Context(), db.tables(), readers)
	db.check(err)
	db.t.Cleanup(func() { _ = snapshot.Close() })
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

func (db *database) read(rows db.Rows) (spelled []string) {
	db.t.Helper()
	db.check(rows.Each(db.t.Context(), func(row db.Row) error {
		spelled = append(spelled, spellRow(row))
		return nil
	}))

	return spelled
}

// follower reads a stream as text.
type follower struct {
	db.Stream
	db       *database
	ctx      context.Context
	position db.Position
	// versions has the last Table of each name.
	versions map[string]*db.Table
}

func (db *database) follow(from db.Position) *follower {
	db.t.Helper()
	ctx, cancel := context.WithTimeout(db.t.Context(), time.Minute)
	db.t.Cleanup(cancel)
	stream, err := db.Follow(ctx, db.name, from)
	db.check(err)
	db.t.Cleanup(func() { _ = stream.Close() })
	return &follower{Stream: stream, db: db, ctx: ctx, position: from, versions: map[string]*db.Table{}}
}

var opNames = map[message.Op]string{message.OpInsert: "insert", message.OpUpdate: "update", message.OpDelete: "delete", message.OpTruncate: "truncate"}

// next returns "" for a commit. A new version follows the name of its table, such as t[id b<a c=5].
func (f *follower) next() string {
	f.db.t.Helper()
	event, err := f.Next(f.ctx)
	f.db.check(err)
	switch event.Kind {
	case db.EventCommit:
		f.position = db.Position(event.Position)
		return ""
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
	f.db.t.Helper()
	for goal := f.db.now(); !f.db.HasReached(f.position, goal); {
		if event := f.next(); event != "" {
			events = append(events, event)
		}
	}

	return events
}

// expect runs statements, if there are any, and compares the events until now.
func (f *follower) expect(statements string, want ...string) {
	f.db.t.Helper()
	if statements != "" {
		f.db.exec(statements)
	}

	if got := f.catchUp(); !slices.Equal(got, want) {
		f.db.t.Errorf("%s\n got: %q\nwant: %q", statements, got, want)
	}
}
