//go:build servers

package status

import (
	"slices"
	"testing"
	"time"
)

func TestListenersHavePartitionsOnlyOnNodesThatMayRunThem(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		want := func(owners ...string) {
			w.t.Helper()
			var got []string
			for _, row := range w.leases("a") {
				got = append(got, row.Owner)
			}

			if !slices.Equal(got, owners) {
				w.t.Fatalf("the partitions have the owners %q, want %q", got, owners)
			}
		}

		w.start("a", "b", "forbidden")
		w.applyRoute("r", "input: {listener: {}}, output: {database: {}}, placement: {exclude: [forbidden]}")
		w.pass(20 * time.Second)
		want("a", "b")

		w.kill("b")
		w.start("c")
		w.pass(20 * time.Second)
		want("a", "c")
		if r := w.route("a"); r.Trouble != nil {
			w.t.Errorf("trouble: %+v", r.Trouble)
		}

		for range 5 { // at each point of the listing's interval
			w.must(w.catalog.Drain(w.t.Context(), "c"))
			w.pass(6 * time.Second)
			want("a")
			w.must(w.catalog.Undrain(w.t.Context(), "c"))
			w.pass(time.Second)
			want("a", "c")
		}

		// If no node may run it, the route says why.
		w.must(w.catalog.Drain(w.t.Context(), "a"))
		w.must(w.catalog.Drain(w.t.Context(), "c"))
		w.pass(10 * time.Second)
		if r := w.route("a"); r.Trouble == nil || r.Trouble.Kind != "unassigned" {
			w.t.Errorf("trouble: %+v", r.Trouble)
		}
	})
}
