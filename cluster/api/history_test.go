package api_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/lease"
)

func TestHistoriesShowRefusalsOnTheirRuns(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.apply(t, file+"  audit:\n    input: {sys: {url: c}}\n    output: {sys: {url: d}}\n", "")
	routes, err := f.Routes(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	runs := lease.Encode(lease.History{{Epoch: 1, Node: "n1", End: lease.EndLost}, {Epoch: 2, Node: "n2"}})
	f.put(t, f.keys.History("deleted", "p"), runs)
	for _, r := range routes.Routes {
		f.put(t, f.keys.History(r.UID, "refusals"), runs) // a partition may have any name
		if r.Name == "orders/eu" {
			f.put(t, f.keys.Owner(r.Name, "refusals"), lease.Encode(lease.Owner{Node: "n2", Epoch: 2}))
			f.put(t, f.keys.Refusals(r.UID, "refusals"), lease.Encode(lease.Refusals{Runs: []lease.Refusal{{Epoch: 1, Stored: 2, Time: at}}}))
		}
	}

	describe := func(history api.History, err error) []string {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}

		return lists.Map(history.Runs, func(run api.Run) string {
			text := fmt.Sprintf("%s %d running=%t", run.Route, run.Epoch, run.End == "")
			if run.Refusal != nil {
				text += fmt.Sprintf(" refused by %d at %s", run.Refusal.Epoch, run.Refusal.Time.Format(time.TimeOnly))
			}

			return text
		})
	}

	all := []string{"audit 2 running=false", "audit 1 running=false", "orders/eu 2 running=true", "orders/eu 1 running=false refused by 2 at 03:04:05"}
	if got := describe(f.Histories(t.Context())); !slices.Equal(got, all) {
		t.Errorf("all routes: %q", got)
	}

	if got := describe(f.Histories(t.Context(), "audit", "unknown")); !slices.Equal(got, all[:2]) {
		t.Errorf("some routes: %q", got)
	}

	if got := describe(f.History(t.Context(), "orders/eu", "refusals")); !slices.Equal(got, all[2:]) {
		t.Errorf("one partition: %q", got)
	}
}
