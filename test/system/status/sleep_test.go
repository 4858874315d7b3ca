//go:build servers

package status

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/lease"
)

// awake is how many idle files a node keeps running. turns is how many more it starts at once.
const awake, turns = 128, 512

// folder is a world whose route r reads the files of a directory. Each line differs from all others.
type folder struct {
	*world
	dir     string
	written int
}

func inFolder(t *testing.T, run func(f *folder)) {
	inWorld(t, 0, func(w *world) {
		w.lines = map[string]int{}
		run(&folder{world: w, dir: w.t.TempDir()})
	})
}

func (f *folder) applyFiles(inputKeys, routeKeys string) {
	f.t.Helper()
	if !strings.Contains(routeKeys, "output:") {
		routeKeys += ", output: {database: {}}"
	}

	f.applyRoute("r", fmt.Sprintf(`input: {file: {path: "%s/*.txt", format: raw%s}}%s`, f.dir, inputKeys, routeKeys))
}

func (f *folder) path(number int) string {
	return filepath.Join(f.dir, fmt.Sprintf("f%04dx.txt", number))
}

func (f *folder) append(number int, text string) {
	f.t.Helper()
	file, err := os.OpenFile(f.path(number), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	f.must(err)
	_, err = file.WriteString(text)
	f.must(err)
	f.must(file.Close())
}

// addLines adds a line to each file of a range.
func (f *folder) addLines(from, to int) {
	for number := from; number < to; number++ {
		f.written++
		f.append(number, strconv.Itoa(f.written)+"\n")
	}
}

// wantLines checks that the database has got each line so many times.
func (f *folder) wantLines(times int) {
	f.t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	for line := 1; line <= f.written; line++ {
		if got := f.lines[strconv.Itoa(line)]; got != times {
			f.t.Fatalf("line %d of %d arrived %d times, want %d", line, f.written, got, times)
		}
	}
}

func (w *world) countKeys(prefix string) int {
	w.t.Helper()
	kvs, _, err := w.store.Client().List(w.t.Context(), prefix)
	w.must(err)
	return len(kvs)
}

func (w *world) wantAwake(want int) {
	w.t.Helper()
	if owners, assignments := w.countKeys(w.keys.Owners("r")), w.countKeys(w.keys.Assignments("r")); owners != want || assignments != want {
		w.t.Fatalf("%d owners and %d assignments, want %d", owners, assignments, want)
	}
}

// scrape returns the sum of the records that a node has written, and its number of series with a route.
func (w *world) scrape(node string) (written, series int) {
	w.t.Helper()
	runner, recorder := w.nodes[node].actors.Load(), httptest.NewRecorder()
	api.Metrics(runner.Runs, runner.Idle).ServeHTTP(recorder, httptest.NewRequestWithContext(w.t.Context(), http.MethodGet, "/metrics", nil))
	for line := range strings.Lines(recorder.Body.String()) {
		if strings.Contains(line, `route="`) {
			series++
		}

		if strings.HasPrefix(line, "mqb_records_total") && strings.Contains(line, `result="written"`) {
			n, err := strconv.Atoi(strings.Fields(line)[1])
			w.must(err)
			written += n
		}
	}

	return written, series
}

// passAndWatchSums lets time pass, and fails if a sum over the route falls.
func (w *world) passAndWatchSums(node string, d time.Duration) {
	w.t.Helper()
	var inMetrics int
	var inRoutes int64
	for end := time.Now().Add(d); time.Now().Before(end); w.pass(700 * time.Millisecond) {
		scraped, _ := w.scrape(node)
		listed := w.route(node).Written
		if scraped < inMetrics || listed < inRoutes {
			w.t.Fatalf("written fell from %d to %d in the metrics, or from %d to %d in the routes", inMetrics, scraped, inRoutes, listed)
		}

		inMetrics, inRoutes = scraped, listed
	}
}

func (w *world) sleepers(node string) []api.Lease {
	return slices.DeleteFunc(w.leases(node), func(l api.Lease) bool { return !l.Asleep })
}

func (f *folder) numberOf(l api.Lease) (number int) {
	_, err := fmt.Sscanf(filepath.Base(l.Partition), "f%4dx.txt", &number)
	f.must(err)
	return number
}

func (w *world) doctor(node, check string) []api.Check {
	return slices.DeleteFunc(get[api.Report](w, node, "doctor").Checks, func(c api.Check) bool { return c.Check != check })
}

// startIdle starts a node with so many files that 20 sleep.
func (f *folder) startIdle(routeKeys string) {
	f.t.Helper()
	f.addLines(0, awake+20)
	f.start("a")
	f.applyFiles("", routeKeys)
	f.pass(12 * time.Second)
	f.wantAwake(awake)
}

func TestIdleFilesSleepUntilTheyChange(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.addLines(0, 50)
		f.start("a")
		f.applyFiles("", "")
		f.pass(12 * time.Second)
		f.wantAwake(50)

		f.addLines(50, 50+awake)
		f.passAndWatchSums("a", 12*time.Second)
		f.wantAwake(awake)
		sleepers := f.sleepers("a")
		if last := sleepers[len(sleepers)-1]; len(sleepers) != 50 || f.numberOf(last) != 49 || last.State != lease.StateDone || last.Position != "1" || last.Written != 1 {
			f.t.Fatalf("%d sleep, want the 50 oldest; the last is %+v", len(sleepers), last)
		}

		if written, series := f.scrape("a"); written != f.written || series > 16*(awake+1) {
			f.t.Errorf("the metrics have %d of %d records in %d series", written, f.written, series)
		}

		if r := f.route("a"); r.State != lease.StateDone || r.Trouble != nil || r.Asleep != 50 || r.Written != int64(f.written) {
			f.t.Errorf("route: %+v", r)
		}

		f.addLines(7, 8)
		f.pass(6 * time.Second)
		f.wantLines(1)
	})
}

func TestGrowingLogsStayAwake(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.startIdle("")
		for range 3 {
			f.addLines(0, awake+20)
			f.pass(7 * time.Second)
			f.wantAwake(awake + 20)
		}

		f.pass(time.Minute)
		f.wantAwake(awake)
		f.wantLines(1)
	})
}

func TestFilesWithSeveralOutputsSleep(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.startIdle(", output: {fanout: [{name: one, database: {}}, {name: two, database: {}, middlewares: [{buffer: {max_messages: 10, max_delay_ms: 50}}]}]}")
		f.addLines(0, awake+20)
		f.pass(6 * time.Second)
		f.wantLines(2)
	})
}

func TestDeletedFilesRetire(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.start("a")
		f.applyFiles(", delete: true", "")
		f.pass(time.Second)
		for from := 0; from < 300; from += 100 {
			f.addLines(from, from+100)
			f.passAndWatchSums("a", 15*time.Second)
		}

		f.wantLines(1)
		f.wantAwake(0)
		for _, prefix := range []string{f.keys.Partitions(), f.keys.AllHistories(), f.keys.AllRetired()} {
			if n := f.countKeys(prefix); n != 1 {
				f.t.Errorf("%d keys in %s, want 1", n, prefix)
			}
		}

		rows := f.leases("a")
		if len(rows) != 101 || f.numberOf(rows[1]) < 200 || rows[1].State != lease.StateDone || rows[1].Written != 1 {
			f.t.Errorf("%d rows, want the last partition and 100 retired ones: %+v", len(rows), rows[1])
		}

		written, series := f.scrape("a")
		if r := f.route("a"); r.Written != 300 || r.Partitions != 1 || written != 300 || series > 16 || f.countKeys(f.keys.AllTotals()) != 2 {
			f.t.Errorf("the metrics have %d records in %d series, and the route is %+v", written, series, r)
		}

		if checks := f.doctor("a", "file-names"); len(checks) != 1 || !strings.Contains(checks[0].Detail, "299 deleted files") {
			f.t.Errorf("doctor: %+v", checks)
		}

		f.must(f.catalog.Delete(f.t.Context(), "r"))
		if n := f.countKeys(f.keys.AllRetired()) + f.countKeys(f.keys.AllTotals()); n != 0 {
			f.t.Errorf("the deleted route left %d keys", n)
		}
	})
}

func TestDoctorWarnsOfManyRetiredNames(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.start("a")
		f.applyFiles("", "")
		f.pass(time.Second)
		_, err := f.store.Client().Txn(f.t.Context(), nil, []lease.Op{lease.Put(f.keys.Retired(f.route("a").UID), lease.Encode(lease.Retired{Names: 50_000}))})
		f.must(err)

		if checks := f.doctor("a", "file-names"); len(checks) != 1 || checks[0].Verdict != api.VerdictWarn || !strings.Contains(checks[0].Advice, "file://") {
			f.t.Errorf("doctor: %+v", checks)
		}
	})
}

func TestBrieflyEmptyMountIsNotReadAgain(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.startIdle("")
		away := f.dir + ".away"
		f.must(os.Rename(f.dir, away))
		f.must(os.Mkdir(f.dir, 0o700))
		f.pass(20 * time.Second)
		if n := f.countKeys(f.keys.Partitions()); n != 1 {
			f.t.Fatalf("%d partitions of an empty folder", n)
		}

		f.must(os.Remove(f.dir))
		f.must(os.Rename(away, f.dir))
		f.addLines(0, 5)
		f.pass(15 * time.Second)
		f.wantLines(1)
		if r := f.route("a"); r.Trouble != nil || r.Partitions != awake+20 || r.Written != int64(f.written) {
			f.t.Errorf("route: %+v", r)
		}
	})
}

func TestMissingFolderRetiresNothing(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.startIdle("")
		f.must(os.RemoveAll(f.dir))
		f.pass(30 * time.Second)
		if r := f.route("a"); r.Partitions != awake+20 || r.Error == "" {
			f.t.Errorf("route: %+v", r)
		}
	})
}

func TestChangesOfTheRouteWakeSleepers(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.startIdle("")
		sleeper := f.sleepers("a")[0]
		_, err := f.catalog.Reset(f.t.Context(), "r", sleeper.Partition)
		f.must(err)
		f.pass(6 * time.Second)
		if line := strconv.Itoa(f.numberOf(sleeper) + 1); f.lines[line] != 2 {
			f.t.Fatalf("the line of a sleeper that was reset arrived %d times", f.lines[line])
		}

		clear(f.lines)
		_, err = f.catalog.Reset(f.t.Context(), "r", "")
		f.must(err)
		f.pass(10 * time.Second)
		f.wantLines(1)
		f.wantAwake(awake)
	})
}

// passInTurns lets time pass, and fails if too many partitions are awake.
func (f *folder) passInTurns(d time.Duration) {
	f.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		if f.pass(100 * time.Millisecond); f.countKeys(f.keys.Assignments()) > awake+turns {
			f.t.Fatalf("%d partitions are awake at once", f.countKeys(f.keys.Assignments()))
		}
	}
}

// Hazard: a file that waits for its turn is shown as done, or is left out by a route that runs once.
func TestQueuedFilesAreNotDone(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.addLines(0, turns+10)
		f.start("a")
		f.applyFiles("", ", exit_on_empty: true")
		f.pass(400 * time.Millisecond)
		f.wantAwake(turns)

		last := f.leases("a")[turns+9]
		if r := f.route("a"); last.State != lease.StateAcquiring || last.Broken || last.Asleep || r.State == lease.StateDone || r.Trouble != nil {
			f.t.Errorf("the last file: %+v\nits route: %+v", last, r)
		}

		f.kill("a")
		f.pass(f.ttl + time.Second)
		f.start("a")
		f.must(f.nodes["a"].Wait(f.t.Context(), "r"))
		if len(f.lines) != f.written {
			f.t.Errorf("Wait has returned after %d of %d lines", len(f.lines), f.written)
		}
	})
}

func TestQueuedFileThatIsDeletedIsAGap(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.addLines(0, turns+10)
		f.start("a")
		f.applyFiles("", "")
		f.pass(400 * time.Millisecond)
		f.must(os.Remove(f.path(turns + 9)))
		f.pass(10 * time.Second)

		if last := f.leases("a")[turns+9]; !strings.Contains(last.Reason, "deleted before it was read") {
			f.t.Errorf("a queued file that was deleted: %+v", last)
		}
	})
}

func TestFilesStartAndWakeInGroups(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.addLines(0, awake+turns+100)
		f.start("a")
		f.applyFiles("", "")
		f.passInTurns(6 * time.Second)
		f.wantAwake(awake)
		f.wantLines(1)

		f.applyFiles("", ", batch_size: 7")
		f.passInTurns(10 * time.Second)
		if slices.ContainsFunc(f.leases("a"), func(l api.Lease) bool { return l.Epoch != 2 }) {
			f.t.Error("not each file has run once with the new generation")
		}
	})
}

func TestStartChecksTheRecordsOfSleepers(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.startIdle("")
		sleeper, uid := f.sleepers("a")[0], f.route("a").UID
		f.kill("a")
		key := checkpoint.Key{Cluster: "mqb", RouteUID: uid, Partitioning: "1", Partition: sleeper.Partition, Leg: "out"}
		_, err := f.store.Client().Txn(f.t.Context(), nil, []lease.Op{lease.Delete(f.keys.Checkpoints() + key.String())})
		f.must(err)

		f.pass(f.ttl + time.Second)
		f.start("a")
		f.pass(10 * time.Second)
		if r := f.route("a"); r.Trouble == nil || r.Trouble.Kind != "regressed" {
			f.t.Errorf("a lost record went unnoticed: %+v", r)
		}

		if sleepers := f.sleepers("a"); len(sleepers) != 19 || slices.ContainsFunc(sleepers, func(l api.Lease) bool { return l.Epoch != 1 }) {
			f.t.Errorf("the start has woken others: %+v", sleepers)
		}
	})
}

func TestNothingSleepsBesideAnOlderNode(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.startIdle("")
		_, err := f.store.Client().Txn(f.t.Context(), nil, []lease.Op{lease.Put(f.keys.Node("old"), lease.Encode(lease.Node{Name: "old"}))})
		f.must(err)
		f.must(os.Remove(f.path(awake + 19)))
		f.pass(15 * time.Second)
		f.wantAwake(awake + 20)
	})
}

func TestSleepersOfADeadNodeAreReported(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.startIdle("")
		f.kill("a")
		f.start("b")
		f.pass(20 * time.Second)
		rows := slices.DeleteFunc(f.leases("b"), func(l api.Lease) bool { return !strings.HasPrefix(l.Partition, "a/") || !l.Broken })
		if len(rows) != awake+20 || len(f.nodes["b"].Status().Unplaced) != awake+20 {
			f.t.Errorf("%d of its partitions are broken, and %d unplaced", len(rows), len(f.nodes["b"].Status().Unplaced))
		}
	})
}

func TestWaitCountsSleepersAsDone(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.startIdle(", exit_on_empty: true")
		f.must(f.nodes["a"].Wait(f.t.Context(), "r"))

		// Only a start reads such a route again, and Wait must not return before.
		f.addLines(0, awake+20)
		f.pass(10 * time.Second)
		if len(f.lines) != awake+20 {
			f.t.Fatalf("%d lines before the restart", len(f.lines))
		}

		f.kill("a")
		f.pass(f.ttl + time.Second)
		f.start("a")
		f.must(f.nodes["a"].Wait(f.t.Context(), "r"))
		f.wantLines(1)

		for number := range awake + 20 {
			f.must(os.Remove(f.path(number)))
		}

		f.pass(25 * time.Second)
		f.wantAwake(0)
		f.must(f.nodes["a"].Wait(f.t.Context(), "r"))
	})
}

func TestLastRowWithoutALineEndIsShown(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.append(0, "half")
		f.append(9999, "half")
		f.start("a")
		f.applyFiles("", "")
		f.pass(2 * time.Second)
		if r := f.route("a"); r.Trouble != nil {
			f.t.Errorf("a writer may be in the middle of the line: %+v", r.Trouble)
		}

		f.addLines(1, awake)
		f.pass(12 * time.Second)
		waiting := slices.DeleteFunc(f.leases("a"), func(l api.Lease) bool { return l.Waits == "" })
		if len(waiting) != 2 || waiting[0].Asleep == waiting[1].Asleep || waiting[0].Broken {
			f.t.Fatalf("want one that sleeps and one that doesn't: %+v", waiting)
		}

		if trouble := f.route("a").Trouble; trouble == nil || trouble.Stopped || !strings.Contains(trouble.Next, waiting[0].Waits[1:20]) {
			f.t.Errorf("trouble: %+v", trouble)
		}

		if checks := f.doctor("a", "route"); len(checks) != 1 || checks[0].Verdict != api.VerdictWarn || checks[0].Advice != waiting[0].Waits {
			f.t.Errorf("doctor: %+v", checks)
		}
	})
}

func TestRouteKeepsItsConnectionsAndStepsBetweenFiles(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.start("a")
		f.applyRoute("r", fmt.Sprintf(`output: {database: {}}, input: {file: {path: "%s/*.txt", format: raw, delete: true},
			middlewares: [{deduplication: {store: "memory://seen", ttl_seconds: 3600, key: "${payload:id}"}}]}`, f.dir))
		for number := range 3 {
			f.append(number, `{"id":1}`+"\n")
			f.pass(20 * time.Second)
			f.wantAwake(0)
		}

		if n := f.sinks.Load(); n != 1 {
			f.t.Errorf("three files have created the output %d times", n)
		}

		entry, err := f.catalog.Get(f.t.Context(), "r")
		f.must(err)
		counts := f.nodes["a"].actors.Load().StepCounts("r", entry.Route.UID, entry.Route.Generation)
		if f.lines[`{"id":1}`] != 1 || len(counts) == 0 || counts[0].Out != 3 {
			f.t.Errorf("the database has %v, and the steps have counted %+v", f.lines, counts)
		}
	})
}

func TestRetiredFilesDoNotBlockChangesOfTheRoute(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.start("a")
		out := f.t.TempDir()
		for change := range 20 {
			f.applyFiles(", delete: true", fmt.Sprintf(`, batch_size: %d, output: {file: {path: "%s", name_by: source_position}}`, 10+change, out))
			f.addLines(change, change+1)
			f.pass(10 * time.Second)
		}

		entry, err := f.catalog.Get(f.t.Context(), "r")
		f.must(err)
		if len(entry.Route.Older) > 1 || f.route("a").Written != 20 {
			f.t.Errorf("the route keeps %d older specs, and has written %d records", len(entry.Route.Older), f.route("a").Written)
		}
	})
}

func TestSleepersAreNoWork(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.addLines(0, 8)
		f.start("a")
		f.applyFiles("", ", exit_on_empty: true")
		f.partitions = 6
		f.applyRoute("busy", "input: {topic: {}}, output: {database: {}}")
		f.pass(5 * time.Second)
		for number := range 8 {
			f.must(os.Remove(f.path(number)))
		}

		f.pass(20 * time.Second)
		f.start("b")
		f.pass(30 * time.Second)
		if nodes := get[api.Nodes](f.world, "a", "nodes").Nodes; nodes[0].Partitions != 3 || nodes[1].Partitions != 3 {
			f.t.Errorf("nodes: %+v", nodes)
		}
	})
}

func TestLogStartsBeforeItsManyRotatedFiles(t *testing.T) {
	inFolder(t, func(f *folder) {
		for f.written < turns+10 {
			f.written++
			name := fmt.Sprintf("app-%d.txt", f.written)
			if f.written == 1 {
				name = "app.txt"
			}

			f.must(os.WriteFile(filepath.Join(f.dir, name), fmt.Appendln(nil, f.written), 0o600))
		}

		f.start("a")
		f.applyFiles("", "")
		f.pass(8 * time.Second)
		f.wantLines(1)
	})
}

// logrotate's olddir moves the file, and the program writes to it until it is told to open the new one.
func TestLogIsFollowedIntoAnotherFolder(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.startIdle("")
		f.addLines(0, 1)
		f.pass(6 * time.Second)

		old := &folder{world: f.world, dir: f.t.TempDir(), written: f.written}
		f.must(os.Rename(f.path(0), old.path(0)))
		f.append(0, "")
		f.pass(2 * time.Second)

		old.addLines(0, 1)
		f.pass(2 * time.Second)
		old.wantLines(1)
	})
}

// Hazard: a change of the route removes partitions that are awake, and their histories stay forever.
func TestFilesThatVanishDuringAChangeLeaveNoHistory(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.addLines(0, 5)
		f.start("a")
		f.applyFiles("", "")
		f.pass(12 * time.Second)

		for number := range 5 {
			f.must(os.Remove(f.path(number)))
		}

		f.addLines(5, 6)
		f.applyFiles("", ", batch_size: 7")
		f.pass(12 * time.Second)

		if histories, r := f.countKeys(f.keys.AllHistories()), f.route("a"); histories != 1 || r.Written != 6 {
			f.t.Errorf("%d histories and %d written records, want 1 and 6", histories, r.Written)
		}
	})
}

func TestAQuietRouteStaysAwakeBesideAnotherRoutesFiles(t *testing.T) {
	inFolder(t, func(f *folder) {
		quiet := &folder{world: f.world, dir: f.t.TempDir()}
		quiet.addLines(0, 2)
		f.start("a")
		f.applyRoute("quiet", fmt.Sprintf(`input: {file: {path: "%s/*.txt", format: raw}}, output: {database: {}}`, quiet.dir))
		f.applyFiles("", "")
		f.pass(12 * time.Second)

		f.addLines(0, awake+12)
		f.pass(12 * time.Second)
		if owners := f.countKeys(f.keys.Owners("quiet")); owners != 2 {
			f.t.Errorf("%d of the 2 quiet files are awake", owners)
		}

		f.wantAwake(awake - 2)
	})
}

func TestEachRouteKeepsAFileAwake(t *testing.T) {
	inFolder(t, func(f *folder) {
		f.addLines(0, awake+2)
		f.start("a")
		for number := range awake + 2 {
			f.applyRoute(fmt.Sprint("r", number), fmt.Sprintf(`input: {file: {path: %q, format: raw}}, output: {database: {}}`, f.path(number)))
		}

		f.pass(12 * time.Second)
		for number := range awake + 2 {
			if f.countKeys(f.keys.Owners(fmt.Sprint("r", number))) != 1 {
				f.t.Errorf("route %d has no partition that is awake", number)
			}
		}
	})
}
