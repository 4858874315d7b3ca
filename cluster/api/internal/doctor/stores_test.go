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
	"testing/synctest"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/coordinator"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
	"github.com/mqbridge/mqb/route"
)

// tableOutput is a transactional output. All tables of a URL share a store.
type tableOutput struct {
	URL   string `yaml:"url"`
	Table string `yaml:"table"`
}

func (o *tableOutput) StoreSettings() any { return o.URL }

// checkStoresOf checks the stores of routes with the names r0, r1 and so on. Opening a store calls open.
// It returns the checks by route.
func checkStoresOf(t *testing.T, specs []string, open func(context.Context, *route.Spec) error) map[string]wire.Check {
	t.Helper()
	client, keys := memory.New(), lease.NewKeys("mqb")
	defer client.Close()
	store := coordinator.New(client, keys)
	defer store.Close()

	for i, spec := range specs {
		stored := lease.Encode(lease.Route{Format: lease.RouteFormat, Spec: spec})
		if _, err := client.Txn(t.Context(), nil, []lease.Op{lease.Put(keys.Route(fmt.Sprint("r", i)), stored)}); err != nil {
			t.Fatal(err)
		}
	}

	newType := func(name string, repeat route.Repeat) connectors.Type {
		return connectors.Type{EndpointType: route.EndpointType{
			Name: name, NewConfig: func() any { return new(tableOutput) },
			Source: func(any) route.SourceCapabilities { return route.SourceCapabilities{Locality: route.Shared} },
			Sink: func(any) route.SinkCapabilities {
				return route.SinkCapabilities{Locality: route.Shared, Repeat: repeat}
			},
		}}
	}
	registry := connectors.NewRegistry([]connectors.Type{newType("plain", route.RepeatByKey), newType("db", route.RepeatByTransaction)}, nil).
		WithStores(checkpoint.Type{StoreType: route.StoreType{Schemes: []string{"kv"}}})
	doctor := &Doctor{Catalog: catalog.New(catalog.Config{
		Coordinator: client, Keys: keys, Cluster: "mqb", Registry: registry,
		OpenStore: func(ctx context.Context, spec *route.Spec) (checkpoint.Store, func() error, error) {
			return store, func() error { return nil }, open(ctx, spec)
		},
	})}
	checks := map[string]wire.Check{}
	for _, check := range doctor.checkStores(t.Context()) {
		checks[check.Subject] = check
	}

	if len(checks) != len(specs) {
		t.Fatalf("%d routes have a check, want %d", len(checks), len(specs))
	}

	return checks
}

func plainRoute(store string) string {
	return "input: {plain: {}}\noutput: {plain: {}}\ncheckpoint_store: " + store
}

func TestDoctorProbesEachStoreOnceFor1000Routes(t *testing.T) {
	t.Parallel()
	var specs []string
	for i := range 200 {
		specs = append(specs, fmt.Sprintf("input: {plain: {}}\noutput: {plain: {table: t%d}}", i), plainRoute("coordinator"), plainRoute("kv://a"))
		for _, url := range []string{"first", "second"} {
			specs = append(specs, fmt.Sprintf("input: {plain: {}}\noutput: {db: {url: %s, table: t%d}}", url, i))
		}
	}

	var mu sync.Mutex
	probes := map[string]int{}
	checks := checkStoresOf(t, specs, func(_ context.Context, spec *route.Spec) error {
		mu.Lock()
		defer mu.Unlock()
		probes[strings.TrimPrefix(spec.CheckpointStore, "coordinator")+spec.Output.Config.(*tableOutput).URL]++
		return nil
	})

	if want := map[string]int{"": 1, "kv://a": 1, "first": 1, "second": 1}; !maps.Equal(probes, want) {
		t.Errorf("probes by store: %v, want %v", probes, want)
	}

	for _, check := range checks {
		if check.Verdict != wire.VerdictOK || !strings.Contains(check.Detail, "supports conditional writes") {
			t.Fatalf("a healthy route: %+v", check)
		}
	}
}

func TestDoctorBlamesOnlyTheRoutesThatAFaultConcerns(t *testing.T) {
	t.Parallel()
	specs := []string{plainRoute("kv://up"), plainRoute("kv://up"), plainRoute("kv://down"), plainRoute("kv://down"), "input: {unknown: {}}\noutput: {plain: {}}"}
	checks := checkStoresOf(t, specs, func(_ context.Context, spec *route.Spec) error {
		switch spec.Name {
		case "r0":
			return connectors.Permanent(errors.New("its input lacks a secret"), "")
		case "r2":
			return errors.New("connection refused")
		}

		return nil
	})

	for name, want := range map[string]string{"r0": "lacks a secret", "r1": "supports", "r2": "refused", "r3": "refused", "r4": "unknown"} {
		if check := checks[name]; !strings.Contains(check.Detail, want) || (check.Verdict == wire.VerdictOK) != (name == "r1") {
			t.Errorf("route %s: %+v, want %q", name, check, want)
		}
	}
}

func TestDoctorDoesNotFailAStoreThatItHadNoTimeFor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var specs []string
		for i := range 3 * parallelStores {
			specs = append(specs, plainRoute(fmt.Sprint("kv://silent", i)))
		}

		verdicts := map[wire.Verdict]int{}
		for _, check := range checkStoresOf(t, specs, func(ctx context.Context, _ *route.Spec) error { <-ctx.Done(); return ctx.Err() }) {
			verdicts[check.Verdict]++
		}

		// Only the first ones have had all of storeTimeout.
		if want := map[wire.Verdict]int{wire.VerdictFail: parallelStores, wire.VerdictWarn: 2 * parallelStores}; !maps.Equal(verdicts, want) {
			t.Errorf("verdicts %v, want %v", verdicts, want)
		}
	})
}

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
