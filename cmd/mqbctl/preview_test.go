package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/cluster/preview"
)

// previewOutcomes returns the results of a preview as "outcome:payload".
func previewOutcomes(t *testing.T, file string, args ...string) (outcomes []string) {
	t.Helper()
	r := mqbctl(t, "", append([]string{"preview", file, "-o", "json", "--timeout", "1m"}, args...)...)
	var view preview.Report
	if err := json.Unmarshal([]byte(r.out), &view); err != nil || r.code != 0 {
		t.Fatalf("%v: %+v", err, r)
	}

	for _, record := range view.Records {
		for _, result := range record.Results {
			text := string(result.Outcome)
			if result.After != nil {
				text += ":" + string(result.After.Payload)
			}

			outcomes = append(outcomes, text)
		}
	}

	return outcomes
}

func wantOutcomes(t *testing.T, want, file string, args ...string) {
	t.Helper()
	if got := strings.Join(previewOutcomes(t, file, args...), " "); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestPreviewShowsEachStepAndTouchesNoFile(t *testing.T) {
	t.Parallel()
	in := writeFile(t, "orders.csv", "id,amount\n1,50\n2,5\n1,70\n3,many\n4,500\n5,1,2\n6,20\n")
	dir := filepath.Dir(in)
	file := writeFile(t, "r.yaml", strings.ReplaceAll(`routes:
  other: {input: {static: x}, output: null}
  orders:
    input:
      file: {path: DIR/orders.csv, format: csv, delete: true}
      middlewares:
        - limiter: {messages_per_second: 0.001}
        - filter: "amount > 10"
        - transform: {schema: {type: object, properties: {amount: {type: integer}}}}
        - deduplication: {store: "sqlite://DIR/keys.db?mode=rwc", ttl_seconds: 60, key: "${payload:id}"}
    output:
      switch:
        when:
          - {if: "amount > 100", to: {name: large, file: {path: DIR/large.jsonl}}}
        default:
          name: small
          file: {path: DIR/small.jsonl}
          middlewares:
            - aggregate: {store: "sled://DIR/sums", key: "${payload:id}", into: sum, fields: {n: count}}
      middlewares:
        - dlq: {endpoint: {file: {path: DIR/letters.jsonl}}}
`, "DIR", dir))

	r := mqbctl(t, "", "preview", file, "orders")
	compareGolden(t, "preview.txt", strings.ReplaceAll(r.err+r.out, dir, "DIR"))
	if left, _ := os.ReadDir(dir); len(left) != 1 || left[0].Name() != "orders.csv" {
		t.Errorf("the directory has %v", left)
	}

	wantOutcomes(t, `passed:{"id":"1","amount":50,"sum":{"n":1}} filtered`, file, "orders", "-n", "2")
	wantFailure(t, mqbctl(t, "", "preview", file), 2, "has 2 routes", "orders")
}

func TestPreviewJoinsAndDeduplicatesAcrossItsRecords(t *testing.T) {
	t.Parallel()
	dir := filepath.Dir(writeFile(t, "a.jsonl", `{"k":1}`+"\n{}\n"+`{"k":2}`+"\n"))
	if err := os.WriteFile(filepath.Join(dir, "b.jsonl"), []byte(`{"k":1}`+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	routeWith := func(middleware string) string {
		return writeFile(t, "r.yaml", fmt.Sprintf("routes: {r: {input: {file: {path: '%s/*.jsonl', format: raw}, middlewares: [%s]}, output: null}}", dir, middleware))
	}
	wantOutcomes(t, `passed:{"k":1} stops_route passed:{"k":2} filtered`, routeWith(`{deduplication: {store: "memory://", ttl_seconds: 60, key: "${payload:k}"}}`))
	wantOutcomes(t, `merged merged passed:[{"k":1},{},{"k":2}]`, routeWith(`{weak_join: {group_by: g, expected_count: 9, timeout_ms: 3600000}}`), "-n", "3")
}

func TestPreviewSendsLookupsOnlyIfAsked(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, requests.Add(1)) }))
	defer service.Close()

	file := writeFile(t, "r.yaml", fmt.Sprintf("routes: {r: {input: {file: {path: %q, format: raw}, middlewares: [{lookup: {from: {http: {url: %q}}, into: n}}]}, output: null}}",
		writeFile(t, "in.jsonl", "{}\n{}\n"), service.URL))
	wantOutcomes(t, "not_run:{} not_run:{}", file)
	wantOutcomes(t, `passed:{"n":1}`, file, "--lookups", "-n", "1")
	if requests.Load() != 1 {
		t.Errorf("%d requests", requests.Load())
	}
}

func TestPreviewRefusesInputsThatItWouldDisturb(t *testing.T) {
	t.Parallel()
	for _, input := range []string{
		"amqp: {url: 'amqp://127.0.0.1:1', queue: q}",
		"mqtt: {url: 'mqtt://127.0.0.1:1', topic: t}",
		"http: {url: '127.0.0.1:1'}",
		"file: {path: '-'}",
		"sqlx: {url: 'postgres://127.0.0.1:1/d', table: queue}",
		"mongodb: {url: 'mongodb://127.0.0.1:1', database: d, consume: consumer}",
		"mysql_cdc: {url: 'mysql://127.0.0.1:1/d', tables: t}",
		"sequence: {endpoints: [{file: {path: /in.jsonl}}, {postgres_cdc: {url: 'postgres://127.0.0.1:1/d', publication: p}}]}",
	} {
		wantFailure(t, mqbctl(t, "routes: {r: {input: {"+input+"}, output: null}}", "preview", "-"), 5, "could take records from the route")
	}
}

func TestPreviewShowsBytesSafely(t *testing.T) {
	t.Parallel()
	file := fmt.Sprintf("routes: {r: {input: {file: {path: %q, format: raw}}, output: null}}", writeFile(t, "in", "a\x1b[2J\xff\n"))
	if r := mqbctl(t, file, "preview", "-"); !strings.Contains(r.out, `"a\x1b[2J\xff"`) {
		t.Errorf("%+v", r)
	}

	if r := mqbctl(t, file, "preview", "-", "-o", "json"); !strings.Contains(r.out, `"base64": "YRtbMkr/"`) {
		t.Errorf("%+v", r)
	}
}
