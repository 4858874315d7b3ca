package host_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	httpconnector "github.com/mqbridge/mqb/connectors/http"
	"github.com/mqbridge/mqb/connectors/null"
	"github.com/mqbridge/mqb/connectors/sqlx"
	"github.com/mqbridge/mqb/middleware"
	"github.com/mqbridge/mqb/test/harness"
)

// served is a node with a client of its API.
type served struct {
	*host.Node
	api *client.Client
}

// serve starts a member that has all middlewares.
func serve(t *testing.T, config host.Config, more ...connectors.MiddlewareType) served {
	t.Helper()
	config.Registry = connectors.NewRegistry([]connectors.Type{file.Type(), httpconnector.Type(), null.Type(), sqlx.Type()}, append(middleware.Types(), more...))
	node := start(t, config)
	c, err := client.New(node.Address(), client.Access{TokenFile: config.Access.TokenFile})
	must(t, err)
	t.Cleanup(c.Close)
	return served{node, c}
}

// wantSteps waits until route r has these steps, one on each line.
func (s served) wantSteps(t *testing.T, shorten *strings.Replacer, want string) {
	t.Helper()
	harness.Eventually(t, time.Minute, func() error {
		answer, err := s.api.Steps(t.Context(), "r")
		got := ""
		for _, step := range answer.Steps {
			line := fmt.Sprint(step.Branch, " ", step.Kind, " ", step.Type, " ", shorten.Replace(step.Label), ": ", step.In, step.Out, step.Refused)
			got += "\n" + strings.Repeat("  ", step.Depth) + strings.TrimSpace(line)
		}

		if err == nil && got != want {
			err = fmt.Errorf("steps:%s\nwant:%s", got, want)
		}

		return err
	})
}

// shortDir returns a directory whose paths fit into labels.
func shortDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "")
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func TestStepsAreCountedOverAllOwnersAndLettersSurviveAMove(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	appendToFiles := func(text string) {
		t.Helper()
		for _, name := range []string{"/in1.csv", "/in2.csv"} {
			f, err := os.OpenFile(dir+name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
			must(t, err)
			_, err = f.WriteString(text)
			must(t, errors.Join(err, f.Close()))
		}
	}

	appendToFiles("n\n")
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(service.Close)

	one := serve(t, member(t, dir, "one"))
	two := serve(t, member(t, dir, "two", one.Address()))
	apply(t, one.Node, `
r:
  shared_storage: true
  max_record_bytes: 1024
  checkpoint_interval: 20ms
  input:
    file: {path: "%[1]s/in*.csv", format: csv}
    steps: [{cast: {n: integer}}, {filter: "n > 1"}]
  output:
    steps: [{retry: {}}, {dlq: {endpoint: {http: {url: "%[2]s/bad"}}}}]
    switch:
      when:
        - if: n > 100
          to: {"null": {}}
        - if: n > 5
          to:
            http: {url: "%[2]s/out"}
            steps: [{filter: "n != 7"}]
`, dir, service.URL)

	var leases api.Leases
	harness.Eventually(t, time.Minute, func() (err error) {
		if leases, err = one.api.Leases(t.Context(), "r"); err == nil && len(leases.Leases) != 2 {
			err = fmt.Errorf("%+v", leases)
		}

		return err
	})

	moveTo := func(partition int, node string) {
		t.Helper()
		must(t, one.api.Move(t.Context(), "r", leases.Leases[partition].Partition, node))
		harness.Eventually(t, time.Minute, func() error {
			if now, err := one.api.Leases(t.Context(), "r"); err != nil || now.Leases[partition].Owner != node {
				return fmt.Errorf("%v: %+v", err, now)
			}

			return nil
		})
	}

	moveTo(0, "one")
	moveTo(1, "two")
	appendToFiles("1\n2\nmany\n" + strings.Repeat("5", 2000) + "\n20\n30\n300\n7\n")
	two.wantSteps(t, strings.NewReplacer(dir, "", service.URL, ""), `
input file /in*.csv: 16 14 2
middleware cast n: 14 12 2
middleware filter n > 1: 12 10 0
output switch : 10 8 0
  n > 100 output null : 2 2 0
  n > 5 middleware filter n != 7: 6 4 0
  output http /out: 4 4 0
dlq http /bad: 4 4 0`)

	moveTo(1, "one")
	appendToFiles("bad\n")
	harness.Eventually(t, time.Minute, func() error {
		r, err := two.api.Route(t.Context(), "r")
		if err != nil || r.DeadLettered != 6 || !r.HasDLQ || r.IsSync {
			return fmt.Errorf("%v: want 6 letters: %+v", err, r)
		}

		return nil
	})
}

func TestStepsCountTheRefusalsOfATransactionAndStartAgainAfterAChange(t *testing.T) {
	t.Parallel()
	dir := shortDir(t)
	write(t, dir+"/in.csv", "n\n1\n2\n3\n4\n")
	database := "sqlite://" + dir + "/out.db?mode=rwc"
	harness.SQLiteExec(t, dir+"/out.db", "CREATE TABLE t (n integer CHECK (n <> 3))")

	node := serve(t, member(t, dir, "one"))
	const text = `
r:
  enabled: %[3]t
  input: {file: {path: "%[1]s/in.csv", format: csv}, steps: [%[4]s]}
  output:
    sqlx: {url: "%[2]s", table: t, columns: auto}
    steps: [{dlq: {endpoint: {file: {path: "%[1]s/bad"}}}}]
`
	apply(t, node.Node, text, dir, database, false, `{filter: "meta.token != 'hunter2'"}`)
	node.wantSteps(t, strings.NewReplacer(dir, ""), `
input file /in.csv: -1 -1 -1
middleware filter meta.token != '***': -1 -1 -1
output sqlx t: -1 -1 -1
dlq file /bad: -1 -1 -1`)

	apply(t, node.Node, text, dir, database, true, "")
	node.wantSteps(t, strings.NewReplacer(dir, ""), `
input file /in.csv: 4 4 0
output sqlx t: 4 3 1
dlq file /bad: 1 1 0`)

	apply(t, node.Node, text, dir, database, true, "{drop: x}")
	node.wantSteps(t, strings.NewReplacer(dir, ""), `
input file /in.csv: 0 0 0
middleware drop x: 0 0 0
output sqlx t: 0 0 0
dlq file /bad: 0 0 0`)
}

func TestStepsCountCallsThatPassTheRouteDirectly(t *testing.T) {
	t.Parallel()
	address := fmt.Sprint("127.0.0.1:", harness.FreePort(t))
	node := serve(t, member(t, t.TempDir(), "one"))
	apply(t, node.Node, `r: {input: {http: {url: %q}, steps: [{cast: {n: integer}}, {filter: "n > 1"}]}, output: {"null": {}}}`, address)
	const steps = "\ninput http : %s\nmiddleware cast n: %s\nmiddleware filter n > 1: %s\noutput null : %s"
	node.wantSteps(t, strings.NewReplacer(address, ""), fmt.Sprintf(steps, "0 0 0", "0 0 0", "0 0 0", "0 0 0"))

	for _, body := range []string{`{"n":1}`, `{"n":2}`, `{"n":"many"}`} {
		answer, err := http.Post("http://"+address, "application/json", strings.NewReader(body))
		must(t, err)
		must(t, answer.Body.Close())
	}

	node.wantSteps(t, strings.NewReplacer(address, ""), fmt.Sprintf(steps, "3 3 0", "3 2 1", "2 1 0", "1 1 0"))
}
