package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/inspect"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/run"
	"github.com/mqbridge/mqb/lease"
)

// composedRoute runs versions of a route from the file DIR/in, one after the other.
type composedRoute struct {
	*testing.T
	dir     string
	input   string
	setting string // a further key of the route
	records int
}

func newComposedRoute(t *testing.T) *composedRoute {
	t.Parallel()
	return &composedRoute{T: t, dir: t.TempDir(), input: toFile("in")}
}

func toFile(name string) string { return "file: {path: DIR/" + name + ", format: raw}" }

func numbered(from, to int) string {
	var text strings.Builder
	for ; from < to; from++ {
		fmt.Fprintf(&text, "{\"n\":%d}\n", from)
	}

	return text.String()
}

// try adds records to the input and runs the route.
func (c *composedRoute) try(more int, output string, args ...string) (run.Summary, result) {
	c.Helper()
	c.records += more
	if err := os.WriteFile(filepath.Join(c.dir, "in"), []byte(numbered(0, c.records)), 0o644); err != nil {
		c.Fatal(err)
	}

	text := "r:\n  input: {" + c.input + "}\n  checkpoint_interval: 1h\n  " + c.setting + "\n  output: {" + output + "}\n"
	return runFile(c.T, writeFile(c.T, "r.yaml", strings.ReplaceAll(text, "DIR", c.dir)), c.dir, args...)
}

func (c *composedRoute) run(more int, output string, args ...string) run.Summary {
	c.Helper()
	s, r := c.try(more, output, args...)
	if r.code != 0 {
		c.Fatal(r.err)
	}

	return s
}

func (c *composedRoute) wantError(more int, output, says string, args ...string) {
	c.Helper()
	if _, r := c.try(more, output, args...); r.code == 0 || !strings.Contains(r.err, says) {
		c.Errorf("exit code %d and %q, want %q", r.code, r.err, says)
	}
}

func (c *composedRoute) wantFile(name, want string) {
	c.Helper()
	if got, _ := os.ReadFile(filepath.Join(c.dir, name)); string(got) != want {
		c.Errorf("%s has %q, want %q", name, got, want)
	}
}

// echo returns an endpoint that answers each message with itself.
func (c *composedRoute) echo(status func(r *http.Request, body string) int) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.WriteHeader(status(r, string(body)))
		_, _ = w.Write(body)
	}))
	c.Cleanup(server.Close)
	return fmt.Sprintf("http: {url: %q, batch_concurrency: 1}", server.URL)
}

// failsAt3 is a middleware that refuses record 3. The other outputs pass it.
const failsAt3 = `middlewares: [filter: "n != 3 or len(n) > 0"]`

func TestRecordsBeforeABadOnePassAllMiddlewares(t *testing.T) {
	c := newComposedRoute(t)
	c.wantError(5, toFile("a")+`, middlewares: [filter: "n > 0", filter: "n != 3 or len(n) > 0"]`, "in:4: ")
	c.wantFile("a", numbered(1, 3))
}

// Hazard: a file gets back an old checkpoint record, and is truncated to the length in it.
//
//tier:all
func TestAFileKeepsItsRecordsWhenOtherOutputsComeAndGo(t *testing.T) {
	c := newComposedRoute(t)
	one, two := "fanout: ["+toFile("a")+"]", "fanout: ["+toFile("a")+", "+toFile("b")+"]"
	for _, output := range []string{toFile("a"), one, two, one, two, toFile("a"), one} {
		c.run(2, output, "--position", "keep")
	}

	c.wantFile("a", numbered(0, 14))
	c.wantFile("b", numbered(4, 6)+numbered(8, 10))
}

func TestARenamedOutputKeepsItsPosition(t *testing.T) {
	c := newComposedRoute(t)
	c.wantError(6, "fanout: [{name: old, "+toFile("a")+"}, {name: slow, "+toFile("b")+", "+failsAt3+"}]", "output slow: ")
	c.run(0, "fanout: [{name: new, "+toFile("a")+"}, {name: slow, "+toFile("b")+"}, "+toFile("c")+"]")
	c.wantFile("a", numbered(0, 6))
	c.wantFile("b", numbered(0, 6))
	c.wantFile("c", numbered(3, 6))
}

//tier:all
func TestAChangedSwitchWaitsUntilItsOutputsHaveCaughtUp(t *testing.T) {
	c := newComposedRoute(t)
	version := func(condition, more string) string {
		return "switch: {when: [{if: " + condition + ", to: {" + toFile("a") + "}}], default: {" + toFile("b") + more + "}}"
	}

	c.wantError(6, version("n > 4", ", "+failsAt3), "in:4: ")
	c.wantError(0, version("n > 2", ""), "restore the previous conditions")
	c.run(0, version("n > 4", ""))
	c.run(1, version("n > 2", ""))
	c.wantFile("a", numbered(5, 7))
	c.wantFile("b", numbered(0, 5))
}

// The service first accepts all records, and then says that it knows them.
//
//tier:all
func TestARecordFollowsTheFirstChoiceOfASwitch(t *testing.T) {
	c := newComposedRoute(t)
	var seen sync.Map
	service := c.echo(func(_ *http.Request, body string) int {
		if _, known := seen.LoadOrStore(body, true); known {
			return http.StatusOK
		}

		return http.StatusCreated
	})
	version := func(more string) string {
		return "request: {to: {" + service + "}, forward_to: {switch: {metadata_key: http_status_code, cases: {201: {" + toFile("new") + more + "}, 200: {" + toFile("known") + "}}}}}"
	}

	c.wantError(6, version(", "+failsAt3), "in:4: ")
	c.run(0, version(""))
	c.wantFile("new", numbered(0, 6))
	c.wantFile("known", "")
}

//tier:all
func TestARandomSwitchLosesNoRecordAfterAFailure(t *testing.T) {
	c := newComposedRoute(t)
	version := func(more string) string {
		return `switch: {when: [{if: "n != 3 and rand(9) > 4", to: {` + toFile("a") + "}}], default: {" + toFile("b") + more + "}}"
	}

	c.wantError(100, version(", "+failsAt3), "in:4: ")
	c.run(0, version(""))
	a, _ := os.ReadFile(filepath.Join(c.dir, "a"))
	b, _ := os.ReadFile(filepath.Join(c.dir, "b"))
	for n := range 100 {
		if found := strings.Count(string(a)+string(b), numbered(n, n+1)); found != 1 {
			t.Fatalf("record %d is there %d times", n, found)
		}
	}
}

func TestOutputsMayBeNamedOutAndDLQ(t *testing.T) {
	c := newComposedRoute(t)
	c.run(3, "fanout: [{name: out, "+toFile("a")+"}, {name: dlq, file: {path: DIR/b, format: csv}}]")
	c.wantFile("a", numbered(0, 3))
	c.wantFile("b", "n\n0\n1\n2\n")
}

//tier:all
func TestATableAmongSeveralOutputsCanBeResetAndMoved(t *testing.T) {
	c := newComposedRoute(t)
	version := func(database, more string) string {
		return `fanout: [{name: table, sqlx: {url: "sqlite://DIR/` + database + `?mode=rwc", table: t, auto_create_table: true}}` + more + "]"
	}

	c.run(3, version("a.db", ""))
	if s := c.run(0, version("a.db", ", static: x"), "--position", "earliest"); s.Records != 3 {
		t.Errorf("%d records after the reset", s.Records)
	}

	if s := c.run(2, version("b.db", ""), "--position", "keep"); s.Records != 2 {
		t.Errorf("%d records after the move", s.Records)
	}
}

//tier:all
func TestARecordIsCountedOnceHoweverManyOutputsGetIt(t *testing.T) {
	c := newComposedRoute(t)
	branch := func(name string) string {
		return "{switch: {when: [{if: n > 2, to: {" + toFile(name) + ", " + failsAt3 + "}}]}}"
	}

	s, r := c.try(5, "fanout: ["+branch("a")+", "+branch("b")+"], middlewares: [dlq: {endpoint: {"+toFile("dead")+"}}]")
	if n := s.Counters; n.Written != 1 || n.DeadLettered != 1 || n.Filtered != 3 || !strings.Contains(r.err, "6 messages matched no case") {
		t.Errorf("%+v\n%s", n, r.err)
	}
}

func TestASwitchAndARequestHaveTheirOwnDLQ(t *testing.T) {
	c := newComposedRoute(t)
	service := c.echo(func(*http.Request, string) int { return http.StatusBadRequest })
	dlq := func(name string) string { return ", middlewares: [dlq: {endpoint: {" + toFile(name) + "}}]" }
	c.run(2, `fanout: [{switch: {when: [{if: "len(n) > 0", to: null}]}`+dlq("a")+"}, {request: {to: {"+service+dlq("b")+"}, forward_to: {}}}]")
	c.wantFile("a", numbered(0, 2))
	c.wantFile("b", numbered(0, 2))
}

func TestARequestThatFailsDoesNotRepeatThoseBeforeIt(t *testing.T) {
	c := newComposedRoute(t)
	var requests atomic.Int64
	service := c.echo(func(*http.Request, string) int {
		if requests.Add(1) == 5 {
			return http.StatusServiceUnavailable
		}

		return http.StatusOK
	})
	output := "request: {to: {" + service + "}, forward_to: {" + toFile("a") + "}}"
	if s := c.run(5, output); requests.Load() != 6 || s.Records != 5 {
		t.Errorf("%d requests, %+v", requests.Load(), s.Counters)
	}

	requests.Store(0)
	if s := c.run(5, output+", middlewares: [retry: {}]"); s.Read != 5 {
		t.Errorf("retry beside the request has no effect: %+v", s.Counters)
	}

	c.wantFile("a", numbered(0, 10))
}

func TestTwoRequestsForARecordHaveDifferentKeys(t *testing.T) {
	c := newComposedRoute(t)
	var keys sync.Map
	var distinct atomic.Int64
	service := c.echo(func(r *http.Request, _ string) int {
		if _, repeated := keys.LoadOrStore(r.Header.Get("Idempotency-Key"), true); !repeated {
			distinct.Add(1)
		}

		return http.StatusOK
	})
	c.run(1, "request: {to: {"+service+"}, forward_to: {request: {to: {"+service+"}, forward_to: {}}}}")
	if distinct.Load() != 2 {
		t.Errorf("the two requests have %d keys", distinct.Load())
	}
}

func TestTopShowsTheRateOfEachOutput(t *testing.T) {
	t.Parallel()
	var meter inspect.RateMeter
	var top inspect.Top
	for second := range int64(2) {
		legs := []lease.LegStatus{{Name: "archive", Counters: lease.Counters{Read: 70 * second, Written: 50 * second}}}
		top = meter.AddSample(api.Leases{Leases: []api.Lease{{Route: "r", State: lease.StateRunning, Legs: legs}}}, time.Unix(second, 0))
	}

	var table strings.Builder
	inspect.TopTable(&table, top, 0)
	if _, row, _ := strings.Cut(table.String(), "→ archive"); !strings.Contains(strings.Join(strings.Fields(row), " "), "70 50") {
		t.Error(table.String())
	}
}

//tier:all
func TestARunWaitsForRoutesThatReadMemoryTopics(t *testing.T) {
	c := newComposedRoute(t)
	c.run(50, "memory: DIR/1, middlewares: [delay: {delay_ms: 10}]}\n"+
		"second:\n  input: {memory: DIR/1}\n  output: {memory: DIR/2}\n"+
		"third:\n  input: {memory: DIR/2}\n  output: {"+toFile("a"))
	c.wantFile("a", numbered(0, 50))
}

func TestTheSummaryOfACopyStaysOutOfAFanoutToStandardOutput(t *testing.T) {
	t.Parallel()
	r := mqbctl(t, "", "copy", "--data-dir", t.TempDir(), writeFile(t, "in.jsonl", ""), "fanout:?to=-&to=null:")
	if r.code != 0 || r.out != "" {
		t.Errorf("%+v", r)
	}
}

func TestValidateReadsTheSchemaFilesOfBranchesAndDLQs(t *testing.T) {
	t.Parallel()
	broken := toFile("b") + ", middlewares: [transform: {schema_file: " + writeFile(t, "schema.json", `{"type":7}`) + "}]"
	for _, output := range []string{"fanout: [{" + broken + "}]", toFile("a") + ", middlewares: [dlq: {endpoint: {" + broken + "}}]"} {
		r := mqbctl(t, "", "validate", writeFile(t, "r.yaml", "r: {input: {static: x}, output: {"+output+"}}"))
		if r.code == 0 || !strings.Contains(r.err, "schema.json") {
			t.Errorf("%s: %+v", output, r)
		}
	}
}

func TestBlankLinesReachOnlyTheOutputsThatReadNoFields(t *testing.T) {
	const lines = `{"n":1}` + "\n\n" + `{"n":2}` + "\n"
	for name, test := range map[string]struct{ format, output, raw string }{
		"branch": {"raw", "fanout: [" + toFile("a") + ", file: {path: DIR/b, format: csv}]", lines},
		"auto":   {"auto", "file: {path: DIR/b, format: csv}", ""},
	} {
		t.Run(name, func(t *testing.T) {
			c := newComposedRoute(t)
			c.input = "file: {format: " + test.format + ", path: " + writeFile(t, "gaps", lines) + "}"
			c.run(0, test.output)
			c.wantFile("a", test.raw)
			c.wantFile("b", "n\n1\n2\n")
		})
	}
}
