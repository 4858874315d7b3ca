//go:build servers

package release

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// loggedServer is a database whose dump includes its log of changes, so that stored positions stay valid.
type loggedServer interface {
	// insert adds rows in one transaction. It creates a missing table.
	insert(t *testing.T, table string, first, last int)
	drop(t *testing.T, table string)
	// captureInput returns an input that copies a table and then reads its changes.
	captureInput(table string) string
}

// syncTarget is a server that a sync writes to.
type syncTarget interface {
	rows(t *testing.T, table string) string
}

// Each of these is a table with a reader of its own, and is named after the place at which that was stopped.
var (
	captureTables = []string{"in_copy", "in_transaction"}
	syncTables    = []string{"copying", "indexing", "catching_up", "revealed", "following_log", "waiting", "gone", "refused"}
)

// logReaders are the captures and the syncs of one source. They share a scenario, because a dump with a log is large.
type logReaders struct {
	// source and target are names of servers. Without a target, the syncs write to SQLite.
	source, target string
	captures       []string
}

func logScenarios() []scenario {
	const insideTransaction = `"changes":\d+`
	return []scenario{
		logReaders{"WAL", "POSTGRES", captureTables}.scenario("log-postgres-to-postgres", insideTransaction, `"backfill":\{"table"`),
		logReaders{"BINLOG", "MYSQL", captureTables}.scenario("log-mysql-to-mysql", insideTransaction, `"backfill":\{"table"`),
		logReaders{"BINLOG", "", nil}.scenario("log-mysql-to-sqlite"),
		logReaders{"BINLOG", "CLICKHOUSE", nil}.scenario("log-mysql-to-clickhouse"),
		logReaders{"OPLOG", "OPLOG", captureTables}.scenario("log-mongodb-to-mongodb", aPosition),
	}
}

func (l logReaders) scenario(name string, stores ...string) scenario {
	return scenario{name: name, uses: "$" + l.source + " $" + l.target, begin: l.begin, resume: l.resume, stores: stores, copies: len(l.captures) + len(syncTables)}
}

func (l logReaders) begin(s *site) {
	source := s.servers[l.source].(loggedServer)
	for _, table := range syncTables {
		source.insert(s.t, table, 1, firstRecords)
		l.interruptSync(s, source, table)
	}

	for _, table := range l.captures {
		interruptCapture(s, source, table)
	}

	for _, table := range slices.Concat(syncTables, l.captures) {
		source.insert(s.t, table, firstRecords+1, allRecords)
	}
}

func (l logReaders) resume(s *site, results fixture) {
	for _, table := range l.captures {
		s.ctl(0, nil, ownRun(table)...)
	}

	for _, table := range syncTables {
		results["phases of "+table] = []byte(l.phases(s, table))
		args := l.drainArgs(s, table)
		if table == "refused" {
			args = append(args, "--overwrite")
		}

		s.ctl(0, nil, args...)
		if target, ok := s.servers[l.target].(syncTarget); ok {
			results[table] = []byte(target.rows(s.t, table))
		} else {
			results[table] = []byte(sqliteText(s.t, s.path("target.db"), table))
		}
	}
}

func interruptCapture(s *site, source loggedServer, table string) {
	output := "out-" + table + ".db"
	harness.SQLiteExec(s.t, s.path(output), createOrders)
	route := strings.NewReplacer("file: {path: $DIR/in.jsonl}", source.captureInput(table), "out.db", output, "second: 200", "second: 50").Replace(routeText("", sqliteOutput))
	fleettest.Write(s.t, s.dir, table+".yaml", s.expand(route))

	source.insert(s.t, table, 1, 1)
	if table == "in_transaction" {
		s.ctl(0, nil, ownRun(table)...)
	}

	source.insert(s.t, table, 2, firstRecords)
	s.ctl(-1, killAt("tx.committed@2"), ownRun(table)...)
	if rows := harness.SQLiteValue[int](s.t, s.path(output), "SELECT count(*) FROM orders"); rows <= 1 || rows >= firstRecords {
		s.t.Fatalf("%s was killed after %d rows, which is not in the middle", table, rows)
	}
}

// syncArgs returns the arguments of a command for the sync with this name.
func (l logReaders) syncArgs(s *site, command, name string, more ...string) []string {
	source, target := s.servers[l.source].url(), "sqlite://"+s.path("target.db")
	if l.target == l.source {
		target = strings.Replace(source, "/shop", "/target", 1)
	} else if l.target != "" {
		target = s.servers[l.target].url()
	}

	return slices.Concat(strings.Fields(command), []string{source, target, "--name", name}, more)
}

func (l logReaders) drainArgs(s *site, table string) []string {
	return l.syncArgs(s, "sync", table, "--drain", "--tables", table+"*")
}

// phases returns the phases of the tables of a sync, or "" if the target doesn't have the sync.
func (l logReaders) phases(s *site, name string) string {
	status := runProgram(s.t, s.dir, nil, "mqbctl", l.syncArgs(s, "sync status", name, "-o", "json")...)
	matches := regexp.MustCompile(`"phase": ?"([^"]+)"`).FindAllStringSubmatch(status.stdout, -1)
	return strings.Join(lists.Map(matches, func(match []string) string { return match[1] }), ", ")
}

// interruptSync leaves the sync of a table in the phase that the table is named after.
func (l logReaders) interruptSync(s *site, source loggedServer, table string) {
	drain, phase, second := l.drainArgs(s, table), strings.ReplaceAll(table, "_", " "), table+"_too"
	const unusedID = allRecords + 1
	switch table {
	case "copying", "catching_up":
		// The number of commits before a phase depends on the two systems.
		for commit := 2; ; commit++ {
			s.ctl(-1, killAt(fmt.Sprint("sync.before-commit@", commit)), drain...)
			if l.phases(s, table) == phase {
				return
			}

			runProgram(s.t, s.dir, nil, "mqbctl", l.syncArgs(s, "sync drop", table)...) // there may be nothing to drop
		}
	case "indexing":
		s.ctl(-1, killAt("sync.after-range"), drain...)
	case "revealed":
		s.ctl(-1, killAt("sync.after-reveal"), drain...)
		phase = "catching up"
	case "following_log":
		s.ctl(0, nil, drain...)
		phase = "following"
	case "waiting":
		s.ctl(0, nil, drain...)
		s.ctl(0, nil, l.syncArgs(s, "sync recopy", table, table)...)
		for commit := 1; l.phases(s, table) != phase; commit++ {
			s.ctl(-1, killAt(fmt.Sprint("sync.before-commit@", commit)), drain...)
		}
	case "gone":
		source.insert(s.t, second, unusedID, unusedID)
		s.ctl(0, nil, drain...)
		source.drop(s.t, second)
		s.ctl(0, nil, drain...)
	case "refused":
		// A new table is refused if the target has rows in it already.
		s.ctl(0, nil, drain...)
		source.insert(s.t, second, unusedID, unusedID)
		s.ctl(0, nil, l.drainArgs(s, second)...)
		s.ctl(0, nil, l.syncArgs(s, "sync drop", second)...)
		s.ctl(1, nil, drain...)
	}

	if got := l.phases(s, table); !strings.Contains(got, phase) {
		s.t.Errorf("the sync %s is %q, want %q", table, got, phase)
	}
}
