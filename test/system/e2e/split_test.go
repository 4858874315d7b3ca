//go:build servers

package e2e

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// splitRig has orders whose boxes have the items 1 to splitItems, and a table for them.
type splitRig struct {
	t       *testing.T
	dir, db string
}

func (r splitRig) route(steps, output string) string {
	return strings.NewReplacer("DIR", r.dir, "DATABASE", r.db).Replace(`routes:
  r:
    input: {file: {path: DIR/in.jsonl, format: raw}, steps: [{limiter: {messages_per_second: 600}}, ` + steps + `]}
    output: {` + output + `}
    batch_size: 7
    roll: {records: 45}
    checkpoint_interval: 10ms
    exit_on_empty: true
    required_delivery: exactly-once
`)
}

func (r splitRig) command(routes string) []string {
	return []string{"run", "--data-dir", filepath.Join(r.dir, "state"), fleettest.Write(r.t, r.dir, "route.yaml", routes)}
}

func (r splitRig) run(routes string) (string, error) {
	return runWith(r.t.Context(), nil, filepath.Join(fleettest.Build(r.t, fleettest.Hooks), "mqbctl"), r.command(routes)...)
}

func TestEachElementHasItsOwnIDInRequestsAndEnvelopes(t *testing.T) {
	t.Parallel()
	var keys sync.Map
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests.Add(1)
		if first, isRepeat := keys.LoadOrStore(r.Header.Get("Idempotency-Key"), body); isRepeat {
			t.Errorf("%s and %s have one key", first, body)
		}
	}))
	defer server.Close()

	r := splitRig{t: t, dir: t.TempDir()}
	fleettest.Write(t, r.dir, "in.jsonl", "[1,2,3]\n")
	routes := r.route(`split, {deduplication: {store: "memory://split", ttl_seconds: 60}}`, `fanout: [{http: {url: "`+server.URL+`"}}, {file: {path: DIR/out.jsonl, format: json}}]`)
	if out, err := r.run(strings.Replace(routes, "exactly-once", "at-least-once", 1)); err != nil {
		t.Fatal(out)
	}

	envelopes, err := os.ReadFile(filepath.Join(r.dir, "out.jsonl"))
	fleettest.Must(t, err)

	ids := map[string]bool{}
	for _, id := range gjson.GetBytes(envelopes, "..#.message_id").Array() {
		ids[id.Str] = true
	}

	if len(ids) != 3 || requests.Load() != 3 {
		t.Errorf("got %d requests, want three, and three ids in %s", requests.Load(), envelopes)
	}
}
