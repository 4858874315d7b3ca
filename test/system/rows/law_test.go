//go:build servers

package rows_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

const (
	routesPerSeed = 10
	// seedsAtOnce keeps the routes within the connections of the shared servers.
	seedsAtOnce = 3
	// announcement is in the warning of a route that can't promise the right rows.
	announcement = "may differ from a fresh copy"
)

// The ways in which a route may end.
const (
	endsEqual   = "equal"
	endsStopped = "stopped, as announced"
	// A route after a topic can't ask the source whether it sends whole rows.
	endsExplained = "stopped or logged after a topic, as explain said"
	endsWarned    = "different, as announced and logged at the record"
	endsWrong     = "WRONG"
)

// An output that applies changes by key ends with the rows that the same steps make of a fresh copy. PostgreSQL
// computes those with a SELECT. Any other end must be announced when the route starts. To repeat a seed of make soak:
//
//	make soak-changes SEED=17 CHANGE_SEEDS=1
//
//tier:soak 3
func TestChangesEndAsAFreshCopy(t *testing.T) {
	forEachSeed(t, func(t *testing.T, random *rand.Rand, stores []store, counts *tally) {
		runHistory(t, newHistory(random), stores, counts)
	})
}

func forEachSeed(t *testing.T, run func(*testing.T, *rand.Rand, []store, *tally)) {
	stores := []store{
		databaseStore(postgresSystem), databaseStore(mysqlSystem), databaseStore(sqliteSystem), databaseStore(mongoSystem),
		clickHouseStore, meilisearchStore(harness.Meilisearch(t)),
	}
	if *allVersions {
		stores = append(stores, openSearchStore(harness.StartOpenSearch(t)))
	}

	// Most of the time goes into the sessions and slots of PostgreSQL. No test of this package crashes it.
	pool := judgeDatabase(t).dialect.(*postgresDatabase).pool
	pool.SetMaxIdleConns(seedsAtOnce)
	for _, statement := range []string{"ALTER SYSTEM SET fsync = off", "SELECT pg_reload_conf()"} {
		_, err := pool.Exec(statement)
		must(t, err)
	}

	counts, places := &tally{counts: map[string]int{}}, make(chan struct{}, seedsAtOnce)
	t.Cleanup(func() { counts.report(t) })

	first := numberFromEnv(t, "MQB_CHANGES_SEED", 1)
	for i := range numberFromEnv(t, "MQB_CHANGES_SEEDS", 3) {
		t.Run(fmt.Sprint(first+i), func(t *testing.T) {
			t.Parallel()
			places <- struct{}{}
			t.Cleanup(func() { <-places })

			run(t, rand.New(rand.NewPCG(uint64(first+i), 0)), stores, counts)
		})
	}
}

// runHistory copies a table, and then applies its changes. It judges the routes after each of these runs.
func runHistory(t *testing.T, h *history, stores []store, counts *tally) {
	h.create(t)

	var routes []*lawRoute
	captures, applies := settings{}, settings{}
	for i := range routesPerSeed {
		r := drawRoute(t, h, fmt.Sprint(h.name, "_", i), stores)
		if routes, captures[r.route] = append(routes, r), r.capture; r.apply != nil {
			applies[r.route] = r.apply
		}
	}

	clusters := []*localCluster{newLocalCluster(t, captures)}
	if len(applies) > 0 {
		clusters = append(clusters, newLocalCluster(t, applies))
	}

	start, ends := runClusters(t, clusters), map[*lawRoute]string{}
	for _, r := range routes {
		start.warnings[r.route] = append(start.warnings[r.route], r.explain(t)...)
		ends[r] = r.judge(t, start, start)
	}

	h.advance(t)
	last := runClusters(t, clusters)

	for _, r := range routes {
		if ends[r] == endsEqual {
			ends[r] = r.judge(t, start, last)
		}

		counts.add(append(r.traits, "routes", ends[r])...)
		if start.announces(r.route) {
			counts.add("with an announcement")
		}
	}

	if t.Failed() {
		t.Logf("the history:\n%s", strings.Join(h.statements, "\n"))
	}
}

// explain sets explanation and isExplained, and returns the warnings that a command prints when it reads the route.
func (r *lawRoute) explain(t *testing.T) (warnings []string) {
	for _, part := range []settings{r.capture, r.apply} {
		if part == nil {
			continue
		}

		text, _ := json.Marshal(settings{"routes": settings{r.route: part}})
		file, err := route.Decode("routes.json", text, builtin.Registry(), route.Options{})
		must(t, err)

		for _, spec := range file.Routes {
			r.explanation += fmt.Sprint(route.Infer(spec, builtin.Registry()))
			r.isExplained = containsAny(r.explanation, "REPLICA IDENTITY FULL", "fresh copy", "made of the source's key")
		}

		warnings = append(warnings, fmt.Sprint(file.Warnings))
	}

	return warnings
}

// runReport has the errors and warnings of one run, by route.
type runReport struct {
	failures map[string]string
	warnings map[string][]string
}

func runClusters(t *testing.T, clusters []*localCluster) *runReport {
	report := &runReport{map[string]string{}, map[string][]string{}}
	for _, cluster := range clusters {
		cluster.log = report
		maps.Copy(report.failures, cluster.run(t, func() {}))
	}

	return report
}

// Write takes a line of the log.
func (r *runReport) Write(line []byte) (int, error) {
	route := gjson.GetBytes(line, "route").Str
	r.warnings[route] = append(r.warnings[route], string(line))

	return len(line), nil
}

func (r *runReport) announces(route string) bool { return r.hasWarned(route, announcement) }

func (r *runReport) hasWarned(route string, texts ...string) bool {
	return containsAny(strings.Join(r.warnings[route], ""), texts...)
}

func containsAny(all string, texts ...string) bool {
	return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(all, text) })
}

// recordWarnings are those of outputs that can't tell an incomplete row from a repeat, or promise no more.
var recordWarnings = []string{"stored without", "only that part", "written as it is", "the old row stays"}

func (r *lawRoute) judge(t *testing.T, start, last *runReport) string {
	failure, difference := last.failures[r.route], ""
	for _, to := range r.replicas {
		difference = cmp.Or(difference, to.compare(t))
	}

	// The copy has whole rows, so nothing excuses a failure there. TestWhatTheJudgeOfFreshCopiesExcuses pins each excuse.
	isExcused := last != start && r.isExplained
	hasStopped := strings.HasPrefix(failure, "quarantined") && strings.Contains(failure, "REPLICA IDENTITY FULL")
	hasLostKey := r.isRelayed && strings.HasPrefix(failure, "quarantined") && strings.Contains(failure, "which is the value of both")
	hasLogged := failure == "" && last.hasWarned(r.route, recordWarnings...)

	switch {
	case failure == "" && difference == "":
		return endsEqual
	case isExcused && start.announces(r.route) && hasStopped:
		return endsStopped
	case isExcused && start.announces(r.route) && hasLogged:
		return endsWarned
	case isExcused && r.apply != nil && (hasStopped && r.source == postgresSystem && !r.logsOldRows || hasLogged || hasLostKey):
		return endsExplained
	}

	text, _ := json.Marshal([]settings{r.capture, r.apply})
	t.Errorf("%s, old rows %t, announced %t, explained %t, after %d commits: %s\nroutes: %s\nlog: %s", strings.Join(r.traits, " "), r.logsOldRows, start.announces(r.route),
		r.isExplained, len(r.statements), cmp.Or(failure, difference), text, last.warnings[r.route])

	return endsWrong
}

// compare returns "" if the replica has the rows of its query.
func (to *replica) compare(t *testing.T) string {
	var want []string
	for _, result := range judgeDatabase(t).query(t, to.query) {
		want = append(want, describeRow(parseRow(t, result[0].String)))
	}

	var extra []string
	for _, got := range describeEach(to.read(), describeRow) {
		if at := slices.Index(want, got); at >= 0 {
			want = slices.Delete(want, at, at+1)
		} else {
			extra = append(extra, got)
		}
	}

	if len(want)+len(extra) == 0 {
		return ""
	}

	return fmt.Sprintf("%s lacks %s, and has %s", to.name, want, extra)
}

// describeRow returns the same text in each system. A null counts as a missing field; TestWhatTheJudgeOfValuesExcuses pins it.
func describeRow(values row) string {
	var texts []string
	for _, name := range slices.Sorted(maps.Keys(values)) {
		v := values[name]
		if object, ok := parseJSON(v.text); ok && v.fields == nil && object.fields != nil {
			v = object
		}

		switch {
		case v.kind == kindNull || name == "_id" || name == markColumn:
		case v.fields != nil:
			texts = append(texts, name+"="+describeRow(v.fields))
		case len(v.text) > 20:
			texts = append(texts, fmt.Sprintf("%s=%.5s…%08x", name, v.text, crc32.ChecksumIEEE([]byte(v.text))))
		default:
			texts = append(texts, name+"="+v.text)
		}
	}

	return "{" + strings.Join(texts, " ") + "}"
}

// tally counts routes by their traits and their ends.
type tally struct {
	mu     sync.Mutex
	counts map[string]int
}

func (c *tally) add(names ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, name := range names {
		c.counts[name]++
	}
}

func (c *tally) report(t *testing.T) {
	for _, name := range slices.Sorted(maps.Keys(c.counts)) {
		t.Logf("%5d %s", c.counts[name], name)
	}

	if err := c.checkExcuses(); err != nil {
		t.Error(err)
	}
}

// checkExcuses fails if the judges have excused so many routes that they prove little.
func (c *tally) checkExcuses() error {
	routes := c.counts["routes"]

	// One seed may have a table that suits few routes.
	if excused := c.counts[endsStopped] + c.counts[endsWarned] + c.counts[endsExplained]; excused > max(min(routes/2, routesPerSeed*2/3), routes/10) {
		return fmt.Errorf("%d of %d routes didn't end with the right rows, which is too many even if they announced it", excused, routes)
	}

	if excused := c.counts[mayReachOthers]; excused > routes*3/4 {
		return fmt.Errorf("%d of %d routes announced that they may reach the rows of others, so the second judge saw too few", excused, routes)
	}

	return nil
}

func TestTooManyExcusedRoutesFailWithAnyNumberOfSeeds(t *testing.T) {
	for _, seeds := range []int{1, 2, 3, 200} {
		for _, excuse := range []string{endsStopped, endsWarned, endsExplained, mayReachOthers} {
			routes := seeds * routesPerSeed
			few, most := &tally{counts: map[string]int{"routes": routes, excuse: routes / 10}}, &tally{counts: map[string]int{"routes": routes, excuse: routes * 4 / 5}}
			if few.checkExcuses() != nil || most.checkExcuses() == nil {
				t.Errorf("%d seeds, %s: a tenth of the routes gives %v, and most give %v", seeds, excuse, few.checkExcuses(), most.checkExcuses())
			}
		}
	}
}
