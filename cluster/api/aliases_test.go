package api_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/lease"
)

func TestASnapshotShowsWhatWasReadAndWhatItsCallerChanges(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.put(t, f.keys.Route("r"), lease.Encode(lease.Route{UID: "u"}))
	f.put(t, f.keys.Owner("r", "p"), lease.Encode(lease.Owner{Node: "n1", Epoch: 3}))
	f.put(t, f.keys.Pin("r", "p"), lease.Encode(lease.Pin{Node: "n2"}))
	f.put(t, f.keys.Totals("u", "p"), lease.Encode(lease.Totals{Written: 7}))

	snapshot, err := api.Read(t.Context(), f.c, f.keys)
	if err != nil {
		t.Fatal(err)
	}

	about := map[string]api.About{"r": {Enabled: true}}
	if got := snapshot.Leases(about).Leases; len(got) != 1 || got[0].Partition != "p" || got[0].Epoch != 3 || got[0].Pinned != "n2" || got[0].Written != 7 {
		t.Errorf("got %+v", got)
	}

	clear(snapshot.Owners)
	snapshot.Nodes = map[string]lease.Node{"n9": {}}
	if routes, nodes := snapshot.RoutesView(about).Routes, snapshot.NodesView(nil).Nodes; routes[0].Owned != 0 || len(nodes) != 1 {
		t.Errorf("after a change: %+v and %+v", routes, nodes)
	}
}

func TestAnInvalidBodyIsRefusedWithThePublicNameOfItsType(t *testing.T) {
	t.Parallel()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, newFixture(t).url+"/v1/routes/r/move", strings.NewReader("[]"))
	if err != nil {
		t.Fatal(err)
	}

	if status, body := do(t, req); status != http.StatusBadRequest || !strings.Contains(body, " of type api.MoveRequest") {
		t.Errorf("got %d %s", status, body)
	}
}
