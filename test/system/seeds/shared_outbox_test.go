//go:build servers

package seeds

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// newInlineRoute returns a route whose file has this text.
func newInlineRoute(t *testing.T, text string) *guideRoute {
	t.Helper()
	return newRoute(t, fleettest.Write(t, t.TempDir(), "orders.yaml", "delivery_mode: shared_outbox\n"+text))
}

func (r *guideRoute) expectFailure(words ...string) string {
	r.t.Helper()
	out, err := r.start()
	for _, word := range words {
		if err == nil || !strings.Contains(string(out), word) {
			r.t.Fatalf("want an error with %q, got %v:\n%s", word, err, out)
		}
	}

	return string(out)
}

// Each side of the outbox has its own middlewares, and both use the dlq.
func TestASharedOutboxFeedsSeveralOutputsAndADLQ(t *testing.T) {
	r := newInlineRoute(t, `
max_record_bytes: 20
input: {file: {path: orders.jsonl, format: raw}, middlewares: [{filter: "n != 2"}]}
output:
  fanout: [{file: {path: a.jsonl, format: raw}}, {file: {path: b.jsonl, format: raw}, middlewares: [{filter: "n > 1"}]}]
  middlewares: [{dlq: {endpoint: {file: {path: dead.jsonl, format: raw}}}}]`)
	r.write(`{"n":1}`, `{"n":2}`, `{"n":"longer than the limit"}`, `{"n":3}`)
	r.run()
	expect(t, "first output", r.lines("a.jsonl"), `{"n":1} {"n":3}`)
	expect(t, "second output", r.lines("b.jsonl"), `{"n":3}`)
	expect(t, "dead letters", fmt.Sprint(strings.Count(r.lines("dead.jsonl"), `{"n":"longer`)), "1")
}

// orderOf returns a line of a file in the format json, with the metadata region.
func orderOf(region string, n int) string {
	return fmt.Sprintf(`{"message_id":"%032x","payload":{"n":%[1]d},"metadata":{"region":%q}}`, n, region)
}

// The switch runs in the drainer, so it has only the metadata that the outbox has stored.
func TestASharedOutboxKeepsTheMetadataForASwitch(t *testing.T) {
	r := newInlineRoute(t, `
input: {file: {path: orders.jsonl, format: json}}
output:
  switch:
    metadata_key: region
    cases: {eu: {file: {path: eu.jsonl, format: raw}}, us: {file: {path: us.jsonl, format: raw}}}
    default: {file: {path: other.jsonl, format: raw}}`)
	r.write(orderOf("eu", 1), orderOf("us", 2), orderOf("asia", 3), orderOf("eu", 4))
	r.run()
	expect(t, "first case", r.lines("eu.jsonl"), `{"n":1} {"n":4}`)
	expect(t, "second case", r.lines("us.jsonl"), `{"n":2}`)
	expect(t, "default", r.lines("other.jsonl"), `{"n":3}`)
}

// The process dies when the service has answered. The messages must stay in the outbox until
// forward_to has the replies.
func TestASharedOutboxForwardsTheRepliesOfARequest(t *testing.T) {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		order, _ := io.ReadAll(request.Body)
		_, _ = fmt.Fprintf(w, "%s:%s", request.Header.Get("Region"), order)
	}))
	t.Cleanup(service.Close)

	r := newInlineRoute(t, fmt.Sprintf(`
input: {file: {path: orders.jsonl, format: json}}
output: {request: {to: {http: {url: %q}}, forward_to: {file: {path: replies, format: raw}}}}`, service.URL))
	r.write(orderOf("eu", 1), orderOf("us", 2))
	r.crashAt("request.answered=kill")
	r.run()
	expect(t, "replies", r.lines("replies"), `eu:{"n":1} us:{"n":2}`)
}

func TestASharedOutboxRefusesRowsThatWouldLoseTheirTypes(t *testing.T) {
	r := newInlineRoute(t, "input: {file: {path: orders.csv, format: csv}}\noutput: {sqlx: {url: 'sqlite://o.db?mode=rwc', table: orders, columns: auto, auto_create_table: true}}")
	fleettest.Write(t, r.dir, "orders.csv", "n\n1\n")
	r.expectFailure("an outbox doesn't keep them")
}

func TestValidateConnectsToBothSidesOfASharedOutbox(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := fleettest.Write(t, dir, "in.jsonl", "a\n")
	file := fleettest.Write(t, dir, "routes.yaml", fmt.Sprintf(`routes:
  away: {delivery_mode: shared_outbox, input: {file: {path: %q}}, output: {mqtt: {url: "127.0.0.1:%d", topic: t}}}
  plain: {input: {file: {path: %[1]q}}}`, in, harness.FreePort(t)))
	out, _ := exec.CommandContext(t.Context(), filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl"), "validate", "--connect", file).Output()
	table, _, _ := strings.Cut(string(out), "\n\n")
	expect(t, "table", strings.Join(strings.Fields(table), " "), "ROUTE GUARANTEE INPUT OUTPUT away at-least-once ok failed plain exactly-once ok ok")
}
