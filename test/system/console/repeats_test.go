//go:build servers

package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestABlockedRouteLooksTheSameEverywhereAndExplainsItsRepeats(t *testing.T) {
	t.Parallel()
	node := startNode(t)
	fleettest.Write(t, node.Dir, "a.jsonl", `{"a":1}`+"\n")
	fleettest.Write(t, node.Dir, "b.jsonl", `{"a":2}`+"\n"+`{"a":"x"}`+"\n"+`{"a":3}`+"\n")
	for name, files := range map[string]string{"fine": "/a.jsonl", "blocked": "/*.jsonl"} {
		node.apply(t, name, fmt.Sprintf("file: {path: %q, format: raw}, steps: [{cast: {a: int}}]", node.Dir+files), "null: {}")
	}

	node.awaitRoute(t, "blocked", "it has stopped", func(r api.Route) bool { return r.ShownState() == "quarantined" && r.Written == 2 })
	if routes, err := node.Ctl(t.Context(), "routes"); err != nil || !strings.Contains(string(routes), "\n2 routes: 1 quarantined\n") {
		t.Errorf("%v: %s", err, routes)
	}

	address := node.Addr("n1")
	for path, wanted := range map[string][]string{
		"/":                        {"1 of 2 routes has been quarantined", ">Quarantined<"},
		"/routes/blocked":          {">2 handed back<", "aren't lost"},
		"/v1/routes/blocked/steps": {`"returned":2`},
	} {
		harness.Eventually(t, patience, func() error {
			answer := askAll(t, []string{address}, []string{"GET " + path}, fleettest.UserToken(t))[address+" GET "+path]
			for _, want := range wanted {
				if !strings.Contains(strings.ReplaceAll(answer, `": `, `":`), want) {
					return fmt.Errorf("%s lacks %q: %s", path, want, answer)
				}
			}

			return nil
		})
	}
}
