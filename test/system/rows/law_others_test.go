//go:build servers

package rows_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// reachesOthers is in the warning of a route that can't tell its own rows from those of others.
// TestARouteThatAnnouncesItDeletesTheRowOfAnother pins what such a route does.
const reachesOthers = "even if other writers have stored them"

// mayReachOthers counts these routes.
const mayReachOthers = "announced to reach others"

// Two judges look at routes whose tables have other rows too. The first wants the route's own rows, as in a fresh
// copy. The second wants all rows that the route didn't write untouched, unless it has announced otherwise.
//
// A trigger keeps each version of the source's rows, so PostgreSQL also computes which keys a route may write.
//
//tier:soak
func TestChangesSpareTheRowsOfOthers(t *testing.T) {
	forEachSeed(t, func(t *testing.T, random *rand.Rand, stores []store, counts *tally) {
		h := newHistory(random)
		if h.hasTruncates = h.oneIn(2); h.source == mongoSystem { // its history has no changed keys and no truncates
			h.source = postgresSystem
		}

		h.create(t)
		h.keepVersions(t)

		// Most routes go into the databases, which can spare rows.
		n := &neighborhood{history: h, stores: slices.Concat(stores, stores[:4], stores[:4])}
		for n.count < routesPerSeed {
			pick(h.Rand, n.addRivals, n.addRivals, n.addOutsideWriter, n.addArchive, n.addWriteBack)(t)
		}

		n.run(t, counts)
	})
}

// keepVersions adds a table with the rows that the next commits write, and those whose keys they move or delete.
// MySQL doesn't log an update that changes nothing.
func (h *history) keepVersions(t *testing.T) {
	key := namesOf(keyOf(h.fields))
	judgeDatabase(t).execute(t, fmt.Sprintf(`CREATE TABLE %[1]s_versions (fate text, LIKE %[1]s);
		CREATE FUNCTION %[1]s_keep() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			INSERT INTO %[1]s_versions SELECT 'written', NEW.* WHERE TG_OP = 'INSERT' OR TG_OP = 'UPDATE' AND (%[4]t OR NEW::text <> OLD::text)
				UNION ALL SELECT 'moved', OLD.* WHERE TG_OP = 'UPDATE' AND (OLD.%[2]s) <> (NEW.%[3]s)
				UNION ALL SELECT 'deleted', OLD.* WHERE TG_OP = 'DELETE';
			RETURN NULL;
		END $$;
		CREATE TRIGGER keep AFTER INSERT OR UPDATE OR DELETE ON %[1]s FOR EACH ROW EXECUTE FUNCTION %[1]s_keep()`,
		h.name, strings.Join(key, ", OLD."), strings.Join(key, ", NEW."), h.source != mysqlSystem))
	t.Cleanup(func() {
		judgeDatabase(t).execute(t, "DROP FUNCTION "+h.name+"_keep CASCADE", "DROP TABLE "+h.name+"_versions")
	})
}

// neighborhood has the routes of one history. Each of its two clusters knows nothing of the other.
type neighborhood struct {
	*history
	stores []store
	turns  [2][]*neighbor
	count  int
	// twins are tables that get the statements of the history too.
	twins []string
}

// neighbor is a route with its table.
type neighbor struct {
	*lawRoute
	to *replica
	// filter is the SQL of its condition.
	filter string
	// expect is called before the route runs, and returns the judge of the rows after that.
	expect func(t *testing.T, before keyedRows) (judge func(after keyedRows, isExcused bool) []string)
}

// keyedRows has the result of describeRow for each key.
type keyedRows map[string]string

func (r *neighbor) byKey(rows []row) keyedRows {
	keyed := keyedRows{}
	for _, values := range rows {
		keyed[strings.Join(describeEach(keyOf(r.fields), func(f field) string { return values[f.name].text }), " ")] = describeRow(values)
	}

	return keyed
}

// selectRows returns what the route's steps make of the source's rows. A suffix names another table.
func (r *neighbor) selectRows(t *testing.T, suffix string, conditions ...string) keyedRows {
	var rows []row
	for _, result := range judgeDatabase(t).query(t, strings.Replace(r.query(conditions...), " FROM "+r.name, " FROM "+r.name+suffix, 1)) {
		rows = append(rows, parseRow(t, result[0].String))
	}

	return r.byKey(rows)
}

func (r *neighbor) writtenRows(t *testing.T) keyedRows {
	return r.selectRows(t, "_versions", "fate = 'written'", r.filter)
}

func (n *neighborhood) run(t *testing.T, counts *tally) {
	var clusters []*localCluster
	for _, turn := range n.turns {
		routes := settings{}
		for _, r := range turn {
			routes[r.route] = r.capture
		}

		if len(routes) > 0 {
			clusters = append(clusters, newLocalCluster(t, routes))
		}
	}

	start := runClusters(t, clusters)

	// Short rounds leave some rows alone, and move others only once.
	for round := range 2 {
		n.change(t, n.hasTruncates && round == 1)
		for _, turn := range n.Perm(len(clusters)) {
			n.runTurn(t, clusters[turn], n.turns[turn], start)
		}
	}

	for _, r := range slices.Concat(n.turns[:]...) {
		if r.expect != nil {
			if counts.add(append(r.traits, "routes")...); start.hasWarned(r.route, reachesOthers) {
				counts.add(mayReachOthers)
			}
		}
	}

	if t.Failed() {
		t.Logf("the history:\n%s", strings.Join(n.statements, "\n"))
	}
}

func (n *neighborhood) change(t *testing.T, truncates bool) {
	judgeDatabase(t).execute(t, "DELETE FROM "+n.name+"_versions")

	statements := repeat(4+n.IntN(8), n.history.change)
	if truncates {
		statements = slices.Concat([]string{"TRUNCATE " + n.name}, repeat(keyValues/2, n.insert), statements)
	}

	n.commit(t, statements)
	for _, twin := range n.twins {
		n.repeatIn(t, twin, statements)
	}
}

func (n *neighborhood) repeatIn(t *testing.T, twin string, statements []string) {
	n.source.connect(t).source.(*sqlDatabase).execute(t, describeEach(statements, func(s string) string { return strings.Replace(s, n.name, twin, 1) })...)
}

// runTurn runs and judges the routes of one cluster. It adds their warnings to said.
func (n *neighborhood) runTurn(t *testing.T, cluster *localCluster, routes []*neighbor, said *runReport) {
	judges := map[*neighbor]func(keyedRows, bool) []string{}
	for _, r := range routes {
		if r.expect != nil {
			judges[r] = r.expect(t, r.byKey(r.to.read()))
		}
	}

	report := runClusters(t, []*localCluster{cluster})
	for r, judge := range judges {
		said.warnings[r.route] = append(said.warnings[r.route], report.warnings[r.route]...)
		if faults := judge(r.byKey(r.to.read()), said.hasWarned(r.route, reachesOthers)); faults != nil || report.failures[r.route] != "" {
			t.Errorf("%s, old rows %t, after %d commits: %s %s\nroute: %v\nlog: %s", strings.Join(r.traits, " "), n.logsOldRows, len(n.statements),
				strings.Join(faults, "; "), report.failures[r.route], r.capture, report.warnings[r.route])
		}
	}
}

// judgeOthers is the second judge. It names the rows of others that have changed, apart from those with some keys.
func judgeOthers(others, after keyedRows, except ...keyedRows) (faults []string) {
	for key, values := range others {
		if after[key] != values && !slices.ContainsFunc(except, func(rows keyedRows) bool { return rows[key] != "" }) {
			faults = append(faults, fmt.Sprintf("second judge: it didn't write %s, but left %q", values, after[key]))
		}
	}

	return faults
}

// judgeOwn is the first judge. It names the rows of a fresh copy that are missing, and those that belong to nobody.
func judgeOwn(own, others, after keyedRows) (faults []string) {
	for key, values := range own {
		if after[key] != values {
			faults = append(faults, fmt.Sprintf("first judge: %s is %q", values, after[key]))
		}
	}

	for key, values := range after {
		if own[key] == "" && others[key] != values {
			faults = append(faults, "first judge: "+values+" stays")
		}
	}

	return faults
}
