package api_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/lease"
)

// newPeer starts the API of a node that has one event.
func newPeer(t *testing.T, name, instance string) (f *fixture, address string) {
	t.Helper()
	f = newFixture(t, func(c *api.Config) {
		c.Node, c.Instance, c.Events = name, instance, events.NewRing(name, instance)
		c.Events.Add(events.Event{Kind: "acquired", Route: "r", Text: "by " + name})
		c.Vitals = func(context.Context) api.Vitals { return api.Vitals{Node: name, Version: "v0"} }
	})
	return f, strings.TrimPrefix(f.url, "http://")
}

// newOldPeer starts a server that answers like a node of the first release, which names no instance.
func newOldPeer(t *testing.T, name string) (address string) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(api.Version{Node: name, Cluster: "mqb", Version: "v0"})
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// In containers, every node once advertised 127.0.0.1:7070. A node then asked itself, called its frozen
// peers ready, and showed its own events once for each of them.
func TestOnlyTheAnswerOfThePeerItselfCounts(t *testing.T) {
	t.Parallel()
	f, own := newPeer(t, "n1", "i1")
	_, healthy := newPeer(t, "healthy", "i3")
	_, restarted := newPeer(t, "restarted", "new")
	old := newOldPeer(t, "old")
	for _, node := range []lease.Node{
		{Name: "n1", Instance: "i1", Address: own},
		{Name: "frozen", Instance: "i2", Address: own},
		{Name: "healthy", Instance: "i3", Address: healthy},
		{Name: "restarted", Instance: "former", Address: restarted},
		{Name: "old", Instance: "i5", Address: old},
		{Name: "hidden", Instance: "i6", Address: old},
	} {
		f.put(t, f.keys.Node(node.Name), lease.Encode(node))
	}

	report, err := f.Doctor(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	var lines strings.Builder
	for _, c := range report.Checks {
		fmt.Fprintf(&lines, "%s %s %s: %s\n", c.Verdict, c.Check, c.Subject, c.Detail)
	}

	for _, want := range []string{
		"ok node n1: ready", "ok node healthy: ready", "ok node old: ready",
		"warn node frozen: not checked: node n1 answers at its address " + own,
		"warn node restarted: not checked: another process with its name answers",
		"warn node hidden: not checked: node old answers at its address " + old,
		"warn address " + own + ": shared by the nodes frozen, n1",
	} {
		if !strings.Contains(lines.String(), want) {
			t.Errorf("no %q in\n%s", want, &lines)
		}
	}

	told, err := f.Events(t.Context(), "", "")
	if err != nil || len(told.Events) != 2 || told.Events[0].Node == told.Events[1].Node || len(told.Unreachable) != 3 {
		t.Errorf("want one event each of n1 and healthy, and three nodes without an answer: %+v %v", told, err)
	}
}
