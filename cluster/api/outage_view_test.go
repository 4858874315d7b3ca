package api_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	member "github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// awayCoordinator never answers.
type awayCoordinator struct{ lease.Coordinator }

func (awayCoordinator) Get(ctx context.Context, _ string) (*lease.KV, int64, error) {
	<-ctx.Done()
	return nil, 0, lease.ErrUnavailable
}

func (awayCoordinator) List(ctx context.Context, _ string) ([]lease.KV, int64, error) {
	<-ctx.Done()
	return nil, 0, lease.ErrUnavailable
}

// knowingNode is an api.LocalNode. It lacks the coordinator if it is in doubt.
type knowingNode struct {
	state outage.State
	runs  []lease.PartitionStatus
	known []lease.KV
}

func (n knowingNode) Outage() outage.State      { return n.state }
func (knowingNode) WhyRouteWaits(string) string { return "sys has no fence" }

func (n knowingNode) Status() member.Status {
	return member.Status{NodeStatus: lease.NodeStatus{Partitions: n.runs}}
}

func (n knowingNode) LastKnown(prefix string) (kvs []lease.KV) {
	for _, kv := range n.known {
		if strings.HasPrefix(kv.Key, prefix) {
			kvs = append(kvs, kv)
		}
	}

	return kvs
}

const outageAdmin, outageReader = "admin-correct-horse", "read-by-a-dashboard"

var (
	outageKeys = lease.NewKeys("mqb")
	continuing = outage.State{InDoubt: true, For: 100 * time.Second, Continues: true}
)

// lastKnown has a route whose partitions p1, p2 … belong to the nodes n1, n2 …, a partition without an owner, and one that starts on n2.
func lastKnown(nodes int) []lease.KV {
	kvs := []lease.KV{
		{Key: outageKeys.Route("r"), Value: lease.Encode(lease.Route{UID: "uid", Spec: "input: {sys: {url: a}}\noutput: {sys: {url: b}}"})},
		{Key: outageKeys.Partition("r", "new"), Value: lease.Encode(lease.Partition{ID: "new"})},
		{Key: outageKeys.Owner("r", "starts"), Value: lease.Encode(lease.Owner{Node: "n2", Epoch: 1})},
	}
	for i := 1; i <= nodes; i++ {
		name := fmt.Sprint("n", i)
		kvs = append(kvs,
			lease.KV{Key: outageKeys.Node(name), Value: lease.Encode(lease.Node{Name: name, Address: name + ":7070", Instance: "first", Version: "0.2.0"})},
			lease.KV{Key: outageKeys.Owner("r", fmt.Sprint("p", i)), Value: lease.Encode(lease.Owner{Node: name, Epoch: 1})})
	}

	return kvs
}

func runOf(partition string, state lease.State, epoch uint64) lease.PartitionStatus {
	return lease.PartitionStatus{Route: "r", Partition: partition, State: state, Epoch: epoch}
}

// outageCluster has the handlers of the nodes that answer, by name. A call between two of them takes a second.
type outageCluster map[string]http.Handler

func (c outageCluster) add(t *testing.T, name, instance string, node knowingNode) {
	t.Helper()
	tokens, err := api.ParseTokens([]byte(outageAdmin + "\nread viewer " + outageReader))
	if err != nil {
		t.Fatal(err)
	}

	c[name] = api.New(api.Config{
		Node: name, Instance: instance, Coordinator: awayCoordinator{}, Keys: outageKeys, Log: slog.New(slog.DiscardHandler),
		Catalog: catalog.New(catalog.Config{Registry: registry()}), Tokens: func() []*api.Token { return tokens },
		Local: node, LacksCoordinator: func() bool { return node.state.InDoubt },
		Peer: func(ctx context.Context, address, path string) (*http.Response, error) {
			peer := strings.TrimSuffix(address, ":7070")
			if err := wait.Sleep(ctx, time.Second); err != nil || c[peer] == nil {
				return nil, errors.Join(err, errors.New("connection refused"))
			}

			return c.get(ctx, peer, path, outageAdmin).Result(), nil
		},
	}).Handler()
}

func (c outageCluster) get(ctx context.Context, node, path, token string) *httptest.ResponseRecorder {
	request, answer := httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost"+path, nil), httptest.NewRecorder()
	request.Header.Set("Authorization", "Bearer "+token)
	c[node].ServeHTTP(answer, request)
	return answer
}

// expectOutage checks that n1 describes the outage with these texts.
func (c outageCluster) expectOutage(t *testing.T, texts ...string) {
	t.Helper()
	var view api.Outage
	if err := json.Unmarshal(c.get(t.Context(), "n1", "/v1/outage", outageAdmin).Body.Bytes(), &view); err != nil {
		t.Fatal(err)
	}

	got := fmt.Sprintln(view.Text, view.Advice, view.Partitions.Summary.Text)
	for _, node := range view.Nodes {
		got += fmt.Sprintln(node.Name, node.State, node.Seconds, node.SecondsLeft, node.Text)
	}

	for _, row := range view.Partitions.Leases {
		got += fmt.Sprintln(row.Partition, row.Owner, row.Epoch, row.State, row.Reason)
	}

	expectTexts(t, got, texts...)
}

func expectTexts(t *testing.T, got string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(got, text) {
			t.Errorf("no %q in\n%s", text, got)
		}
	}
}

func TestAnOutageShowsWhatEachNodeKnows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := outageCluster{"n5": http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"error":"unknown call","code":"not_found"}`, http.StatusNotFound)
		})}
		c.add(t, "n1", "first", knowingNode{continuing, []lease.PartitionStatus{runOf("p1", lease.StateRunning, 1)}, lastKnown(6)})
		c.add(t, "n2", "first", knowingNode{state: continuing, runs: []lease.PartitionStatus{runOf("p2", lease.StateSuspended, 1), runOf("starts", lease.StateClaiming, 1)}})
		c.add(t, "n3", "first", knowingNode{state: outage.State{InDoubt: true, For: time.Minute, Why: "n6 is silent"}, runs: []lease.PartitionStatus{runOf("p3", lease.StateSuspended, 1)}})
		c.add(t, "n4", "second", knowingNode{state: outage.State{InDoubt: true, Why: "the node has no lease"}})

		c.expectOutage(t,
			"4 of 6 nodes report, and none of them reaches the coordinator", "don't stop or restart a node", "1 running, 2 unknown, 5 suspended",
			"n1 continues 100 800 without the coordinator for 1m40s; fenced runs and listeners continue for up to 13m20s", "p1 n1 1 running",
			"p2 n2 1 suspended it waits for the coordinator, because sys has no fence",
			"n3 suspended 60 0 without the coordinator for 1m0s; all runs were suspended: n6 is silent", "p3 n3 1 suspended nothing runs on its node",
			"n4 suspended 0 0 nothing runs: the node has no lease", "p4 n4 1 suspended it has no run",
			"n5 unknown 0 0 it runs the older release 0.2.0", "p5 n5 1 unknown",
			"n6 unknown 0 0 no answer: connection refused", "p6 n6 1 unknown",
			"new  0 suspended it has no run", "starts n2 1 suspended it has no run")

		// The request of the doctor outlasts its probe of the coordinator.
		expectTexts(t, c.get(t.Context(), "n1", "/v1/doctor", outageReader).Body.String(),
			`"fail","check":"coordinator"`, `"warn","check":"outage","subject":"n2","detail":"without the coordinator for 1m40s`, "p2 suspended: it waits")

		if answer := c.get(t.Context(), "n1", "/v1/leases", outageAdmin); answer.Code != http.StatusServiceUnavailable {
			t.Errorf("leases: %d %s", answer.Code, answer.Body)
		}
	})
}

func TestANodeSaysWhetherItIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cut := outageCluster{}, outage.State{InDoubt: true, For: time.Minute}
		c.add(t, "n1", "first", knowingNode{state: cut})
		c.expectOutage(t, "n1 has not reached the coordinator since it started", "no partition is known")

		c.add(t, "n1", "first", knowingNode{cut, []lease.PartitionStatus{runOf("p1", lease.StateSuspended, 1)}, lastKnown(2)})
		c.expectOutage(t, "n1 may be cut off, so try --server n2:7070")

		c.add(t, "n2", "first", knowingNode{runs: []lease.PartitionStatus{runOf("p1", lease.StateRunning, 2)}})
		c.expectOutage(t, "node n1 is cut off from the coordinator, but node n2 reaches it", "--server n2:7070", "n2 connected", "p1 n2 2 running")

		if got := c.get(t.Context(), "n2", "/v1/outage", outageAdmin).Body.String(); got != `{"node":"n2","lacks_coordinator":false}`+"\n" {
			t.Errorf("a node with the coordinator answers %s", got)
		}
	})
}

func TestAnOutageShowsNoErrorsToTheRoleRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const value = "4000123412341234"
		failing := func(partition string) []lease.PartitionStatus {
			run := runOf(partition, lease.StateQuarantined, 1)
			run.Error, run.Position = "invalid card "+value, "card="+value
			return []lease.PartitionStatus{run}
		}

		c := outageCluster{}
		c.add(t, "n1", "first", knowingNode{continuing, failing("p1"), lastKnown(2)})
		c.add(t, "n2", "first", knowingNode{state: continuing, runs: failing("p2")})

		for path, status := range map[string]int{"/v1/outage": http.StatusOK, "/v1/doctor": http.StatusOK, "/v1/outage?local=true": http.StatusForbidden} {
			expectTexts(t, c.get(t.Context(), "n1", path, outageAdmin).Body.String(), value)
			if answer := c.get(t.Context(), "n1", path, outageReader); answer.Code != status || strings.Contains(answer.Body.String(), value) {
				t.Errorf("%s: %d %s", path, answer.Code, answer.Body)
			}
		}

		expectTexts(t, c.get(t.Context(), "n1", "/v1/contact", outageReader).Body.String(), `"lacks_coordinator":true`)
	})
}
