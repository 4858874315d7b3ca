//go:build servers

package dbsync

import (
	"context"
	_ "embed"
	"net/url"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/test/harness"
)

//go:embed testdata/mysql_schema.sql
var mysqlSchema string

// mysqlMove is a sync that ends with finish.
type mysqlMove struct {
	*mysqlPair
	from, to         *harness.MySQLAccess
	fromName, toName string
}

// withinMySQL runs a test on MySQL and on MariaDB.
func withinMySQL(t *testing.T, test func(t *testing.T, m *mysqlMove)) {
	t.Parallel()
	for name, server := range map[string]*harness.MySQLAccess{"MySQL": &harness.MySQL(t).MySQLAccess, "MariaDB": &harness.MariaDB(t).MySQLAccess} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newMySQLMove(t, server, server))
		})
	}
}

func newMySQLMove(t *testing.T, from, to *harness.MySQLAccess) *mysqlMove {
	m := &mysqlMove{from: from, to: to, fromName: from.NewDatabase(t), toName: to.NewDatabase(t)}
	m.mysqlPair = &mysqlPair{
		source: from.Connect(t, m.fromName), target: to.Connect(t, m.toName),
		pair: newPair(t, from.URL(m.fromName), to.URL(m.toName)),
	}
	m.change("SET GLOBAL binlog_row_metadata = 'FULL'")
	return m
}

func (m *mysqlMove) changeTarget(statements string) {
	m.t.Helper()
	harness.MariaDBExec(m.t, m.target, statements)
}

// useOrdinaryUsers leaves the sync only the rights of the manual.
func (m *mysqlMove) useOrdinaryUsers() {
	m.SourceURL, m.TargetURL = m.from.UserURL(m.t, m.fromName, printedRights(m.t, "source")), m.to.UserURL(m.t, m.toName, printedRights(m.t, "target"))
}

func (m *mysqlMove) must(use func(*replica.Sync) error) {
	m.t.Helper()
	if err := m.with(use); err != nil {
		m.t.Fatal(err)
	}
}

func (m *mysqlMove) refusals() (problems []db.Problem) {
	m.must(func(s *replica.Sync) (err error) {
		problems, err = s.Check(m.t.Context())
		return err
	})
	return slices.DeleteFunc(problems, func(problem db.Problem) bool { return problem.IsWarning })
}

// askForFullSchema runs the fixes that the check prints. Only the first of them let it see all objects.
func (m *mysqlMove) askForFullSchema() {
	m.useOrdinaryUsers()
	m.Choices.Schema = db.SchemaFull
	for range 2 {
		for _, problem := range m.refusals() {
			if problem.IsInSource {
				m.change(problem.Fix)
			} else {
				m.changeTarget(problem.Fix)
			}
		}
	}
}

// tryFinish is interrupted before the first statement that stopsAt accepts.
func (m *mysqlMove) tryFinish(stopsAt func(statement string) bool) (mismatches []db.Mismatch, err error) {
	ctx, cancel := context.WithTimeout(m.t.Context(), patience)
	defer cancel()

	err = m.with(func(s *replica.Sync) (err error) {
		mismatches, err = s.Finisher().Finish(ctx, finish.Options{
			Drain:  func(context.Context) (int64, error) { return 0, m.tryDrain() },
			Verify: func(context.Context) error { (&verifiedPair{pair: m.pair}).wantClean(); return nil },
			OnStep: func(statement string) {
				if m.t.Log(statement); stopsAt(statement) {
					cancel()
				}
			},
		})
		return err
	})
	return mismatches, err
}

func (m *mysqlMove) compare() (mismatches []db.Mismatch) {
	m.must(func(s *replica.Sync) (err error) {
		mismatches, err = s.Schema().CompareSchemas(m.t.Context())
		return err
	})
	return mismatches
}

// finishLeaving wants that some differences remain, and that the comparison has said so before.
func (m *mysqlMove) finishLeaving(want ...string) {
	m.t.Helper()
	m.drain()
	m.wantMismatches(finish.Unplanned(m.compare()), want...)

	remaining, err := m.tryFinish(func(string) bool { return false })
	if err != nil {
		m.t.Fatal("finish:", err)
	}

	m.wantMismatches(remaining, want...)
}

// wantMismatches takes sentences without their reasons, in which the target's database is called db.
func (m *mysqlMove) wantMismatches(mismatches []db.Mismatch, want ...string) {
	m.t.Helper()
	var got []string
	for _, mismatch := range mismatches {
		what, _, _ := strings.Cut(mismatch.What, ":")
		got = append(got, strings.ReplaceAll(mismatch.Object, m.toName, "db")+" "+what)
	}

	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		m.t.Errorf("got  %q\nwant %q\n%+v", got, want, mismatches)
	}
}

// wantOwnerInCharge drops the sync's user in the target, and dumps the database as a user with rights only there.
func (m *mysqlMove) wantOwnerInCharge() {
	m.t.Helper()
	own, _ := url.Parse(m.TargetURL)
	m.changeTarget("DROP USER " + own.User.Username())

	m.TargetURL = m.to.UserURL(m.t, m.toName, harness.MySQLRights{Database: "ALL"})
	owner, _ := url.Parse(m.TargetURL)
	if dump := m.runDump(m.to, owner.User, "--events", "--single-transaction", "--no-tablespaces", m.toName); strings.Contains(dump, "`"+own.User.Username()+"`@") {
		m.t.Error("the sync's user has become a definer")
	}
}

// wantSameDumps lets mariadb-dump and the grant tables judge.
func (m *mysqlMove) wantSameDumps() {
	m.t.Helper()
	if source, target := m.dump(m.from, m.fromName), m.dump(m.to, m.toName); !slices.Equal(source, target) {
		for min(len(source), len(target)) > 0 && source[0] == target[0] {
			source, target = source[1:], target[1:]
		}

		m.t.Errorf("the dumps differ from here:\nsource %.900q\ntarget %.900q", strings.Join(source, "\n"), strings.Join(target, "\n"))
	}

	const rights = `(SELECT db, user, concat(select_priv, insert_priv, execute_priv, grant_priv) AS held FROM mysql.db
		UNION SELECT db, user, concat(table_name, table_priv) FROM mysql.tables_priv UNION SELECT db, user, concat(column_name, column_priv) FROM mysql.columns_priv
		UNION SELECT db, user, concat(routine_name, proc_priv) FROM mysql.procs_priv) rights WHERE db = DATABASE() AND user LIKE '%app'`
	m.wantSame(rights, "user, held")
	m.wantSame("information_schema.triggers WHERE trigger_schema = DATABASE()", "trigger_name, action_order")
}

func (m *mysqlMove) dump(server *harness.MySQLAccess, database string) []string {
	output := m.runDump(server, url.UserPassword("mqb", harness.MariaDBPassword),
		"--no-data", "--routines", "--events", "--skip-comments", "--skip-lock-tables", "--ignore-table="+database+"."+db.StateTable, "--databases", database)

	// A new name is quoted, as TestOnlyTheNamesOfDatabasesAreTranslated pins, and MySQL may keep the semicolon after a body.
	return strings.Split(strings.NewReplacer(m.toName, "db", m.fromName, "db", "`", "", `"`, "", ";", "", " ", "").Replace(output), "\n")
}

func (m *mysqlMove) runDump(server *harness.MySQLAccess, user *url.Userinfo, args ...string) string {
	harness.Install(m.t, "mariadb-client")
	login := []string{"--no-defaults", "--host=127.0.0.1", "--port=" + strconv.Itoa(server.Port), "--user=" + user.Username()}
	command := exec.CommandContext(m.t.Context(), "mariadb-dump", append(login, args...)...)
	password, _ := user.Password()
	command.Env = append(command.Environ(), "MYSQL_PWD="+password)
	output, err := command.CombinedOutput()
	if err != nil {
		m.t.Fatalf("mariadb-dump: %v\n%s", err, output)
	}

	return string(output)
}
