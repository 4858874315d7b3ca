//go:build servers

package mysqlsource_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/test/harness"
)

func (d *database) problems() []db.Problem {
	d.t.Helper()
	problems, err := d.Check(d.t.Context(), d.name, d.tables())
	d.check(err)
	return problems
}

func TestCheckNamesAllProblemsWithFixesThatWork(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec(`CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE heap (v int) ENGINE = MyISAM;
			CREATE TABLE child (id int PRIMARY KEY, parent int, FOREIGN KEY (parent) REFERENCES parent (id) ON DELETE CASCADE);
			SET GLOBAL binlog_row_metadata = 'MINIMAL', GLOBAL binlog_row_image = 'MINIMAL'`)
		defer d.exec("SET GLOBAL binlog_row_image = 'FULL'")
		d.url = d.server.UserURL(t, d.name, harness.MySQLRights{Database: "SELECT", Server: "REPLICATION CLIENT"})
		d.choose(db.Selection{})

		want := []string{"binlog_row_image", "binlog_row_metadata", "read the binary log", "lock the tables", "MyISAM"}
		problems := d.problems()
		if len(problems) != len(want) {
			t.Fatalf("got %+v", problems)
		}

		for i, problem := range problems {
			if !strings.Contains(problem.What, want[i]) || problem.IsWarning {
				t.Errorf("got %+v, want %s", problem, want[i])
			}

			d.exec(problem.Fix)
		}

		d.choose(db.Selection{})
		if problems := d.problems(); len(problems) > 0 {
			t.Errorf("after the fixes: %+v", problems)
		}

		d.choose(db.Selection{ExcludedColumns: []string{"parent.id"}})
		if problems := d.problems(); len(problems) != 1 || !strings.Contains(problems[0].What, "belongs to its key") {
			t.Errorf("without the key: %+v", problems)
		}
	})
}

func TestCheckWarnsOfAnEnumWithAnEmptyLabel(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t (id int PRIMARY KEY, plain enum('a'), blank enum('a', ''), tags set('a', ''))")
		d.choose(db.Selection{})

		problems := slices.DeleteFunc(d.problems(), func(problem db.Problem) bool { return !strings.Contains(problem.What, "label") })
		if len(problems) != 1 || !problems[0].IsWarning || !strings.Contains(problems[0].What, "blank") {
			t.Errorf("got %+v", problems)
		}
	})
}

func TestUserWhoMayReadOnlySomeColumnsIsAProblem(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.url = d.server.UserURL(t, d.name, harness.MySQLRights{Database: "LOCK TABLES", Server: "REPLICATION SLAVE, REPLICATION CLIENT"})
		user, _, _ := strings.Cut(strings.TrimPrefix(d.url, "mysql://"), ":")
		d.exec("CREATE TABLE t (id int PRIMARY KEY, hidden int); GRANT SELECT (id) ON t TO " + user)
		d.choose(db.Selection{})
		if problems := d.problems(); len(problems) != 2 || !problems[0].IsWarning || !strings.Contains(problems[1].What, "all columns") {
			t.Errorf("got %+v", problems)
		}
	})
}

func TestCheckThatLacksARightNamesTheGrant(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		d.exec("CREATE TABLE t (id int PRIMARY KEY)")
		selection := db.Selection{Tables: []string{"t", "sales.*", "tenant*.orders"}}
		d.choose(selection)

		want := []string{"SELECT ON `sales`.*", "SELECT ON `tenant%`.*", "REPLICATION CLIENT"}
		problems := d.problems()
		if len(problems) != len(want) {
			t.Fatalf("got %+v", problems)
		}

		for i, problem := range problems {
			if !problem.IsWarning || !strings.Contains(problem.Fix, want[i]) {
				t.Errorf("got %+v, want a warning with %s", problem, want[i])
			}

			d.exec(problem.Fix)
		}

		d.choose(selection)
		if problems := d.problems(); len(problems) > 0 {
			t.Errorf("after the grants: %+v", problems)
		}
	})
}
