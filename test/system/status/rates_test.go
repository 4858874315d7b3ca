//go:build servers

package status

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"
)

// flow adds 10 records a second to each partition.
func (w *world) flow(d time.Duration) {
	for range d / (100 * time.Millisecond) {
		w.produce(1)
		w.pass(100 * time.Millisecond)
	}
}

func wantRates(w *world, when string, rates []float64, want, tolerance float64) {
	w.t.Helper()
	if len(rates) == 0 || slices.ContainsFunc(rates, func(rate float64) bool { return math.Abs(rate-want) > tolerance*want }) {
		w.t.Errorf("%s: rates %v, want %v", when, rates, want)
	}
}

// A node with 100 partitions saves its totals more rarely than the rates have points.
func TestRatesAreEvenWhateverTheIntervalOfSaves(t *testing.T) {
	for _, partitions := range []int{1, 100} {
		t.Run(fmt.Sprint(partitions), func(t *testing.T) {
			inWorld(t, partitions, func(w *world) {
				want := 10 * float64(partitions)
				w.start("n1")
				w.apply()
				if r := w.route("n1"); len(r.Rates()) > 0 {
					w.t.Errorf("a new node knows the rates %v", r.Rates())
				}

				w.flow(30 * time.Second)
				for range 8 {
					w.flow(1300 * time.Millisecond)
					r := w.route("n1")
					wantRates(w, "while records flow", append(r.Rates()[len(r.Rates())-4:], r.Rate), want, 0.15)
				}

				w.pass(40 * time.Second)
				r := w.route("n1")
				wantRates(w, "after the last record", append(r.Rates()[len(r.Rates())-6:], r.Rate), 0, 0)

				var records float64
				for _, rate := range r.Rates() {
					records += 4 * rate
				}

				if written := float64(r.Written); records > 1.01*written || records < 0.6*written {
					w.t.Errorf("the rates add up to %v of %v records: %v", records, written, r.Rates())
				}

				w.pass(2 * time.Minute)
				if r = w.route("n1"); len(r.Rates()) != 30 || slices.Max(r.Rates()) != 0 {
					w.t.Errorf("idle for two minutes: %v", r.Rates())
				}
			})
		})
	}
}

func TestRatesIgnoreMovesAndWhatANewNodeHasMissed(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.start("n1")
		w.apply()
		w.flow(30 * time.Second)
		w.start("n2")
		w.flow(15 * time.Second)
		w.must(w.catalog.Drain(w.t.Context(), "n1"))
		w.flow(25 * time.Second)

		for _, l := range w.leases("n1") {
			if l.Owner != "n2" {
				w.t.Fatalf("not moved: %+v", l)
			}
		}

		wantRates(w, "on the old node", w.route("n1").Rates()[2:], 20, 0.3)
		wantRates(w, "on the new node", w.route("n2").Rates(), 20, 0.3)

		w.must(w.catalog.Delete(w.t.Context(), "r"))
		w.records.Store(0)
		w.pass(time.Second)
		w.apply()
		w.pass(5 * time.Second)
		wantRates(w, "of a new route with the old name", w.route("n2").Rates(), 0, 0)
	})
}
