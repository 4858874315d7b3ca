package view

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint/postgres"
	"github.com/mqbridge/mqb/cluster/api/internal/words"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/amqp"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/connectors/http"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/route"
)

// backloggedCluster has the route r, whose only partition has a lag, and waits for one thing.
func backloggedCluster(t *testing.T, spec string, waits lease.RouteWaits) (*Snapshot, map[string]About) {
	t.Helper()
	registry := connectors.NewRegistry([]connectors.Type{amqp.Type(), file.Type(), http.Type(), sqlx.Type()}, middleware.Types()).WithStores(postgres.Type())
	decoded, err := route.DecodeStored("r", strings.NewReplacer(
		"FILES", "file: {path: /in/*.jsonl}", "QUEUE", "amqp: {url: 'amqp://127.0.0.1', queue: q}", "SERVICE", "http: {url: 'http://127.0.0.1:1'}",
		"DB", "url: 'postgres://127.0.0.1/shop'",
	).Replace(spec), registry, false)
	if err != nil {
		t.Fatalf("%s: %v", spec, err)
	}

	s, about := troubledCluster(lease.PartitionStatus{Route: "r", Partition: "0", State: lease.StateRunning, Lag: 5000})
	about["r"] = About{Enabled: true, tuning: words.NewTuning(decoded, registry)}
	s.Loads = map[string]lease.Load{"n1": {Capacity: 2, Waits: map[string]lease.RouteWaits{"r": waits}}}

	return s, about
}

func TestAdviceNamesOnlyAChangeThatTheRouteCanMake(t *testing.T) {
	t.Parallel()
	const table, cursor = "sqlx: {DB, table: t, columns: auto}", "sqlx: {DB, table: t, cursor_column: id}"
	const query = "lookup: {from: {sqlx: {DB, lookup_query: 'SELECT 1', max_connections: 300}}, into: x}"

	for _, test := range []struct{ kind, stage, spec, want string }{
		{"connection", "output", "{input: {FILES}, output: {" + table + "}}", "raise max_connections of the output from 10 to 40"},
		{"connection", "input", "{input: {" + cursor + "}, output: {" + table + "}}", "raise max_connections of the input from 10 to 40"},
		{"connection", "steps", "{input: {FILES, steps: [" + query + "]}, output: {SERVICE}}", "raise max_connections of the steps from 300 to 1000"},
		// The key of this name in http is for its listener.
		{"connection", "output", "{checkpoint_store: 'postgres://127.0.0.1/shop', input: {FILES}, output: {SERVICE}}", "Give the route's checkpoint_store"},

		{"output", "", "{input: {FILES}, output: {SERVICE}}", "raise batch_concurrency of the output from 20 to 80, and run `mqbctl apply FILE --position keep`"},
		{"output", "", "{batch_size: 10, input: {FILES}, output: {SERVICE}}", "Raise batch_size of the route from 10 to 40"},
		{"output", "", "{batch_size: 10, input: {FILES}, output: {" + table + "}}", "Make the system of the output faster"},
		{"output", "", "{input: {QUEUE}, output: {" + table + "}}", "raise partitions of the route from 1 to 4"},
		{"output", "", "{input: {QUEUE}, output: {file: {path: /out.jsonl}}}", "Make the system of the output faster"},

		{"input", "", "{input: {QUEUE}, output: {SERVICE}}", "raise partitions of the route from 1 to 4"},
		{"input", "", "{input: {" + cursor + "}, output: {SERVICE}}", "Make the system of the input faster"},
		{"input", "", "{batch_size: 10, input: {FILES}, output: {SERVICE}}", "Make the system of the input faster"},

		{"steps", "", "{input: {FILES, steps: [cast: {a: int}]}, output: {SERVICE, steps: [retry: {}]}}", "Give n1 more CPUs, since the steps only compute"},
		{"steps", "", "{concurrency: 1, input: {FILES, steps: [cast: {a: int}]}, output: {SERVICE}}", "Raise concurrency of the route from 1 to 4"},
		{"steps", "", "{input: {FILES, steps: [" + query + ", parallel: {max_in_flight: 8}]}, output: {SERVICE}}", "Raise concurrency of the route from 8 to 32"},
		{"steps", "", "{input: {FILES, steps: [delay: {delay_ms: 10}]}, output: {SERVICE}}", "The step delay takes one batch at a time"},
	} {
		s, about := backloggedCluster(t, test.spec, lease.RouteWaits{Partitions: 1, Shares: map[string]float64{test.kind: 1}, NeedsConnections: test.stage})

		found := s.RoutesView(about).Routes[0].Bottleneck
		if found == nil || found.Kind != test.kind || !strings.Contains(found.Next, test.want) || found.NodeHelps {
			t.Errorf("%s of %s:\ngot  %+v\nwant %s", test.kind, test.spec, found, test.want)
		}
	}
}

func TestABottleneckNeedsACurrentReportAndALag(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change  func(s *Snapshot)
		isNamed bool
	}{
		"the role read": {func(s *Snapshot) { s.Redact() }, true},
		"an older node": {func(s *Snapshot) { s.Loads["n1"] = lease.Load{Capacity: 2} }, false},
		"a new version": {func(s *Snapshot) { s.Routes["r"] = lease.Route{UID: "r", Generation: 2} }, false},
		"no lag":        {func(s *Snapshot) { s.Statuses["n1"].Partitions[0].Lag = 0 }, false},
		"trouble":       {func(s *Snapshot) { s.Statuses["n1"].Partitions[0].Cause.Kind = "locked" }, false},
	} {
		s, about := backloggedCluster(t, "{input: {FILES}, output: {SERVICE}}", lease.RouteWaits{Partitions: 1, Shares: map[string]float64{"output": 1}})
		test.change(s)

		if found := s.RoutesView(about).Routes[0].Bottleneck; (found != nil) != test.isNamed {
			t.Errorf("%s: got %+v", name, found)
		}
	}
}

func TestAnotherNodeDoesNotHelpPartitionsThatCannotMove(t *testing.T) {
	t.Parallel()
	s, about := backloggedCluster(t, "{input: {FILES}, output: {SERVICE}}", lease.RouteWaits{Partitions: 2, Shares: map[string]float64{"memory": 1}})
	if found := s.RoutesView(about).Routes[0].Bottleneck; !found.NodeHelps {
		t.Errorf("on shared storage: %+v", found)
	}

	s.Partitions[Key{"r", "0"}] = lease.Partition{ID: "0", Node: "n1"}
	if found := s.RoutesView(about).Routes[0].Bottleneck; found.NodeHelps {
		t.Errorf("on the disk of a node: %+v", found)
	}
}

func TestTheLargestShareIsTheBottleneckUnlessItIsASymptom(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		shares map[string]float64
		want   string
	}{
		{map[string]float64{"output": 0.7, "connection": 0.3}, "connection"},
		{map[string]float64{"output": 0.9, "connection": 0.1}, "output"},
		{map[string]float64{"memory": 0.9, "connection": 0.06, "output": 0.04}, "connection"},
		{map[string]float64{"memory": 1}, "memory"},
		{map[string]float64{"memory": 0.4, "output": 0.6}, "memory"},
		{map[string]float64{"input": 0.6, "output": 0.4}, "output"},
		{map[string]float64{"input": 0.8, "output": 0.2}, "input"},
	} {
		if got := chooseBottleneck(test.shares).String(); got != test.want {
			t.Errorf("%v: got %s, want %s", test.shares, got, test.want)
		}
	}
}
