package simulation

import (
	"fmt"
	"testing"
	"time"
)

// TestAHundredNodesInAnOutage gives each node a partition. The leases survive the outage with odd seeds, and end with
// even ones. A second outage then meets a node that crashes.
//
//tier:soak
func TestAHundredNodesInAnOutage(t *testing.T) {
	runSeeds(t, 2, func(t *testing.T, seed uint64) {
		const size = 100
		world := newWorld(t, seed)
		defer world.reportFailures()

		world.members = nil
		for i := range size {
			world.members = append(world.members, fmt.Sprint("n", i+1))
		}

		for _, simRoute := range world.routes {
			for len(simRoute.logs) < size/len(world.routes) {
				simRoute.logs = append(simRoute.logs, newLog())
			}
		}

		world.runLargeOutages()
	})
}

func (w *world) runLargeOutages() {
	w.budget = 16 * budgetBytes
	w.start()
	w.awaitSpread()

	w.isQuiet.Store(true)
	kept := w.readEpochs(w.fencedRoute())
	leasesSurvive := w.seed%2 == 1
	restart := w.stopCoordinator(leasesSurvive)
	w.checkFlowing(2 * leaseTTL)
	w.checkQuestions(leaseTTL)
	restart()
	w.feedFor(recoveryTime + leaseTTL)
	if leasesSurvive {
		w.checkEpochs("an agreed outage", kept)
	}

	w.isQuiet.Store(false)
	w.finish()

	restart = w.stopCoordinator(leasesSurvive)
	w.feedFor(leaseTTL)
	w.crashNode(w.drawFencedOwner().name)
	w.feedFor(proofTime + leaseTTL)
	w.checkEnded("one TTL without an agreement", nil, w.nodeNames()...)
	restart()

	w.finish()
	w.stopAll()
}

// awaitSpread waits until each node runs a partition.
func (w *world) awaitSpread() {
	for began := time.Now(); !w.failed(); <-time.After(time.Second) {
		busy := 0
		for _, process := range w.alive {
			busy += min(len(process.openRuns()), 1)
		}

		if busy == len(w.members) {
			return
		}

		if time.Since(began) > convergeTimeout {
			w.failf("%d nodes have a partition\n%s", busy, w.describe())
		}
	}
}

// checkQuestions is checkFlowing. It also checks that each node asks each other five times in a TTL.
func (w *world) checkQuestions(length time.Duration) {
	count := func() (questions uint64) {
		for _, process := range w.alive {
			process.mu.Lock()
			questions += process.calls["peer contact"]
			process.mu.Unlock()
		}

		return questions
	}

	before := count()
	w.checkFlowing(length)

	pairs := uint64(len(w.members) * (len(w.members) - 1))
	if asked, want := count()-before, pairs*uint64(5*length/leaseTTL); asked < want-pairs || asked > want+pairs {
		w.failf("%d questions in %v, want about %d", asked, length, want)
	}
}
