package sqltarget_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/test/harness"
)

// rebuild commits, or returns the error after a rollback.
func (f *fixture) rebuild(table db.Placement, rows ...db.Row) error {
	f.Helper()
	if err := f.session.(db.Rebuilder).Rebuild(f.ctx, f.stageWith(make([]string, len(table.From.Columns)), table, rows...)); err != nil {
		f.must(f.session.Rollback(f.ctx))
		return err
	}

	f.commit()
	return nil
}

func TestARebuildStopsBeforeItLosesSomething(t *testing.T) {
	harness.LocalCases(t, "SQLite")
	onAllSystems(t, func(f *fixture) {
		f.create(postgresTable("people", 1, "id int", "age varchar(9)"), row("1", `"old"`))
		f.exec("CREATE UNIQUE INDEX one_age ON people (age); CREATE TABLE pets (owner int, FOREIGN KEY (owner) REFERENCES people (id))")

		for name, err := range map[string]error{
			"one_age": f.rebuild(postgresTable("people", 1, "id int", "age int"), row("1", "5"), row("2", "5")),
			"pets":    f.rebuild(postgresTable("people", 1, "age int", "id int"), row("5", "1")),
		} {
			if fault.Classify(err) != fault.ClassPermanent || !strings.Contains(err.Error(), name) {
				f.Errorf("Rebuild returned %v, want a permanent error that names %s", err, name)
			}
		}

		f.want("SELECT age FROM people", "old")
	})
}

func TestDropIndexSparesAUsersIndexOfTheSameName(t *testing.T) {
	harness.LocalCases(t, "SQLite")
	onAllSystems(t, func(f *fixture) {
		table := postgresTable("people", 1, "id int", "age int", "code int")
		f.create(table)
		f.exec("CREATE UNIQUE INDEX once ON people (age)")

		table.From.Indexes = []db.Index{{Name: "once", IsUnique: true, Columns: []string{"code"}}}
		f.alter(table, db.Alteration{Kind: db.DropIndex, Name: "once"})
		if len(must(f.session.Describe(f.ctx, table.Name))(f).Indexes) != 1 {
			f.Error("the index was dropped")
		}
	})
}

func TestReplaceRefusesANullThatTheTableForbids(t *testing.T) {
	harness.LocalCases(t, "SQLite")
	onAllSystems(t, func(f *fixture) {
		f.exec("CREATE TABLE log (line integer PRIMARY KEY)") // SQLite would make up a number
		if err := f.session.Replace(f.ctx, []db.Staged{f.stage(postgresTable("log", 0, "line int"), row("null"))}); !errors.Is(err, db.ErrValue) {
			f.Errorf("Replace returned %v, want ErrValue", err)
		}
	})
}

func TestSQLitePurgesNoTimesThatItCannotOrder(t *testing.T) {
	t.Parallel()
	f, _ := newSQLiteFixture(t)
	table := postgresTable("events", 0, "day date")
	f.create(table)
	f.exec("INSERT INTO events VALUES ('2024-01-05 BC')")

	if count, err := f.session.(db.Purger).Purge(f.ctx, table, []db.Condition{{From: []byte(`"2024-01-01"`)}}); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("Purge returned %d, %v", count, err)
	}
}
