package sqltarget_test

import (
	"bytes"
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/replica/target/mysqltarget"
	"github.com/mqbridge/mqb/internal/replica/target/sqlitetarget"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// fixture is a target with a session of term 1, and with the access of the database's owner.
type fixture struct {
	testing.TB
	ctx     context.Context
	options db.Options
	target  db.Target
	session db.Session
	log     bytes.Buffer
	exec    func(statements string)
	value   func(query string) string
}

func newMySQLFixture(t testing.TB, server *harness.MySQLAccess) *fixture {
	database := server.NewDatabase(t)
	owner := server.Connect(t, database)
	f := &fixture{
		exec:  func(statements string) { t.Helper(); harness.MariaDBExec(t, owner, statements) },
		value: func(query string) string { t.Helper(); return harness.MariaDBValue[string](t, owner, query) },
	}

	return f.open(t, mysqltarget.New, server.UserURL(t, database, ordinaryRights))
}

func newSQLiteFixture(t testing.TB) (f *fixture, path string) {
	path = filepath.Join(t.TempDir(), "target.db")
	f = &fixture{
		exec:  func(statements string) { t.Helper(); harness.SQLiteExec(t, path, statements) },
		value: func(query string) string { t.Helper(); return harness.SQLiteValue[string](t, path, query) },
	}

	return f.open(t, sqlitetarget.New, "sqlite://"+path), path
}

func (f *fixture) open(t testing.TB, newTarget func(db.Options) (db.Target, error), url string) *fixture {
	f.TB, f.ctx = t, t.Context()
	f.options = db.Options{URL: url, Sync: "test", Log: slog.New(slog.NewTextHandler(&f.log, nil))}
	target := must(newTarget(f.options))(t)
	t.Cleanup(func() { _ = target.Close() })

	f.target = target
	f.session = f.connect(1)
	return f
}

func (f *fixture) connect(term uint64) db.Session {
	session := must(f.target.Connect(f.ctx, term))(f)
	f.Cleanup(func() { _ = session.Close() })
	return session
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) commit() {
	f.Helper()
	f.must(f.session.Commit(f.ctx, db.Update{}))
}

func (f *fixture) apply(set db.Set) {
	f.Helper()
	f.must(f.session.Apply(f.ctx, []*db.Set{&set}))
	f.commit()
}

// refusal returns the error of a set, after a rollback.
func (f *fixture) refusal(set db.Set) error {
	f.Helper()
	err := f.session.Apply(f.ctx, []*db.Set{&set})
	f.must(f.session.Rollback(f.ctx))
	return err
}

func (f *fixture) alter(table db.Placement, change db.Alteration) {
	f.Helper()
	f.must(f.session.Alter(f.ctx, table, change))
	f.commit()
}

func (f *fixture) stage(table db.Placement, rows ...db.Row) db.Staged {
	f.Helper()
	return f.stageWith(nil, table, rows...)
}

func (f *fixture) stageWith(lenders []string, table db.Placement, rows ...db.Row) db.Staged {
	f.Helper()
	staged := db.Staged{Placement: table, Staging: db.Name{Schema: table.Name.Schema, Table: db.OwnPrefix + "copy"}, Lenders: lenders}
	f.must(f.session.Stage(f.ctx, staged))
	must(f.session.Load(f.ctx, staged, rowList(rows)))(f)
	f.commit()

	f.must(f.session.Index(f.ctx, staged))
	f.commit()
	return staged
}

func (f *fixture) create(table db.Placement, rows ...db.Row) {
	f.Helper()
	f.must(f.session.Reveal(f.ctx, f.stage(table, rows...)))
	f.commit()
}

func (f *fixture) want(query, want string) {
	f.Helper()
	if got := f.value(query); got != want {
		f.Errorf("%s returned %q, want %q", query, got, want)
	}
}

func (f *fixture) wantParts(text string, parts ...string) {
	f.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			f.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

// fixAll checks that the problems have some texts, and that their SQL fixes them.
func (f *fixture) fixAll(tables []db.Placement, want ...string) {
	f.Helper()
	found := must(f.target.Check(f.ctx, tables))(f)
	f.wantParts(sqltarget.JoinEach(found, "\n", func(problem db.Problem) string { return problem.What }), want...)
	for _, problem := range found {
		f.exec(problem.Fix)
	}

	if left := must(f.target.Check(f.ctx, tables))(f); len(left) > 0 {
		f.Errorf("problems are left after their fixes: %+v", left)
	}
}

type rowList []db.Row

func (l rowList) Each(_ context.Context, each func(db.Row) error) error {
	for _, row := range l {
		if err := each(row); err != nil {
			return err
		}
	}

	return nil
}

// row takes values as JSON.
func row(values ...string) (out db.Row) {
	for _, value := range values {
		if value == "null" {
			out = append(out, nil)
		} else {
			out = append(out, []byte(value))
		}
	}

	return out
}

// sourceTable describes columns such as "id int" in the words of MySQL, whatever the system is. The first
// keyColumns are the key.
func sourceTable(system message.System, name string, keyColumns int, columns ...string) db.Placement {
	from := &db.Table{Name: db.Name{Table: name}, System: system}
	for i, definition := range columns {
		name, typ, _ := strings.Cut(definition, " ")
		typ, details, hasDetails := strings.Cut(typ, " CHARACTER SET ")
		column := db.Column{Column: dial.DescribeColumn(name, typ)}
		if hasDetails {
			column.Details = "CHARACTER SET " + details
		}

		column.Nullable, column.Spelling = i >= keyColumns, sqltarget.SpellingOf(column.Type)
		if from.Columns = append(from.Columns, column); i < keyColumns {
			from.Key = append(from.Key, i)
		}
	}

	return db.Placement{From: from, Name: from.Name}
}

func postgresTable(name string, keyColumns int, columns ...string) db.Placement {
	return sourceTable(message.SystemPostgres, name, keyColumns, columns...)
}
