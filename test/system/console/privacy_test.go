//go:build servers

package console

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/internal/security/auth"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// canary begins each value that only the roles operate and admin may see. The name of its route follows.
const canary = "canary"

func hasCanary(text, route string) bool {
	return strings.Contains(text, canary+route) || strings.Contains(text, hex.EncodeToString([]byte(canary+route)))
}

// Routes fail on records with canaries. The test finds the calls and pages in the source, so it also asks new ones.
// It asks both nodes, since each passes on what the other one reports.
func TestNoValueOfARecordReachesMetricsTracesOrTheRoleRead(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, "")
	_, err := auth.CreateUserFile()
	fleettest.Must(t, err)
	adminToken := fleettest.UserToken(t)
	f.TTL, f.Env = 0, []string{"OTEL_BSP_SCHEDULE_DELAY=20"}
	f.Args = []string{"--token-file", writeTokens(t, adminToken+"\nread viewer "+readToken+"\n")}

	var apiPorts, metricsPorts []string
	for _, name := range []string{"n1", "n2"} {
		metrics := fmt.Sprint("127.0.0.1:", harness.FreePort(t))
		fleettest.Must(t, f.Start(name, "MQBD_METRICS_LISTEN="+metrics))
		fleettest.Must(t, f.Active(t.Context(), len(apiPorts)+1))
		apiPorts, metricsPorts = append(apiPorts, f.Addr(name)), append(metricsPorts, metrics)
	}

	node, traces := connectNode(t, f), startCollector(t)
	failures := plantCanaries(t, f.Dir)
	routes := slices.Sorted(maps.Keys(failures))
	for name, failure := range failures {
		steps := fmt.Sprintf(", steps: [{otel: {endpoint: %q}}, %s]", traces.URL, failure.step)
		if name == "sync" {
			steps = ""
		}

		node.apply(t, name, failure.input+steps, failure.output)
	}

	var reads []string
	for name, failure := range failures {
		for _, path := range failure.shownAt {
			reads = append(reads, "GET "+strings.ReplaceAll(path, "{route}", name))
		}
	}

	reads = slices.Compact(slices.Sorted(slices.Values(reads)))
	harness.Eventually(t, patience, func() error {
		list, err := node.api.Routes(t.Context())
		missing, answers := []error{err}, askAll(t, apiPorts[:1], reads, adminToken)
		for _, r := range list.Routes {
			if r.Error == "" && r.DeadLettered == 0 {
				missing = append(missing, fmt.Errorf("route %s doesn't fail", r.Name))
			}

			if !failures[r.Name].hasNoSpans && !strings.Contains(traces.text(), r.Name) {
				missing = append(missing, fmt.Errorf("route %s has no span", r.Name))
			}

			for _, path := range failures[r.Name].shownAt {
				if !hasCanary(answers[apiPorts[0]+" GET "+strings.ReplaceAll(path, "{route}", r.Name)], r.Name) {
					missing = append(missing, fmt.Errorf("%s doesn't show an admin the value of route %s, whose error is %q", path, r.Name, r.Error))
				}
			}
		}

		return errors.Join(missing...)
	})

	calls, began := listCalls(t, routes), time.Now()
	answers := askAll(t, apiPorts, calls, readToken)
	maps.Copy(answers, askAll(t, metricsPorts, calls, ""))
	answers["traces"] = traces.text()
	for call, answer := range answers {
		for line := range strings.Lines(answer) {
			if hasCanary(line, "") {
				t.Errorf("%s shows a value: %.2000s", call, line)
			}
		}

		if strings.Contains(answer, "an answer of the type") {
			t.Errorf("%s has no rule for the role read: %s", call, answer)
		}
	}

	t.Logf("%d answers about %d routes in %.1f s", len(answers), len(routes), time.Since(began).Seconds())
	answers["metrics"] = answers[metricsPorts[0]+" GET /metrics"] + answers[metricsPorts[1]+" GET /metrics"]
	for _, call := range []string{"metrics", "GET /v1/leases", "GET /v1/routes", "GET /v1/events", "GET /v1/history", "GET /v1/doctor"} {
		const want = `the output refuses the field \"age\" of a record (the role operate sees the full error)`
		if answer := answers[call] + answers[apiPorts[1]+" "+call]; !strings.Contains(answer, want) {
			t.Errorf("%s doesn't say what has failed: %s", call, answer)
		}
	}

	if page := answers[apiPorts[1]+" GET /routes/postgres"]; !strings.Contains(page, "The output refuses the field") {
		t.Errorf("the console doesn't say what has failed: %s", page)
	}
}

// listCalls returns each pattern of the API and the console, for each route and with the queries that change an answer.
func listCalls(t *testing.T, routes []string) (calls []string) {
	t.Helper()
	files, _ := filepath.Glob("../../../cluster/api/*.go")
	pages, _ := filepath.Glob("../../../cluster/internal/console/*.go")
	wildcards := strings.NewReplacer("{$}", "", "{node}", "n1", "{name}", "console.css")
	for _, file := range slices.DeleteFunc(append(files, pages...), func(file string) bool { return strings.HasSuffix(file, "_test.go") }) {
		source, err := os.ReadFile(file)
		fleettest.Must(t, err)
		for _, match := range regexp.MustCompile(`"([A-Z]+ /[^" ]*)"`).FindAllSubmatch(source, -1) {
			for _, route := range routes {
				call := strings.ReplaceAll(wildcards.Replace(string(match[1])), "{route}", route)
				if strings.Contains(call, "{") {
					t.Fatalf("the test has no value for the wildcard of %s", call)
				}

				query := "?route=" + route
				if strings.Contains(call, " /v1/") {
					query = "?local=true"
				}

				if calls = append(calls, call, call+query); !strings.HasPrefix(call, "GET ") {
					break // one refusal is enough
				}
			}
		}
	}

	slices.Sort(calls)
	return slices.Compact(calls)
}

// askAll returns the answers, whatever their status, by address and call.
func askAll(t *testing.T, addresses, calls []string, token string) map[string]string {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 4}}
	defer client.CloseIdleConnections()

	var mu sync.Mutex
	var group errgroup.Group
	group.SetLimit(4)
	answers := map[string]string{}
	for _, address := range addresses {
		for _, call := range calls {
			group.Go(func() error {
				method, path, _ := strings.Cut(call, " ")
				request, err := http.NewRequestWithContext(t.Context(), method, "http://"+address+path, nil)
				if err != nil {
					return err
				}

				request.Header.Set("Authorization", "Bearer "+token)
				response, err := client.Do(request)
				if err != nil {
					return err
				}
				defer response.Body.Close()

				body, err := io.ReadAll(response.Body)
				mu.Lock()
				defer mu.Unlock()
				answers[address+" "+call] = fmt.Sprint(response.Header, "\n", string(body))
				return err
			})
		}
	}

	fleettest.Must(t, group.Wait())
	return answers
}

// collector keeps the bytes of all exported spans.
type collector struct {
	*httptest.Server

	mu       sync.Mutex
	received []byte
}

func startCollector(t *testing.T) *collector {
	c := new(collector)
	c.Server = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.received = append(c.received, body...)
	}))
	t.Cleanup(c.Close)

	return c
}

func (c *collector) text() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return string(c.received)
}
