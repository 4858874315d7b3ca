package simulation

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/lease"
)

// nodes of the cluster, by name.
var nodes = []string{"n1", "n2", "n3"}

// convergeTimeout is how long a cluster without faults may take to converge.
const convergeTimeout = 90 * time.Second

// action is an event at a certain time of a history.
type action struct {
	at time.Duration
	do func()
}

// runHistory runs random actions. Then it ends all faults, and the cluster must
// converge.
func (w *world) runHistory() {
	w.start()
	w.faulty.Store(true)
	w.runActions(4+w.rng.IntN(7), 9*time.Second, w.runAction)
	if w.finish(); !w.failed() {
		w.checkLostData()
	}

	w.stopAll()
}

// start applies the routes and starts the nodes.
func (w *world) start() {
	for _, simRoute := range w.routes {
		w.applyNext(simRoute)
		for _, log := range simRoute.logs {
			log.appendRecords(5 + w.rng.Int64N(20))
		}
	}

	for _, name := range w.members {
		w.startNode(name)
	}
}

// finish ends all faults, waits for the routes, and checks their outputs.
func (w *world) finish() {
	w.endFaults()
	w.waitConverged()
	if !w.failed() {
		w.checkInvariants()
	}
}

// scheduler plans an action for after a delay.
type scheduler func(delay time.Duration, do func())

func (w *world) span(from, to time.Duration) time.Duration {
	return from + time.Duration(w.rng.Int64N(int64(to-from)))
}

// runActions calls draw at count random times within a period, and runs what it plans.
func (w *world) runActions(count int, period time.Duration, draw func(later scheduler)) {
	var plan []action
	later := func(elapsed time.Duration, do func()) {
		plan = append(plan, action{time.Since(w.began) + elapsed, do})
	}
	for range count {
		later(w.span(0, period), func() { draw(later) })
	}

	for len(plan) > 0 {
		slices.SortStableFunc(plan, func(a, b action) int { return int(a.at - b.at) })
		next := plan[0]
		plan = plan[1:]
		<-time.After(next.at - time.Since(w.began))
		next.do()
	}
}

// runAction runs one random action.
func (w *world) runAction(later scheduler) {
	name := nodes[w.rng.IntN(len(nodes))]
	process := w.alive[name]
	routes := w.liveRoutes()
	simRoute := routes[w.rng.IntN(len(routes))]
	i := w.rng.IntN(partitions)
	restart := func() {
		if w.alive[name] == nil {
			w.addEvent("%s starts", name)
			w.startNode(name)
		}
	}
	switch draw := w.rng.IntN(20); {
	case draw < 4:
		number := 1 + w.rng.Int64N(20)
		w.addEvent("%s/%s grows by %d", simRoute.name, partitionID(i), number)
		simRoute.logs[i].appendRecords(number)
	case draw < 5:
		w.fencePartition(simRoute, i)
	case draw < 7:
		w.addEvent("%s gets another spec", simRoute.name)
		w.applyNext(simRoute)
	case draw < 8:
		w.restoreCounter(simRoute, i)
	case draw < 10:
		drained := w.rng.IntN(2) == 0
		w.addEvent("cordon of %s: %v", name, drained)
		w.changeCordon(name, drained)
	case draw < 11:
		w.startOutage(later, w.span(500*time.Millisecond, 5*time.Second), w.seed%4 < 2)
	case process == nil:
		restart()
	case draw < 14:
		w.addEvent("%s crashes", name)
		w.crashNode(name)
		later(w.span(100*time.Millisecond, 5*time.Second), restart)
	case draw < 15 && !process.isDoomed():
		w.addEvent("%s leaves", name)
		w.stopNode(name)
		later(w.span(2*time.Second, 6*time.Second), restart)
	case draw < 17:
		// One node may stay frozen until the end of a history.
		forGood := w.seed%3 == 0 && !w.doomed
		before := []string{"", "table commit", "bucket create", "coordinator txn"}[w.rng.IntN(4)]
		w.addEvent("%s freezes (before its next %s; for good: %v)", name, cmp.Or(before, "call"), forGood)
		w.doomed = w.doomed || forGood
		process.freeze(before)
		process.mu.Lock()
		process.lost = process.lost || forGood
		process.mu.Unlock()
		later(w.span(300*time.Millisecond, 8*time.Second), func() { w.addEvent("%s thaws", name); process.thaw() })
	case draw < 19:
		w.addEvent("%s is cut off from the coordinator", name)
		w.cutOff(process)
		later(w.span(300*time.Millisecond, 6*time.Second), func() { w.endCut(process) })
	default:
		w.addEvent("%s will panic", name)
		process.mu.Lock()
		process.panics = 1 + w.rng.IntN(2)
		process.mu.Unlock()
	}
}

func (w *world) changeCordon(name string, drain bool) {
	op := lease.Delete(w.keys.Cordon(name))
	if drain {
		op = lease.Put(w.keys.Cordon(name), lease.Encode(lease.Cordon{Drain: true}))
	}

	if _, err := w.operator.Txn(context.Background(), nil, []lease.Op{op}); err != nil {
		w.t.Fatal(err)
	}
}

// restoreCounter sets a partition's epoch counter to an earlier value, like a
// coordinator that was restored from a backup.
func (w *world) restoreCounter(simRoute *simRoute, i int) {
	key := w.keys.Epoch(simRoute.uid, partitionID(i))
	w.ledger.mu.Lock()
	count := w.ledger.counters[key]
	w.ledger.mu.Unlock()
	if count == 0 {
		return
	}

	to := w.rng.Uint64N(count)
	w.addEvent("the counter of %s/%s goes back from %d to %d", simRoute.name, partitionID(i), count, to)
	w.ledger.allowRestore()
	if _, err := w.operator.Txn(context.Background(), nil, []lease.Op{lease.Put(key, fmt.Append(nil, to))}); err != nil {
		w.t.Fatal(err)
	}
}

// endFaults ends all faults.
func (w *world) endFaults() {
	w.addEvent("everything heals")
	w.faulty.Store(false)
	for _, name := range w.nodeNames() {
		process := w.alive[name]
		process.thaw()
		w.endCut(process)
		process.mu.Lock()
		process.panics = 0
		process.mu.Unlock()
	}

	for _, name := range w.members {
		if w.changeCordon(name, false); w.alive[name] == nil {
			w.startNode(name)
		}
	}

	for _, simRoute := range w.routes {
		for _, log := range simRoute.logs {
			log.appendRecords(1 + w.rng.Int64N(5)) // no partition is done before that
		}
	}
}

// waitConverged waits until all records are in the sinks.
func (w *world) waitConverged() {
	limit := time.Since(w.began) + convergeTimeout
	for {
		err := w.checkConverged()
		if err == nil {
			// The counters may change later than the sinks.
			<-time.After(time.Second)
			synctest.Wait()
			if err = w.checkConverged(); err == nil {
				w.addEvent("converged")
				return
			}
		}

		if time.Since(w.began) > limit || w.failed() {
			w.failf("does not converge: %v\n%s", err, w.describe())
			return
		}

		<-time.After(200 * time.Millisecond)
	}
}

func (w *world) checkConverged() error {
	for _, simRoute := range w.liveRoutes() {
		for i, log := range simRoute.logs {
			_, end, _ := log.bounds()
			rec := w.ledger.readRecord(simRoute.key(i))
			switch number, _ := rec.Position.Number(); {
			case number != end || len(rec.Intents) > 0:
				return fmt.Errorf("%s/%s is at %d of %d, promises %v", simRoute.name, partitionID(i), number, end, rec.Intents)
			case log.settledAt() != end:
				return fmt.Errorf("the source of %s/%s was told of %d of %d", simRoute.name, partitionID(i), log.settledAt(), end)
			}
		}
	}

	// A sleeper needs no run. Its position has shown that it ran after the faults.
	awake := slices.DeleteFunc(w.liveRoutes(), func(r *simRoute) bool { return r.sleeps })
	running := map[string]int{}
	for _, name := range w.usableNodes() {
		for _, partitionStatus := range w.alive[name].status() {
			if slices.ContainsFunc(w.routes, func(r *simRoute) bool { return r.sleeps && r.name == partitionStatus.Route }) {
				continue
			}

			if partitionStatus.State != lease.StateRunning {
				return fmt.Errorf("%s has %s/%s as %s: %s", name, partitionStatus.Route, partitionStatus.Partition, partitionStatus.State, partitionStatus.Error)
			}

			running[partitionStatus.Route+"/"+partitionStatus.Partition]++
		}
	}

	want := 0
	for _, simRoute := range awake {
		want += len(simRoute.logs)
	}

	if len(running) != want {
		return fmt.Errorf("running: %v", running)
	}

	return nil
}

func (l *log) settledAt() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.settled
}

func (p *process) status() []lease.PartitionStatus {
	p.mu.Lock()
	node := p.actors
	p.mu.Unlock()
	if node == nil {
		return nil
	}

	return node.Status()
}

func (w *world) describe() string {
	var builder strings.Builder
	for _, name := range w.nodeNames() {
		fmt.Fprintf(&builder, "%s: %v\n", name, w.alive[name].node.Ready())
		for _, partition := range w.alive[name].status() {
			fmt.Fprintf(&builder, "  %s/%s %s epoch %d at %s since %v: %s\n", partition.Route, partition.Partition, partition.State, partition.Epoch, partition.Position, partition.Since.Sub(w.began), partition.Error)
		}
	}

	for _, prefix := range []string{w.keys.Assignments(), w.keys.Owners(), w.keys.Nodes(), w.keys.Scheduler()} {
		kvs, _, _ := w.operator.List(context.Background(), prefix)
		for _, kv := range kvs {
			fmt.Fprintf(&builder, "  %s = %s\n", kv.Key, kv.Value)
		}
	}

	return builder.String()
}

// checkLostData runs for some seeds. It makes a record go back, or a source lose unread
// records. The partition must stop with an error (invariant 10), and other routes must
// continue (invariant 12).
func (w *world) checkLostData() {
	const regress, gap = 0, 1
	which := w.seed % 8
	if which > gap {
		return
	}

	for _, name := range w.nodeNames() {
		if w.alive[name].isDoomed() {
			w.crashNode(name)
		} else {
			w.stopNode(name)
		}
	}

	<-time.After(10 * time.Second)
	harmed, other := w.routes[1], w.routes[0]
	class := "class=gap"
	if which == regress {
		// Use a record older than the mark. A record after the last claim would not be
		// detected; docs/design/spec/restored.pml describes this window, and
		// TestARestoredStoreCostsNoCommittedLineOfAnAppendedFile pins it.
		key := harmed.key(0)
		mark, err := lease.NewOwners(w.operator, w.keys, "", "", nil).Claimed(context.Background(), harmed.uid, partitionID(0), "out")
		if err != nil || mark == nil {
			w.t.Fatalf("claimed mark: %v, %v", mark, err)
		}

		rec := w.ledger.readRecord(key)
		rec.Version, rec.Position = mark.Version-1, positionOf(0)
		w.addEvent("the record of %s goes back", key)
		body, err := checkpoint.Encode(rec)
		if err != nil {
			w.t.Fatal(err)
		}

		w.table.store.Tamper(key, func([]byte) []byte { return body })
		class = "class=regressed"
	} else {
		log := harmed.logs[0]
		log.appendRecords(10)
		log.mu.Lock()
		log.first = log.end - 3
		log.mu.Unlock()
		w.addEvent("%s loses records", harmed.name)
	}

	before := harmed.countRecords(0)
	other.logs[0].appendRecords(10)
	w.startNode(nodes[0])
	<-time.After(15 * time.Second)
	stopped := false
	for _, partitionStatus := range w.alive[nodes[0]].status() {
		if partitionStatus.Route == harmed.name && partitionStatus.Partition == partitionID(0) {
			stopped = partitionStatus.State == lease.StateQuarantined
		}
	}

	if !stopped || !w.hasStatus(class) || harmed.countRecords(0) != before {
		w.failf("%s: the partition goes on, or is not said to be stopped (invariant 10)\n%s", class, w.describe())
	}

	_, end, _ := other.logs[0].bounds()
	if missing := other.missingRecords(0, end); len(missing) > 0 {
		w.failf("%s of one route stops another one (invariant 12): %v", class, missing)
	}
}

func (w *world) hasStatus(what string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.story, func(text string) bool { return strings.Contains(text, what) })
}

// stopAll stops all nodes, gracefully or not, and checks that nothing is left.
func (w *world) stopAll() {
	for _, name := range w.nodeNames() {
		if w.rng.IntN(2) == 0 && !w.alive[name].isDoomed() {
			w.stopNode(name)
		} else {
			w.crashNode(name)
		}
	}

	w.wg.Wait()
	for _, process := range w.all {
		if lease, ok := process.budget.TryAcquire(w.budget); !ok {
			w.failf("%s-%d ended and holds part of the budget of bytes (invariant 8)", process.name, process.life)
		} else {
			lease.Release()
		}

		_ = process.link.Close()
	}

	_ = w.operator.Close()
	_ = w.store.Close()
}
