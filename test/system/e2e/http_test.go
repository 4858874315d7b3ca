//go:build servers

package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func freeAddress(t *testing.T) string {
	t.Helper()
	return fmt.Sprintf("127.0.0.1:%d", harness.FreePort(t))
}

// newEcho starts a service that answers with method, path and body.
func newEcho(t *testing.T) (url string) {
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s %s %s", r.Method, r.URL.Path, body)
	}))
	t.Cleanup(service.Close)
	return service.URL
}

// post returns the status and the text of an answer.
func post(url, body string) string {
	response, err := http.Post(url, "text/plain", strings.NewReader(body))
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return strings.TrimSpace(fmt.Sprint(response.StatusCode, " ", string(text)))
}

// awaitAnswer sends a request until the route runs.
func awaitAnswer(t *testing.T, url, body, want string) {
	t.Helper()
	harness.Eventually(t, 30*time.Second, func() error {
		if got := post(url, body); got != want {
			return fmt.Errorf("got %s, want %s", got, want)
		}

		return nil
	})
}

// The usual HTTP routes work in a real process.
func TestHTTPRoutes(t *testing.T) {
	t.Parallel()
	ctl := filepath.Join(fleettest.Build(t, ""), "mqbctl")
	address, dir, primary, mirror := freeAddress(t), t.TempDir(), newEcho(t), newEcho(t)
	file := fleettest.Write(t, dir, "routes.yaml", fmt.Sprintf(`routes:
  echo:
    input: {http: {url: %[1]q, path: /echo}}
    output: {response: {}}
  webhook:
    input: {http: {url: %[1]q, path: /hook, method: POST}}
    output: {file: {path: hooks.jsonl, format: raw}}
  mirror:
    input: {http: {url: %[1]q, path: mirror}}
    output:
      fanout:
        - request:
            to: {http: {url: %[3]q}}
            forward_to: {}
        - request:
            to: {http: {url: "%[2]s/"}}
            forward_to: {response: {}}
  proxy:
    input: {http: {url: %[1]q}}
    output:
      request:
        to: {http: {url: %[2]q, pass_through_status: true}}
        forward_to: {response: {}}
`, address, primary, mirror))
	run := harness.Start(t, harness.Spec{Path: ctl, Args: []string{"run", "--follow", file}, Dir: dir})
	awaitAnswer(t, "http://"+address+"/echo", "hello", "200 hello")
	awaitAnswer(t, "http://"+address+"/mirror", "hello", "200 POST /mirror hello")
	awaitAnswer(t, "http://"+address+"/any/path", "hello", "200 POST /any/path hello")
	awaitAnswer(t, "http://"+address+"/hook", `{"id":"0"}`, "202")

	// A client that got its answer finds the record in the file, whatever happens next.
	for n := 1; n <= 50; n++ {
		if got := post("http://"+address+"/hook", fmt.Sprintf(`{"id":"%d"}`, n)); got != "202" {
			t.Fatal(got)
		}
	}

	run.Kill()
	if ids := jsonIDs(t, readFile(t, filepath.Join(dir, "hooks.jsonl"))); len(ids) < 51 || ids[len(ids)-1] != 50 {
		t.Errorf("%d records", len(ids))
	}
}

// Hazard: while a route doesn't run, another route of its address takes its requests.
func TestARouteThatDoesNotRunKeepsItsPath(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, "")
	fleettest.Start(t, f, "n1")
	address := freeAddress(t)
	fleettest.Apply(t, f, fmt.Sprintf(`routes:
  failing:
    input: {http: {url: %[1]q, path: /failing}}
    output: {sqlx: {url: "postgres://u@%[2]s/db", table: orders}}
  paused:
    input: {http: {url: %[1]q, path: /paused}}
    output: {"null": {}}
  rest:
    input: {http: {url: %[1]q}}
    output: {response: {}}
`, address, freeAddress(t)))
	const unavailable = "503 the route is not running, try again"
	url := "http://" + address
	awaitAnswer(t, url+"/other", "x", "200 x")
	awaitAnswer(t, url+"/failing", "x", unavailable)
	awaitAnswer(t, url+"/paused", "x", "202")

	_, err := f.Ctl(t.Context(), "pause", "paused")
	fleettest.Must(t, err)
	awaitAnswer(t, url+"/paused", "x", unavailable) // after it has waited for a next run
	if got := post(url+"/paused", "x"); got != unavailable {
		t.Errorf("the paused route: got %s", got)
	}

	_, err = f.Ctl(t.Context(), "delete", "paused")
	fleettest.Must(t, err)
	awaitAnswer(t, url+"/paused", "x", "200 x")
}

// Hazard: a route that is changed refuses requests, or answers some with half of each version.
func TestARouteChangedUnderLoadAnswersEveryRequest(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, "")
	fleettest.Start(t, f, "n1")
	address := freeAddress(t)
	apply := func(version int) {
		fleettest.Apply(t, f, fmt.Sprintf(`routes:
  direct:
    input: {http: {url: %[1]q, path: /direct, custom_headers: {X-Version: "%[2]d"}}}
    output:
      response: {}
      middlewares: [{transform: {expression: "{version: %[2]d}"}}]
  batched:
    input: {http: {url: %[1]q, path: /batched, custom_headers: {X-Version: "%[2]d"}}}
    output: {file: {path: %[3]q, format: raw}}
`, address, version, filepath.Join(f.Dir, "out.jsonl")))
	}
	apply(1)
	awaitAnswer(t, "http://"+address+"/direct", `{"id":0}`, `200 {"version":1}`)
	awaitAnswer(t, "http://"+address+"/batched", `{"id":"0"}`, "202")

	var ended atomic.Bool
	var clients sync.WaitGroup
	var sent, direct atomic.Int64
	versions := sync.Map{}
	for n := range 8 {
		path := [2]string{"/direct", "/batched"}[n%2]
		clients.Go(func() {
			for !ended.Load() {
				body := fmt.Sprintf(`{"id":"%d"}`, sent.Add(1))
				response, err := http.Post("http://"+address+path, "application/json", strings.NewReader(body))
				if err != nil {
					t.Errorf("%s: %v", path, err)
					return
				}

				text, _ := io.ReadAll(response.Body)
				_ = response.Body.Close()
				version := response.Header.Get("X-Version")
				versions.Store(version, true)
				if path == "/direct" {
					direct.Add(1)
				}

				if response.StatusCode >= 300 || path == "/direct" && string(text) != `{"version":`+version+`}` {
					t.Errorf("%s: %s %s from version %s", path, response.Status, text, version)
					return
				}
			}
		})
	}

	defer clients.Wait()
	defer ended.Store(true)
	awaitClient := func(version int) {
		harness.Eventually(t, 30*time.Second, func() error {
			if _, ok := versions.Load(fmt.Sprint(version)); !ok {
				return fmt.Errorf("version %d answered nothing", version)
			}

			return nil
		})
	}

	awaitClient(1)
	for version := 2; version <= 5; version++ {
		apply(version)
		awaitAnswer(t, "http://"+address+"/direct", "{}", fmt.Sprintf(`200 {"version":%d}`, version))
		awaitClient(version)
	}

	ended.Store(true)
	clients.Wait()

	ids := jsonIDs(t, readFile(t, filepath.Join(f.Dir, "out.jsonl")))
	if want := sent.Load() - direct.Load(); int64(len(ids)) < want {
		t.Errorf("%d records in the file, but %d clients were told so", len(ids), want)
	}
}

// ledger is a service like a table with a unique id. It says whether a record was new, and answers
// a repeated request like the first time.
type ledger struct {
	mu      sync.Mutex
	seen    map[string]bool
	answers map[string]string // by Idempotency-Key
	repeats int
}

func (l *ledger) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := r.Header.Get("Idempotency-Key")
	answer, ok := l.answers[key]
	if ok {
		l.repeats++
	} else {
		var record struct{ ID string }
		if err := json.NewDecoder(r.Body).Decode(&record); err != nil || key == "" {
			http.Error(w, "bad record", http.StatusBadRequest)
			return
		}

		answer = "inserted"
		if l.seen[record.ID] {
			answer = "existed"
		}

		l.seen[record.ID] = true
		l.answers[key] = fmt.Sprintf(`%s {"id":%q}`, answer, record.ID)
		answer = l.answers[key]
	}

	outcome, body, _ := strings.Cut(answer, " ")
	w.Header().Set("X-Outcome", outcome)
	_, _ = io.WriteString(w, body)
}

// Hazard: the process dies after the service has answered, and the record reaches no branch, or
// the wrong one, because the service already knows it.
func TestKillBetweenAnAnswerAndItsBranchLosesNoRecord(t *testing.T) {
	t.Parallel()
	service := &ledger{seen: map[string]bool{}, answers: map[string]string{}}
	server := httptest.NewServer(service)
	defer server.Close()
	dir := t.TempDir()
	const rows = 1000
	var in strings.Builder
	for n := range 2 * rows { // each id twice
		fmt.Fprintf(&in, "{\"id\":\"%d\"}\n", n%rows)
	}

	fleettest.Write(t, dir, "in.jsonl", in.String())
	file := fleettest.Write(t, dir, "route.yaml", fmt.Sprintf(`routes:
  r:
    input:
      file: {path: %q, format: raw}
      middlewares: [{limiter: {messages_per_second: 4000}}]
    output:
      request:
        to: {http: {url: "%s/orders", batch_concurrency: 1}}
        forward_to:
          switch:
            metadata_key: x-outcome
            cases:
              inserted: {file: {path: %q, format: raw}}
              existed: {file: {path: %q, format: raw}}
    batch_size: 50
    checkpoint_interval: 10ms
`, filepath.Join(dir, "in.jsonl"), server.URL, filepath.Join(dir, "inserted.jsonl"), filepath.Join(dir, "existed.jsonl")))
	runWithKills(t, "request.answered", []string{"run", "--data-dir", filepath.Join(dir, "data"), file}, nil)
	for _, outcome := range []string{"inserted", "existed"} {
		found := map[int]bool{}
		for _, id := range jsonIDs(t, readFile(t, filepath.Join(dir, outcome+".jsonl"))) {
			found[id] = true
		}

		if len(found) != rows {
			t.Errorf("%s: %d of %d records", outcome, len(found), rows)
		}
	}

	if service.repeats == 0 {
		t.Error("no request was repeated, so the test proves nothing")
	}
}
