//go:build servers

package console

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/cluster/dlq"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func (n *testNode) awaitLetters(t *testing.T, route, want string) {
	t.Helper()
	harness.Eventually(t, patience, func() error {
		waiting, err := n.api.WaitingLetters(t.Context())
		got := ""
		for _, count := range waiting.Routes[route].DLQs {
			got += fmt.Sprintf("%d on %q", count.Letters, count.Node)
		}

		if _, isCounted := waiting.Routes[route]; !isCounted || got != want {
			return fmt.Errorf("got %+v, %v; want %s", waiting, err, want)
		}

		return nil
	})
}

func TestLettersAreCountedOnTheDiskOfADeadNodeAndAfterTheirRouteIsCreatedAgain(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, "")
	fleettest.Must(t, f.Start("n1"))
	fleettest.Must(t, f.Start("n2"))
	fleettest.Must(t, f.Active(t.Context(), 2))
	node := connectNode(t, f)

	apply := func(name, input string, isShared bool) {
		fleettest.Apply(t, f, fmt.Sprintf(`routes: {%s: {input: {file: {path: %q, format: raw}, steps: [{cast: {id: int}}]}, shared_storage: %t,
  output: {"null": {}, steps: [{dlq: {endpoint: {file: {path: %q}}}}]}}}`, name, input, isShared, filepath.Join(f.Dir, name+"-rejected.jsonl")))
	}

	bad := fleettest.Write(t, f.Dir, "bad.jsonl", `{"id": "one"}`+"\n")
	apply("shared", bad, true)
	node.awaitLetters(t, "shared", `1 on ""`)

	// The new route has made no letter, but those of its name still wait.
	fleettest.Must(t, node.api.Delete(t.Context(), "shared"))
	apply("shared", fleettest.Write(t, f.Dir, "good.jsonl", `{"id": 1}`+"\n"), true)
	_, err := node.api.DLQ("shared").Purge(t.Context(), dlq.PurgeRequest{}) // it drops the count
	fleettest.Must(t, err)
	node.awaitLetters(t, "shared", `1 on ""`)

	// Both nodes see this file as their own, and each reads it.
	apply("local", bad, false)
	node.awaitLetters(t, "local", `2 on "n1"2 on "n2"`)

	f.Kill("n2")
	apply("later", bad, true)
	node.awaitLetters(t, "later", `1 on ""`)
	node.awaitLetters(t, "local", `2 on "n1"2 on "n2"`)
}
