package simulation

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/mqbridge/mqb/message"
)

// TestOutages begins each history with a trial in a quiet cluster, where it is certain what must continue and what must
// end. Then outages meet freezes, one-sided cuts, new nodes and an operator. Throughout, contact_test.go judges each
// effect by what its process has heard.
//
//tier:soak [4-9]\d|1\d\d
func TestOutages(t *testing.T) {
	runSeeds(t, 150, func(t *testing.T, seed uint64) {
		world := newWorld(t, seed)
		defer world.reportFailures()
		world.runOutages()
	})
}

// outageBudget has room for the batches that runs keep while they wait.
// TestAWaitingRouteCanHoldUpAnotherInASmallBudget pins what may happen with the usual budget.
const outageBudget = 16 * budgetBytes

// A route that holds nothing may overdraw a full budget, unless the waiting route has done so before.
func TestAWaitingRouteCanHoldUpAnotherInASmallBudget(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		size                   int64
		hasOverdrawn, isHeldUp bool
	}{
		{size: budgetBytes},
		{size: budgetBytes, hasOverdrawn: true, isHeldUp: true},
		{size: outageBudget, hasOverdrawn: true},
	} {
		budget := message.NewBudget(c.size)
		waiting, fenced := budget.For("route lake"), budget.For("route rows")
		fill := func(holder *message.Budget) (held message.Lease) {
			for {
				batch, ok := holder.TryAcquire(batchBytes)
				if !ok {
					return held
				}

				held.Join(batch)
			}
		}

		if c.hasOverdrawn {
			written := fill(fenced)
			fill(waiting)
			written.Release()
		}

		fill(waiting)
		if _, ok := fenced.TryAcquire(batchBytes); ok == c.isHeldUp {
			t.Errorf("%+v: the fenced route gets a batch: %t", c, ok)
		}
	}
}

func (w *world) runOutages() {
	w.budget = outageBudget
	trial := trials[w.seed%uint64(len(trials))]
	if trial.hasOldNode {
		w.oldNode = nodes[w.rng.IntN(len(nodes))]
	}

	w.start()
	<-time.After(w.span(8*time.Second, 9*time.Second)) // the partitions are balanced
	w.addEvent("trial: %s", trial.name)
	w.isQuiet.Store(true)
	trial.run(w)
	w.isQuiet.Store(false)

	w.faulty.Store(true)
	w.runActions(8+w.rng.IntN(10), 15*time.Second, w.runOutageAction)
	w.finishPurge()
	w.finish()
	w.stopAll()
}

// runOutageAction runs one random action. Records arrive soon after it.
func (w *world) runOutageAction(later scheduler) {
	later(w.span(0, 8*time.Second), w.growLogs)
	name, other := nodes[w.rng.IntN(len(nodes))], nodes[w.rng.IntN(len(nodes))]
	process, length := w.alive[name], w.span(time.Second, 14*time.Second)

	switch draw := w.rng.IntN(20); {
	case draw < 3:
		w.startOutage(later, length, draw > 0)
	case draw < 5:
		w.addEvent("all running nodes are cut off from the coordinator")
		w.cutOffAll()
		for _, name := range w.nodeNames() {
			process := w.alive[name]
			later(length+w.span(0, 2*time.Second), func() { w.endCut(process) })
		}

		later(w.span(0, length), w.addNode)
		later(w.span(0, length), func() { w.operate(later) })
	case draw < 6:
		w.setCut(direction{name, other}, true)
		later(length, func() { w.setCut(direction{name, other}, false) })
	case draw < 7 && process != nil:
		w.dropReplies(process)
		later(length, func() { w.endCut(process) })
	case draw < 8:
		w.addNode()
	case draw < 10:
		w.operate(later)
	case draw < 13 && process != nil:
		before := []string{"", "table commit", "peer contact"}[w.rng.IntN(3)]
		w.addEvent("%s freezes before %q", name, before)
		process.freeze(before)
		later(length/2, func() { w.addEvent("%s thaws", name); process.thaw() })
	default:
		w.runAction(later)
	}
}

func (w *world) growLogs() {
	for _, simRoute := range w.routes {
		for _, log := range simRoute.logs {
			log.appendRecords(3)
		}
	}
}

// addNode starts a node that no other has heard of, unless there are five.
func (w *world) addNode() {
	for _, name := range []string{"n4", "n5"} {
		if w.lives[name] == 0 {
			w.addEvent("%s joins", name)
			w.startNode(name)
			return
		}
	}
}

// fencedRoute returns the route that continues in an outage.
func (w *world) fencedRoute() *simRoute { return w.routes[1] }

// operate pauses, resets or purges the fenced route, if the operator reaches the coordinator.
func (w *world) operate(later scheduler) {
	ctx, route := context.Background(), w.fencedRoute()
	switch draw := w.rng.IntN(5); {
	case w.isAway || route.isPurged:
	case draw < 2:
		w.addEvent("%s is paused: %v", route.name, w.catalog.Pause(ctx, route.name))
		later(w.span(0, 6*time.Second), func() {
			if !route.isPurged {
				w.addEvent("%s is resumed: %v", route.name, w.catalog.Resume(ctx, route.name))
			}
		})
	case draw < 4:
		// This fails if a frozen owner holds a row. The new series begins all the same.
		_, err := w.catalog.Reset(ctx, route.name, "")
		w.addEvent("%s is reset: %v", route.name, err)
	default:
		_ = w.purge()
	}
}

func (w *world) purge() error {
	route := w.fencedRoute()
	route.isPurged = true
	w.addEvent("%s is being purged", route.name)
	_, err := w.catalog.Purge(context.Background(), route.name, false)
	w.addEvent("%s is purged: %v", route.name, err)
	if err != nil {
		return fmt.Errorf("purge: %w", err)
	}

	return nil
}

// finishPurge repeats a purge that has failed, as its error advises.
func (w *world) finishPurge() {
	if _, err := w.catalog.Get(context.Background(), w.fencedRoute().name); err != nil || !w.fencedRoute().isPurged {
		return
	}

	w.endFaults()
	if err := w.purge(); err != nil {
		w.failf("%v", err)
	}
}
