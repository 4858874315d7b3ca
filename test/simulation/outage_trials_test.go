package simulation

import (
	"context"
	"maps"
	"slices"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/internal/flow/outage"
)

// trial is one event in a cluster without other faults. The seed picks it, and draws its details.
type trial struct {
	name       string
	run        func(w *world)
	hasOldNode bool
}

var trials = []trial{
	{name: "short outage", run: (*world).tryShortOutage},
	{name: "short outage with an older release", run: (*world).tryShortOutage, hasOldNode: true},
	{name: "agreed outage", run: func(w *world) { w.tryAgreedOutage(true) }},
	{name: "one node is cut off", run: (*world).tryLoneCut},
	{name: "a peer falls silent", run: (*world).trySilentPeer},
	{name: "outage with an older release", run: (*world).tryOlderRelease, hasOldNode: true},
	{name: "unseen successor", run: (*world).tryUnseenSuccessor},
	{name: "unseen operator", run: (*world).tryUnseenOperator},
	{name: "a run freezes after a reset", run: (*world).tryFreezeAfterReset},
	{name: "unreadable fence", run: (*world).tryUnreadableFence},
	{name: "agreed outage that ends the leases", run: func(w *world) { w.tryAgreedOutage(false) }},
}

const (
	// fenceTime is how long a run that continues may overlook a successor: two intervals of its check.
	fenceTime = 10 * time.Second
	// recoveryTime is how long a node takes to hear from a coordinator that is back, with its longest pauses.
	recoveryTime = time.Second
)

// tryShortOutage needs no agreement. A gate closes 1.8 s after the cut at the earliest, and its runs wait for one TTL.
func (w *world) tryShortOutage() {
	before := w.readEpochs(w.routes...)
	restart := w.stopCoordinator(true)
	w.feedFor(w.span(time.Second, 1800*time.Millisecond+leaseTTL-recoveryTime))
	restart()
	w.feedFor(2 * leaseTTL)
	w.checkEpochs("a short outage", before)
}

func (w *world) tryAgreedOutage(leasesSurvive bool) {
	fenced, waiting := w.fencedRoute(), w.routes[0]
	kept, all := w.readEpochs(fenced), w.readEpochs(w.routes...)
	length := w.span(4*time.Second, 20*time.Second)
	restart := w.stopCoordinator(leasesSurvive)
	w.checkFlowing(length)

	switch {
	case length < 3*leaseTTL && leasesSurvive:
		kept = all
	case length > proofTime+3*leaseTTL:
		w.checkEnded("three TTLs of an agreed outage", waiting, w.nodeNames()...)
	}

	if w.seed%200 < 10 { // one trial in twenty, since this takes a second
		<-time.After(outage.Limit - length - time.Second)
		w.checkFlowing(time.Second)
		w.feedFor(proofTime + leaseTTL)
		w.checkEnded("the limit", nil, w.nodeNames()...)
		kept = nil
	}

	w.checkEpochs("an outage, in which nothing starts,", all)
	runs := w.allRuns()
	restart()
	w.feedFor(recoveryTime)
	if leasesSurvive {
		w.feedFor(2 * leaseTTL)
		w.checkEpochs("an agreed outage", kept)
	} else if slices.ContainsFunc(w.allRuns(), func(run *reader) bool { return slices.Contains(runs, run) }) {
		w.failf("a run outlives its lease\n%s", w.describe())
	}
}

func (w *world) tryLoneCut() {
	victim := w.drawFencedOwner()
	if w.rng.IntN(2) == 0 {
		w.cutOff(victim)
	} else {
		w.dropReplies(victim)
	}

	w.feedFor(leaseTTL)
	w.feedFor(leaseTTL - victim.unprovenFor())
	w.checkEnded("one TTL behind a closed gate", nil, victim.name)
	w.endCut(victim)
}

// trySilentPeer ends an agreement, or prevents it.
func (w *world) trySilentPeer() {
	victim := w.drawFencedOwner()
	peer := w.alive[nodes[(slices.Index(nodes, victim.name)+1+w.rng.IntN(2))%len(nodes)]]
	defer w.stopCoordinator(w.rng.IntN(2) == 0)()
	w.feedFor(w.span(0, 6*time.Second))

	switch w.rng.IntN(4) {
	case 0:
		w.addEvent("%s crashes", peer.name)
		w.crashNode(peer.name)
	case 1:
		w.addEvent("%s freezes", peer.name)
		peer.freeze("")
		defer peer.thaw()
	case 2:
		// Its own answers arrive late, and must count from when it asked.
		w.addEvent("%s freezes while it asks", victim.name)
		victim.freeze("peer contact")
		w.feedFor(proofTime + leaseTTL/2)
		victim.thaw()
		w.feedFor(100 * time.Millisecond)
		fallthrough
	default:
		w.setCut(direction{victim.name, peer.name}, true)
		defer w.setCut(direction{victim.name, peer.name}, false)
	}

	w.feedFor(proofTime + leaseTTL)
	w.checkEnded("one TTL without an agreement", nil, victim.name)
}

func (w *world) tryOlderRelease() {
	defer w.stopCoordinator(w.rng.IntN(2) == 0)()
	w.feedFor(proofTime + leaseTTL)
	w.checkEnded("one TTL with a node of an older release", nil, w.nodeNames()...)
}

// tryUnseenSuccessor adds no records after the successor has started, so no commit meets the fence.
func (w *world) tryUnseenSuccessor() {
	defer w.hideCoordinator()()
	w.awaitSuccessor()
	<-time.After(fenceTime)
	w.checkEnded("the claim of a successor", w.fencedRoute(), nodes...)
}

// awaitSuccessor starts a node, and waits until it runs all partitions.
func (w *world) awaitSuccessor() {
	w.addNode()
	for began := time.Now(); len(w.alive["n4"].openRuns()) < len(w.routes)*partitions; <-time.After(100 * time.Millisecond) {
		if time.Since(began) > convergeTimeout {
			w.failf("the new node doesn't take over\n%s", w.describe())
			return
		}
	}
}

func (w *world) tryUnseenOperator() {
	defer w.hideCoordinator()()
	var err error
	if w.rng.IntN(2) == 0 {
		err = w.purge()
	} else {
		_, err = w.catalog.Reset(context.Background(), w.fencedRoute().name, "")
	}

	if err != nil {
		w.failf("the operator is refused: %v", err)
	}

	<-time.After(fenceTime)
	w.checkEnded("a purge or a reset", w.fencedRoute(), nodes...)
}

// Regression: the run locked its record after the reset had removed the name of its session, so no claim could end it.
func (w *world) tryFreezeAfterReset() {
	victim := w.drawFencedOwner()
	defer w.hideCoordinator()()
	if _, err := w.catalog.Reset(context.Background(), w.fencedRoute().name, ""); err != nil {
		w.failf("the operator is refused: %v", err)
	}

	victim.freeze("table commit")
	defer victim.thaw()
	w.feedFor(time.Second)
	w.awaitSuccessor()
}

func (w *world) tryUnreadableFence() {
	defer w.hideCoordinator()()
	w.table.hidesFence.Store(true)
	defer w.table.hidesFence.Store(false)
	<-time.After(fenceTime)
	w.checkEnded("a fence that can't be read", w.fencedRoute(), nodes...)
}

// hideCoordinator cuts off all nodes from a coordinator that works. It returns when their leases have expired.
func (w *world) hideCoordinator() (reveal func()) {
	w.cutOffAll()
	w.checkFlowing(w.span(leaseTTL, 4*leaseTTL))

	return func() {
		for _, name := range nodes {
			w.endCut(w.alive[name])
		}
	}
}

// feedFor lets time pass while records arrive.
func (w *world) feedFor(length time.Duration) {
	for until := time.Now().Add(length); time.Now().Before(until); {
		w.growLogs()
		<-time.After(min(500*time.Millisecond, time.Until(until)))
	}
}

// checkFlowing checks for a time that the nodes are ready, and that the fenced route writes each record at once.
func (w *world) checkFlowing(length time.Duration) {
	const step = 500 * time.Millisecond
	for ; length > 0 && !w.failed(); length -= step {
		w.feedFor(step)
		for i, log := range w.fencedRoute().logs {
			if _, end, _ := log.bounds(); len(w.fencedRoute().missingRecords(i, end)) > 0 {
				w.failf("the fenced route pauses in an agreed outage\n%s", w.describe())
			}
		}

		for _, name := range w.members {
			if err := w.alive[name].node.Ready(); err != nil {
				w.failf("%s is not ready in an agreed outage: %v", name, err)
			}
		}
	}
}

// checkEnded checks that some nodes have no runs of a route. nil means all routes.
func (w *world) checkEnded(after string, route *simRoute, names ...string) {
	synctest.Wait()
	for _, name := range names {
		for _, run := range w.alive[name].openRuns() {
			if route == nil || run.f.r == route {
				w.failf("%s still runs %s/%s after %s", name, run.f.r.name, run.claim.Partition.ID, after)
			}
		}
	}
}

func (w *world) allRuns() (runs []*reader) {
	synctest.Wait()
	for _, process := range w.alive {
		runs = append(runs, process.openRuns()...)
	}

	return runs
}

// drawFencedOwner returns a process that runs a partition of the fenced route.
func (w *world) drawFencedOwner() *process {
	key := w.fencedRoute().key(w.rng.IntN(partitions))
	for _, run := range w.allRuns() {
		if run.claim.Key == key {
			return run.f.p
		}
	}

	w.t.Fatalf("no node runs %s\n%s", key, w.describe())
	return nil
}

// readEpochs returns the epochs of the records of routes, by their keys.
func (w *world) readEpochs(routes ...*simRoute) map[string]uint64 {
	epochs := map[string]uint64{}
	for _, route := range routes {
		for i := range route.logs {
			epochs[route.key(i)] = w.ledger.readRecord(route.key(i)).Epoch
		}
	}

	return epochs
}

func (w *world) checkEpochs(cause string, before map[string]uint64) {
	for _, key := range slices.Sorted(maps.Keys(before)) {
		if now := w.ledger.readRecord(key).Epoch; now != before[key] {
			w.failf("%s takes %s from epoch %d to %d", cause, key, before[key], now)
		}
	}
}
