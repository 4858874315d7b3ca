package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/lease"
)

const (
	timesPerSeed = 50
	earlyTimes   = 3
	// secondsPerTime is how much of the bubble's time passes between two scheduled times. Wall clocks run that fast.
	secondsPerTime = 5
)

// calendar is a schedule, and a change of summer time in its zone.
type calendar struct {
	cron, zone, change string
	gap                time.Duration // between two times
	hours, minutes     []int         // no hours means all
}

var calendars = []calendar{
	{"30 2 * * *", "Europe/Berlin", "2027-03-28", 24 * time.Hour, []int{2}, []int{30}},
	{"30 2 * * *", "Europe/Berlin", "2027-10-31", 24 * time.Hour, []int{2}, []int{30}},
	{"0,30 * * * *", "America/New_York", "2027-11-07", 30 * time.Minute, nil, []int{0, 30}},
	{"45 1,13 * * *", "Australia/Lord_Howe", "2027-04-04", 12 * time.Hour, []int{1, 13}, []int{45}},
	{"0 0 * * *", "America/Santiago", "2027-09-05", 24 * time.Hour, []int{0}, []int{0}},
}

// almanac follows the writes of the route and of its table. It knows the scheduled times without the product's code.
type almanac struct {
	w        *world
	route    *simRoute
	readsAll bool
	gap      time.Duration
	times    []time.Time

	mu      sync.Mutex
	stored  lease.Route
	ran     map[time.Time]bool
	written map[string][]int64 // by checkpoint key; with readsAll, only in this run
	wanted  [partitions]int64  // the ends of the input when the run began
	owed    map[string]int64   // wanted of the run that ended last, by checkpoint key
	failed  int
}

// listTimes watches the clock of the zone minute by minute.
func (c calendar) listTimes(t *testing.T) (times []time.Time) {
	zone, err := time.LoadLocation(c.zone)
	if err != nil {
		t.Fatal(err)
	}

	shown := func(at time.Time) time.Time {
		at = at.In(zone)
		return time.Date(at.Year(), at.Month(), at.Day(), at.Hour(), at.Minute(), 0, 0, time.UTC)
	}

	change, _ := time.ParseInLocation(time.DateOnly, c.change, zone)
	now := change.UTC().Add(-timesPerSeed / 2 * c.gap)

	for highest := shown(now); len(times) < 2*timesPerSeed; now = now.Add(time.Minute) {
		isDue := c.hours == nil && slices.Contains(c.minutes, shown(now).Minute())
		for highest.Before(shown(now)) {
			highest = highest.Add(time.Minute)
			isDue = isDue || slices.Contains(c.hours, highest.Hour()) && slices.Contains(c.minutes, highest.Minute())
		}

		if isDue {
			times = append(times, now)
		}
	}

	return times
}

// now is the true time. It begins after a few of the times, since clocks may be behind.
func (a *almanac) now() time.Time {
	return a.times[earlyTimes].Add(a.gap/10 + time.Since(a.w.began)*(a.gap/(secondsPerTime*time.Second)))
}

// newClock returns the wall clock of a process. In a storm it is wrong by up to two times of the schedule.
func (a *almanac) newClock() func() time.Time {
	skew := a.w.span(-2*a.gap, 2*a.gap)

	return func() time.Time {
		if a.w.faulty.Load() {
			return a.now().Add(skew)
		}

		return a.now()
	}
}

func (a *almanac) checkRoute(value []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()

	before := a.stored.Runs
	a.stored, _ = lease.Decode[lease.Route](value)
	runs := a.stored.Runs

	if before.IsRunning() && runs.Current.Number != before.Current.Number {
		a.checkEnd(runs.Last)
	}

	if run := runs.Current; runs.IsRunning() && run.Number != before.Current.Number {
		a.w.addEvent("run %d begins for %s", run.Number, run.Time)

		switch {
		case before.IsRunning():
			a.w.failf("run %d overlaps run %d", run.Number, before.Current.Number)
		case a.ran[run.Time] || !run.Time.After(before.Last.Time):
			a.w.failf("%s runs twice, or after %s", run.Time, before.Last.Time)
		case !run.Manual && !slices.ContainsFunc(a.times, run.Time.Equal):
			a.w.failf("%s is not a time of the schedule", run.Time)
		case !run.Manual && !runs.Next.After(run.Began):
			a.w.failf("run %d leaves the missed time %s to another run", run.Number, runs.Next)
		}

		if a.ran[run.Time] = true; a.readsAll {
			clear(a.written)
		}

		for i, log := range a.route.logs {
			_, a.wanted[i], _ = log.bounds()
		}
	}
}

// checkEnd demands each record once that the input had when the run began.
// TestTriggeredRunsShowInRoutesConsoleAndMetrics pins that a run may fail instead.
func (a *almanac) checkEnd(run lease.ScheduledRun) {
	if run.Failed {
		a.failed++
		return
	}

	for i, end := range a.wanted {
		a.owed[a.route.key(i)] = end
		for number := range end {
			if _, isWritten := slices.BinarySearch(a.written[a.route.key(i)], number); kindOf(number) == kindWritten && !isWritten {
				a.w.failf("run %d ends without record %d of partition %d", run.Number, number, i)
			}
		}
	}
}

func (a *almanac) checkCommit(key, series string, rows []int64) {
	a.mu.Lock()
	defer a.mu.Unlock()

	switch written := a.written[key]; {
	case len(rows) == 0:
	case a.readsAll && (series != a.stored.Series || !a.stored.Runs.IsRunning()):
		// An owner may be frozen in a commit until the claim of the next run fences it. If its run
		// was complete, the commit can only have records that came after the run began.
		// TestAFrozenOwnerCommitsAfterItsScheduledRunUntilTheNextOneClaims pins such a commit.
		if !a.stored.Runs.Last.Failed && rows[0] < a.owed[key] {
			a.w.failf("%v reach %s outside of their run", rows, key)
		}
	case len(written) > 0 && rows[0] <= written[len(written)-1]:
		a.w.failf("%v reach %s twice", rows, key)
	default:
		a.written[key] = append(written, rows...)
	}
}

// runStorm kills and freezes nodes, and makes their calls fail, until a time of the schedule.
func (a *almanac) runStorm(until time.Time) {
	w := a.w
	w.faulty.Store(true)

	for a.now().Before(until) {
		w.runActions(2, 3*secondsPerTime*time.Second, func(later scheduler) {
			name := nodes[w.rng.IntN(len(nodes))]
			a.route.logs[w.rng.IntN(partitions)].appendRecords(1 + w.rng.Int64N(3))

			switch draw, process := w.rng.IntN(10), w.alive[name]; {
			case draw == 0:
				_, _ = w.catalog.Trigger(context.Background(), a.route.name, catalog.TriggerOptions{})
			case process == nil:
			case draw < 5:
				w.addEvent("%s crashes", name)
				w.crashNode(name)
				later(w.span(100*time.Millisecond, 8*time.Second), func() { w.startNode(name) })
			default:
				w.addEvent("%s freezes", name)
				process.freeze([]string{"", "table commit", "coordinator txn"}[w.rng.IntN(3)])
				later(w.span(time.Second, 12*time.Second), process.thaw)
			}
		})
	}

	w.endFaults()
}

// Each seed has 50 scheduled times in a storm around a change of summer time. Afterwards, each time must run.
func TestScheduledTimesRunOnce(t *testing.T) {
	var planned, ran, failed atomic.Int64

	runSeeds(t, 20, func(t *testing.T, seed uint64) {
		w, calendar := newWorld(t, seed), calendars[int(seed)%len(calendars)]
		defer w.reportFailures()
		defer w.stopAll()

		w.routes = w.routes[1:]
		a := &almanac{
			w: w, route: w.routes[0], readsAll: seed%4 < 2, gap: calendar.gap, times: calendar.listTimes(t),
			ran: map[time.Time]bool{}, written: map[string][]int64{}, owed: map[string]int64{},
		}
		w.almanac = a

		read := map[bool]string{true: "all", false: "new"}[a.readsAll]
		spec := a.route.spec() + fmt.Sprintf("  schedule: {cron: %q, zone: %s, read: %s}\n", calendar.cron, calendar.zone, read)

		if res, err := w.catalog.Apply(t.Context(), []byte(spec), catalog.ApplyOptions{}); err != nil || res[0].Err != nil {
			t.Fatal(res, err)
		}

		a.route.uid = a.stored.UID
		for _, log := range a.route.logs {
			log.appendRecords(12)
		}

		for _, name := range nodes {
			w.startNode(name)
		}

		a.runStorm(a.times[earlyTimes+timesPerSeed+1])

		calm := slices.IndexFunc(a.times, a.now().Before) + 6
		for a.now().Before(a.times[calm+4]) {
			<-time.After(time.Second)
		}

		a.mu.Lock()
		defer a.mu.Unlock()

		for _, at := range a.times[calm : calm+3] {
			if !a.ran[at] {
				w.failf("%s has not run, although all is well", at)
			}
		}

		planned.Add(int64(calm + 3 - earlyTimes))
		ran.Add(int64(len(a.ran)))
		failed.Add(int64(a.failed))
	})

	t.Logf("%d scheduled times, %d runs, of which %d failed", planned.Load(), ran.Load(), failed.Load())
}

// The owner freezes in a commit, and its run fails, because no other node can claim the partition.
func TestAFrozenOwnerCommitsAfterItsScheduledRunUntilTheNextOneClaims(t *testing.T) {
	t.Parallel()
	for name, isClaimed := range map[string]bool{"before the claim": false, "after the claim": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, 1)
				defer w.reportFailures()
				defer w.stopAll()

				w.table.closeDelay = time.Millisecond
				rows := w.fencedRoute()
				w.routes, rows.logs = []*simRoute{rows}, rows.logs[:1]
				rows.logs[0].appendRecords(1)

				spec := rows.spec() + "  schedule: {cron: '0 0 1 7 *', read: all}\n"
				if res, err := w.catalog.Apply(t.Context(), []byte(spec), catalog.ApplyOptions{}); err != nil || res[0].Err != nil {
					t.Fatal(res, err)
				}

				trigger := func() lease.Route {
					_, triggerErr := w.catalog.Trigger(t.Context(), rows.name, catalog.TriggerOptions{})
					<-time.After(time.Minute)

					entry, err := w.catalog.Get(t.Context(), rows.name)
					if err := errors.Join(triggerErr, err); err != nil {
						t.Fatal(err)
					}

					return entry.Route
				}

				entry, err := w.catalog.Get(t.Context(), rows.name)
				if err != nil {
					t.Fatal(err)
				}

				rows.uid = entry.Route.UID
				w.startNode("n1")
				owner := w.alive["n1"]
				owner.freeze("table commit")
				first := trigger()

				w.table.hidesFence.Store(true)
				w.startNode("n2")
				<-time.After(5 * time.Minute)

				second := trigger()
				if !second.Runs.Last.Failed || second.Series == first.Series || rows.countRecords(0) > 0 {
					t.Errorf("the first run has not failed without a record: %+v", second.Runs)
				}

				want := first.Series
				if isClaimed {
					want = second.Series
					w.table.hidesFence.Store(false)
					<-time.After(5 * time.Minute)
				}

				owner.thaw()
				synctest.Wait()
				if got := w.ledger.readRecord(rows.key(0)).Series; got != want || rows.countRecords(0) != 1 {
					t.Errorf("the table has %d records of series %s, want one of %s", rows.countRecords(0), got, want)
				}
			})
		})
	}
}
