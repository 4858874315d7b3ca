//go:build servers

package mysqlsource_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/test/harness"
)

func (db *database) problems() []db.Problem {
	db.t.Helper()
	problems, err := db.Check(db.t.Context(), db.name, db.tables())
	db.check(err)
	return problems
}

func TestCheckNamesAllProblemsWithFixesThatWork(t *testing.T) {
	onBoth(t, func(t *testing.T, db *database) {
		db.exec(`CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE heap (v int) ENGINE = MyISAM;
			CREATE TABLE child (id int PRIMARY KEY, parent int, FOREIGN KEY (parent) REFERENCES parent (id) ON DELETE CASCADE);
			SET GLOBAL binlog_row_metadata = 'MINIMAL', GLOBAL binlog_row_image = 'MINIMAL'`)
		defer db.exec("SET GLOBAL binlog_row_image = 'FULL'")
		db.url = db.server.UserURL(t, db.name, harness.MySQLRights{Database: "SELECT"})
		db.choose(db.Selection{})

		want := []string{"binlog_row_image", "binlog_row_metadata", "read the binary log", "lock the tables", "CASCADE", "MyISAM"}
		if !db.isMariaDB { // it logs cascades
			want = append(want[:4], want[5])
		}

		problems := db.problems()
		if len(problems) != len(want) {
			t.Fatalf("got %+v", problems)
		}

		for i, problem := range problems {
			if !strings.Contains(problem.What, want[i]) || problem.IsWarning {
				t.Errorf("got %+v, want %s", problem, want[i])
			}

			db.exec(problem.Fix)
		}

		db.choose(db.Selection{})
		if problems := db.problems(); len(problems) > 0 {
			t.Errorf("after the fixes: %+v", problems)
		}

		db.choose(db.Selection{ExcludedColumns: []string{"parent.id"}})
		if problems := db.problems(); len(problems) != 1 || !strings.Contains(problems[0].What, "belongs to its key") {
			t.Errorf("without the key: %+v", problems)
		}
	})
}

func TestUserWhoMayReadOnlySomeColumnsIsAProblem(t *testing.T) {
	onBoth(t, func(t *testing.T, db *database) {
		db.url = db.server.UserURL(t, db.name, harness.MySQLRights{Database: "LOCK TABLES", Server: "REPLICATION SLAVE"})
		user, _, _ := strings.Cut(strings.TrimPrefix(db.url, "mysql://"), ":")
		db.exec("CREATE TABLE t (id int PRIMARY KEY, hidden int); GRANT SELECT (id) ON t TO " + user)
		db.choose(db.Selection{})
		if problems := db.problems(); len(problems) != 2 || !problems[0].IsWarning || !strings.Contains(problems[1].What, "all columns") {
			t.Errorf("got %+v", problems)
		}
	})
}

func TestCascadeThatIsAddedLaterStopsTheCopy(t *testing.T) {
	db := newDatabase(t, &harness.MariaDB(t).MySQLAccess)
	db.exec("CREATE TABLE t (id int PRIMARY KEY, parent int)")
	db.follow(db.now()).expect("ALTER TABLE t ADD FOREIGN KEY (parent) REFERENCES t (id) ON DELETE SET NULL", "rewritten t")
	if _, err := db.Snapshot(t.Context(), db.tables(), 1); fault.Classify(err) != fault.ClassPermanent || !strings.Contains(err.Error(), "DROP FOREIGN KEY") {
		t.Errorf("got %v", err)
	}
}
