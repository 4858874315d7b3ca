// Package neighbors runs a webhook and a small route on one node with a bad neighbor. A test checks that both keep
// working, and a benchmark measures how fast the webhook answers.
package neighbors

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/harness"
)

// patience is for a loaded machine. A route that a neighbor has stopped never continues.
const patience = 3 * time.Minute

// Outcome is what happened beside a neighbor.
type Outcome struct {
	// Answers has the time of each call of the webhook.
	Answers []time.Duration
	// PeakMiB is the node's largest anonymous memory, and PlannedMiB what docs/guides/scale.md allows.
	PeakMiB, PlannedMiB float64
}

// street is a node with the default memory, and what its routes need.
type street struct {
	testing.TB
	node       *fleet.Fleet
	hook       string // the webhook's address
	partitions int
	routes     int
	// extraMiB is what the manual adds to its formula for large records in compressed files, and for portions.
	extraMiB float64
	// smallOutput and countSmall are the output of the small route, and the number of its records.
	smallOutput string
	countSmall  func() int
}

// Run starts a node with the programs in bin. Once the neighbor has taken what it can, it calls the webhook so
// many times, and feeds the small route. It fails unless all of these records arrive.
func Run(t testing.TB, bin string, neighbor Neighbor, calls int) (outcome Outcome) {
	s := &street{TB: t, node: &fleet.Fleet{Bin: bin, Dir: t.TempDir(), TTL: time.Minute, NewPort: func() int { return harness.FreePort(t) }}}
	s.hook = fmt.Sprint("127.0.0.1:", harness.FreePort(t))
	s.smallOutput = fmt.Sprintf("{file: {path: %q, format: raw}}", s.path("small.out"))
	s.countSmall = func() int { return s.countLines("small.out") }
	bad := neighbor.prepare(s)

	t.Cleanup(s.node.KillAll)
	s.must(s.node.Start("n1"))
	s.must(s.node.Voters(t.Context(), 1))
	peak := watchMemory(t.Context(), s.node.Pid("n1"))

	s.append("small.in", "")
	s.apply("hook", 1, fmt.Sprintf("input: {http: {url: %q}}, output: {file: {path: %q, format: raw}}", s.hook, s.path("hook.out")))
	s.apply("small", 1, fmt.Sprintf("input: {file: {path: %q, format: raw}}, output: %s", s.path("small.in"), s.smallOutput))
	for i, route := range bad {
		s.apply(fmt.Sprint("bad", i), route.partitions, route.spec)
	}

	for i, route := range bad {
		s.awaitRoute(fmt.Sprint("bad", i), route.isFelt)
	}

	for i := range calls {
		outcome.Answers = append(outcome.Answers, s.call(i))
		s.append("small.in", fmt.Sprintf("{\"id\":%d}\n", i))
	}

	s.await(func() error {
		if hook, small := s.countLines("hook.out"), s.countSmall(); hook != calls || small != calls {
			return fmt.Errorf("of %d records, the webhook has written %d, and the small route %d", calls, hook, small)
		}

		return nil
	})

	outcome.PeakMiB, outcome.PlannedMiB = peak(), plannedMiB(s.partitions+3*s.routes)+s.extraMiB

	return outcome
}

// plannedMiB is the formula of docs/guides/scale.md for one node.
func plannedMiB(partitions int) float64 { return 128 + 96 + float64(partitions)*(160+5.5)/1024 }

func (s *street) must(err error) {
	if s.Helper(); err != nil {
		log := s.node.Log("n1")
		s.Fatalf("%v\n%s", err, log[max(0, len(log)-2000):])
	}
}

func (s *street) await(check func() error) {
	s.Helper()
	s.must(fleet.Eventually(s.Context(), patience, check))
}

func (s *street) path(name string) string { return filepath.Join(s.node.Dir, name) }

func (s *street) append(name, text string) {
	file, err := os.OpenFile(s.path(name), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	s.must(err)
	_, err = file.WriteString(text)
	s.must(err)
	s.must(file.Close())
}

func (s *street) countLines(name string) int {
	text, _ := os.ReadFile(s.path(name)) // it may not exist yet
	return bytes.Count(text, []byte("\n"))
}

// apply adds a route, and waits until its partitions have started.
func (s *street) apply(name string, partitions int, spec string) {
	s.partitions, s.routes = s.partitions+partitions, s.routes+1
	s.append(name+".yaml", fmt.Sprintf("%s: {%s}\n", name, spec))
	_, err := s.node.Ctl(s.Context(), "apply", s.path(name+".yaml"))
	s.must(err)

	s.await(func() error {
		if started := strings.Count(s.node.Log("n1"), "msg=running"); started < s.partitions {
			return fmt.Errorf("%d of %d partitions have started", started, s.partitions)
		}

		return nil
	})
}

func (s *street) awaitRoute(name string, isRight func(api.Route) bool) {
	s.await(func() error {
		var route api.Route
		text, err := s.node.Get(s.Context(), "/v1/routes/"+name)
		if err != nil || json.Unmarshal(text, &route) != nil || !isRight(route) {
			return fmt.Errorf("the neighbor hasn't taken the node yet: %.1000s %w", text, err)
		}

		return nil
	})
}

// call posts a record. Each tenth has a body that counts against --memory.
func (s *street) call(i int) time.Duration {
	body := fmt.Sprintf(`{"id":%d}`, i)
	if i%10 == 9 {
		body = fmt.Sprintf(`{"id":%d,"note":%q}`, i, strings.Repeat("x", 100<<10))
	}

	ctx, cancel := context.WithTimeout(s.Context(), patience)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+s.hook, strings.NewReader(body))
	s.must(err)

	began := time.Now()
	response, err := http.DefaultClient.Do(request)
	s.must(err)
	answer, err := io.ReadAll(response.Body)
	s.must(err)
	s.must(response.Body.Close())

	if response.StatusCode/100 != 2 {
		s.must(fmt.Errorf("call %d of the webhook: %s: %s", i, response.Status, answer))
	}

	return time.Since(began)
}

// watchMemory samples the anonymous memory of a process until peak is called, which returns the most in MiB.
func watchMemory(ctx context.Context, pid int) (peak func() float64) {
	ctx, stop := context.WithCancel(ctx)
	result := make(chan float64, 1)
	go func() {
		var most, kib float64
		for ticks := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-ticks {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
			_, rest, _ := strings.Cut(string(status), "RssAnon:")
			_, _ = fmt.Sscan(rest, &kib)
			most = max(most, kib/1024)
		}

		result <- most
	}()

	return func() float64 {
		stop()
		return <-result
	}
}
