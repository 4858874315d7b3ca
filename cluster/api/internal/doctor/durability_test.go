package doctor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
	"github.com/mqbridge/mqb/route"
)

func TestAThousandRoutesAskEachServerOnceAboutItsState(t *testing.T) {
	t.Parallel()
	client, keys := memory.New(), lease.NewKeys("mqb")
	defer client.Close()

	urls := []string{"kv://fine", "kv://weak", "kv://other@weak", "kv://u:hunter2@down"}
	for i := range 1000 {
		spec := fmt.Sprintf("input: {db: {}}\noutput: {db: {url: %q, table: t%d}}", urls[i%4], i%40)
		stored := lease.Encode(lease.Route{Format: lease.RouteFormat, Spec: spec})
		if _, err := client.Txn(t.Context(), nil, []lease.Op{lease.Put(keys.Route(fmt.Sprintf("r%03d", i)), stored)}); err != nil {
			t.Fatal(err)
		}
	}

	var mu sync.Mutex
	asked := map[string][]int{} // the number of states in each call
	ownState := func(config any, site connectors.Site) []connectors.StateServer {
		output := config.(*tableOutput)
		inspect := func(_ context.Context, states []connectors.OwnState) (connectors.StateReport, error) {
			mu.Lock()
			defer mu.Unlock()

			switch asked[output.URL] = append(asked[output.URL], len(states)); output.URL {
			case "kv://fine":
				return connectors.StateReport{Address: "fine"}, nil
			case "kv://weak":
				return connectors.StateReport{Address: "weak", Weaknesses: []connectors.Weakness{{Problem: "one copy", Advice: "run", Fix: "copy"}}}, nil
			case "kv://other@weak":
				return connectors.StateReport{Address: "weak"}, nil
			}

			return connectors.StateReport{}, errors.New("no answer from " + output.URL)
		}
		if site.Leg == "" {
			return nil
		}

		return []connectors.StateServer{{Key: output.URL, States: []connectors.OwnState{{Name: "positions", Guards: output.Table}}, Inspect: inspect}}
	}

	registry := connectors.NewRegistry([]connectors.Type{{OwnState: ownState, EndpointType: route.EndpointType{
		Name: "db", NewConfig: func() any { return new(tableOutput) },
		Source: func(any) route.SourceCapabilities { return route.SourceCapabilities{Locality: route.Shared} },
		Sink:   func(any) route.SinkCapabilities { return route.SinkCapabilities{Locality: route.Shared} },
	}}}, nil)
	doctor := &Doctor{Catalog: catalog.New(catalog.Config{Coordinator: client, Keys: keys, Registry: registry})}
	checks := doctor.checkOwnState(t.Context())
	if want := map[string][]int{urls[0]: {10}, urls[1]: {10}, urls[2]: {10}, urls[3]: {10}}; !maps.EqualFunc(asked, want, slices.Equal) {
		t.Errorf("asked %v, want %v", asked, want)
	}

	if len(checks) != 3 || checks[0].Verdict != wire.VerdictOK || checks[1] != (wire.Check{Verdict: wire.VerdictWarn, Check: checkDurability, Subject: "weak", Detail: "one copy", Advice: "run: copy"}) {
		t.Fatalf("%+v", checks)
	}

	if down := checks[2]; down.Verdict != wire.VerdictWarn || down.Subject != "r003" || !strings.Contains(down.Detail, "no answer") || strings.Contains(down.Detail, "hunter2") {
		t.Errorf("a server that is down: %+v", down)
	}
}
