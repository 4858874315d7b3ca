//go:build servers

package status

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/lease"
)

func TestFailingSinceSurvivesRetriesReleasesAndMoves(t *testing.T) {
	for _, f := range []*fault{databaseAway, {"open", connectors.ClassPermanent, "no such table"}, {"write", connectors.ClassConnection, "disk full"}} {
		t.Run(f.step, func(t *testing.T) {
			inWorld(t, 1, func(w *world) {
				w.start("n1")
				w.pass(10 * time.Second)
				w.fault.Store(f)
				w.produce(1)
				w.apply()
				began := time.Now()
				check := func(node, when string) {
					w.t.Helper()
					l := w.leases(node)[0]
					if l.FailingSince.Sub(began).Abs() > 5*time.Second || !strings.Contains(l.Reason, f.text) || !w.route(node).FailingSince.Equal(l.FailingSince) {
						w.t.Errorf("%s: want a failure since %v: %+v", when, began, l)
					}
				}

				w.pass(15 * time.Second)
				check("n1", "while it is retried")
				w.pass(3 * time.Minute)
				check("n1", "after give_up_after")

				w.start("n2")
				w.must(w.nodes["n1"].Stop(w.t.Context()))
				w.pass(20 * time.Second)
				check("n2", "after a move")

				w.start("n3")
				w.kill("n2")
				w.pass(30 * time.Second)
				check("n3", "after a kill")

				w.fault.Store(nil)
				w.pass(70 * time.Second)
				if l := w.leases("n3")[0]; !l.FailingSince.IsZero() || l.Broken || l.State != lease.StateRunning {
					w.t.Errorf("after the outage: %+v", l)
				}

				f = &fault{"write", connectors.ClassPermanent, "permission denied"}
				w.fault.Store(f)
				w.produce(1)
				began = time.Now()
				w.pass(10 * time.Second)
				check("n3", "in the next outage")
			})
		})
	}
}

func TestRepeatsDoNotPushOutTheFirstError(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.start("n1")
		w.apply()
		w.pass(10 * time.Second)
		w.fault.Store(&fault{"write", connectors.ClassPermanent, "first error"})
		w.produce(1)
		w.pass(time.Second)
		for range 20 {
			for _, text := range []string{"second error", "third error"} {
				w.fault.Store(&fault{"open", connectors.ClassConnection, text})
				w.pass(70 * time.Second)
			}
		}

		w.fault.Store(nil)
		w.pass(time.Minute)

		runs := get[api.History](w, "n1", "routes/r/history").Runs
		ends := lists.Map(runs, func(run api.Run) string { return run.End })
		if len(runs) != 4 || ends[0] != "" || runs[0].Epoch != w.leases("n1")[0].Epoch || runs[0].Epoch < 100 {
			w.t.Fatalf("history: %+v", runs)
		}

		for i, want := range []string{"third error", "second error", "first error"} {
			if !strings.Contains(ends[i+1], want) {
				w.t.Errorf("no %s in %q", want, ends)
			}
		}

		list := slices.DeleteFunc(get[api.Events](w, "n1", "events?local=true").Events, func(e events.Event) bool { return e.Route == "" })
		if len(list) > 8 || !strings.Contains(list[1].Text, "first error") || list[len(list)-1].Kind != "recovered" {
			w.t.Errorf("%d events: %+v", len(list), list[:min(len(list), 10)])
		}
	})
}

func TestWrittenRecordsAreCountedOverAllOwners(t *testing.T) {
	inWorld(t, 4, func(w *world) {
		check := func(node, when string) {
			w.t.Helper()
			if got, want := w.route(node).Written, 4*w.records.Load(); got != want || w.leases(node)[0].Written != want/4 {
				w.t.Errorf("%s: %d written, want %d", when, got, want)
			}
		}

		w.start("n1")
		w.apply()
		w.produce(10)
		w.pass(10 * time.Second)
		check("n1", "at first")

		w.start("n2")
		w.pass(time.Second)
		w.produce(5) // too late for a status
		w.pass(time.Millisecond)
		w.must(w.nodes["n1"].Stop(w.t.Context()))
		w.pass(10 * time.Second)
		check("n2", "after a move")
		if counters := w.leases("n2")[0].Counters; counters.Written != 0 {
			w.t.Errorf("the counters of the new owner: %+v", counters)
		}

		w.produce(3)
		w.pass(1500 * time.Millisecond)
		w.nodes["n2"].link.SetAvailable(false)
		w.pass(2 * w.ttl)
		w.nodes["n2"].link.SetAvailable(true)
		w.pass(10 * time.Second)
		check("n2", "after a lost lease")

		w.produce(2)
		w.pass(5 * time.Second)
		w.start("n3")
		w.kill("n2")
		check("n3", "after a kill")
		w.produce(1)
		w.pass(3 * w.ttl)
		check("n3", "after the next owner has written")

		w.must(w.catalog.Delete(w.t.Context(), "r"))
		w.produce(1)
		w.pass(10 * time.Second)
		left, _, err := w.store.Client().List(w.t.Context(), w.keys.AllTotals())
		if err != nil || len(left) > 0 {
			w.t.Errorf("%d totals outlive their route: %v", len(left), err)
		}
	})
}

func TestSlowTotalsDoNotHoldUpTheStatus(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.start("n1")
		w.apply()
		w.pass(10 * time.Second)

		w.slowTotals.Store(true)
		w.produce(7)
		w.pass(30 * time.Second)
		if l := w.leases("n1")[0]; l.Stale || l.Counters.Written != 7 || l.Written != 0 {
			w.t.Errorf("while the totals wait: %+v", l)
		}

		w.slowTotals.Store(false)
		w.pass(10 * time.Second)
		if l := w.leases("n1")[0]; l.Written != 7 {
			w.t.Errorf("afterwards: %+v", l)
		}
	})
}

// interruptedRead calls a function after a prefix was listed.
type interruptedRead struct {
	lease.Coordinator
	prefix string
	after  func()
}

func (c interruptedRead) List(ctx context.Context, prefix string) ([]lease.KV, int64, error) {
	if strings.HasPrefix(c.prefix, prefix) {
		defer c.after()
	}

	return c.Coordinator.List(ctx, prefix)
}

func TestLeaseThatEndsDuringAReadCountsNothingTwice(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.start("n1")
		w.apply()
		w.produce(10)
		w.pass(10 * time.Second)

		snapshot, err := api.Read(w.t.Context(), interruptedRead{w.store.Client(), w.keys.Statuses(), func() {
			w.kill("n1")
			w.pass(2 * w.ttl)
		}}, w.keys)
		w.must(err)
		if r := snapshot.RoutesView(nil).Routes[0]; r.Written != 10 {
			w.t.Errorf("%+v", r)
		}
	})
}

func TestStatusOfASilentNodeIsStale(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.ttl = 5 * time.Minute
		w.start("n1", "n2")
		w.pass(10 * time.Second)
		w.apply()
		check := func(silent bool, least, most float64) {
			w.t.Helper()
			for _, l := range w.leases("n1") {
				isStale := silent && l.Owner == "n2"
				if l.StatusAge == nil {
					w.t.Fatalf("no age: %+v", l)
				}

				if age := *l.StatusAge; l.Stale != isStale || l.Broken != isStale || isStale && age < least || !isStale && age > 5 || age > most {
					w.t.Errorf("age %v: %+v", age, l)
				}
			}

			if nodes := get[api.Nodes](w, "n1", "nodes").Nodes; nodes[0].Stale || nodes[1].Stale != silent || w.route("n1").Stale != silent {
				w.t.Errorf("nodes: %+v", nodes)
			}
		}

		w.pass(time.Minute) // a status that doesn't change isn't stale
		check(false, 0, 5)

		w.nodes["n2"].link.SetAvailable(false)
		w.pass(40 * time.Second)
		check(true, 40, 45)

		w.nodes["n2"].link.SetAvailable(true)
		w.pass(5 * time.Second)
		check(false, 0, 5)
	})
}

// A node of an older release writes neither pulses nor totals.
func TestStatusOfAnOlderNodeHasNoAge(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.start("n1")
		w.apply()
		entry, err := w.catalog.Get(w.t.Context(), "r")
		w.must(err)
		_, err = w.store.Client().Txn(w.t.Context(), nil, []lease.Op{
			lease.Put(w.keys.Node("old"), []byte(`{"name":"old","instance":"i"}`)),
			lease.Put(w.keys.Owner("r", "p"), []byte(`{"node":"old","instance":"i","epoch":2,"generation":1}`)),
			lease.Put(w.keys.Status("old"), []byte(`{"node":"old","partitions":[{"route":"r","partition":"p","state":"running","epoch":2,"counters":{"written":7}}]}`)),
			lease.Put(w.keys.Totals(entry.Route.UID, "p"), lease.Encode(lease.Totals{Written: 30, FailingSince: time.Now()})),
		})
		w.must(err)

		w.pass(time.Minute)
		l := w.leases("n1")[0]
		if l.State != lease.StateRunning || l.Stale || l.StatusAge != nil || !l.FailingSince.IsZero() || l.Written != 37 || w.route("n1").Written != 37 {
			w.t.Errorf("%+v", l)
		}
	})
}
