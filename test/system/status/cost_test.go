//go:build servers

package status

import (
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
)

const megabyte = 1_000_000

func TestOutageOf100PartitionsWritesLessThanAMegabyteAMinute(t *testing.T) {
	for name, test := range map[string]struct {
		fault    *fault
		nodes    []string
		recovery time.Duration
	}{
		"refused, one node":  {databaseAway, []string{"n1"}, 13 * time.Second},
		"refused, ten nodes": {databaseAway, []string{"n1", "n2", "n3", "n4", "n5", "n6", "n7", "n8", "n9", "n10"}, 13 * time.Second},
		"wrong password":     {&fault{"connect", connectors.ClassPermanent, "password authentication failed"}, []string{"n1", "n2", "n3"}, 63 * time.Second},
		"missing table":      {&fault{"open", connectors.ClassPermanent, "no such table"}, []string{"n1", "n2", "n3"}, 63 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 100, func(w *world) {
				w.start(test.nodes...)
				w.pass(10 * time.Second)
				w.fault.Store(test.fault)
				w.produce(1)
				w.apply()

				for minute := range 2 {
					byKind, total := w.measure(func() { w.pass(time.Minute) })
					if total >= megabyte {
						w.t.Errorf("%d bytes in minute %d", total, minute+1)
					}

					if minute > 0 && (byKind["history"] > 0 || test.fault.step == "connect" && byKind["epochs"] > 0) {
						w.t.Errorf("retries are written in minute %d: %v", minute+1, byKind)
					}
				}

				for _, l := range w.leases("n1") {
					if l.State != lease.StateQuarantined || l.Reason == "" || l.Stale {
						w.t.Fatalf("during the outage: %+v", l)
					}
				}

				w.fault.Store(nil)
				w.pass(test.recovery)
				if r := w.route("n1"); r.State != lease.StateRunning || r.Owned != 100 {
					w.t.Errorf("%v after the outage: %+v", test.recovery, r)
				}
			})
		})
	}
}

// Each try claims its record before it fails, so it can't do without the coordinator.
func TestOutputThatFailsAfterItsClaimWritesLessThanAMegabyteAMinute(t *testing.T) {
	inWorld(t, 100, func(w *world) {
		w.start("n1", "n2", "n3")
		w.fault.Store(&fault{"write", connectors.ClassConnection, "no space left on device"})
		w.produce(1)
		w.apply()
		w.pass(90 * time.Second)

		if _, total := w.measure(func() { w.pass(time.Minute) }); total >= megabyte {
			w.t.Errorf("%d bytes", total)
		}

		w.fault.Store(nil)
		w.pass(28 * time.Second)
		if r := w.route("n1"); r.State != lease.StateRunning || r.Written != 100 || r.Error != "" {
			w.t.Errorf("after the outage: %+v", r)
		}
	})
}

func TestHealthyPartitionsWriteLittle(t *testing.T) {
	inWorld(t, 100, func(w *world) {
		w.start("n1", "n2", "n3")
		w.pass(10 * time.Second)
		w.apply()
		w.pass(20 * time.Second)

		if byKind, total := w.measure(func() { w.pass(time.Minute) }); total != byKind["pulses"] || total > 10_000 {
			w.t.Errorf("idle: %v", byKind)
		}

		byKind, total := w.measure(func() {
			for range 60 {
				w.produce(1)
				w.pass(time.Second)
			}
		})
		if total-byKind["checkpoints"] >= megabyte {
			w.t.Errorf("busy: %v", byKind)
		}
	})
}
