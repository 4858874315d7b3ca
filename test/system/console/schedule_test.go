//go:build servers

package console

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestTriggeredRunsShowInRoutesConsoleAndMetrics(t *testing.T) {
	t.Parallel()
	node := startNode(t)

	fleettest.Write(t, node.Dir, "in.jsonl", `{"a":1}`+"\n")
	fleettest.Apply(t, node.Fleet, fmt.Sprintf(`routes:
  export:
    schedule: {cron: "0 0 29 2 *", zone: Europe/Berlin, read: all}
    input: {file: {path: %q, format: raw}, steps: [{cast: {a: int}}]}
    output: {file: {path: %q, format: raw}}
`, node.Dir+"/in.jsonl", node.Dir+"/out-${run:time}.jsonl"))

	trigger := func(content, what string, holds func(*api.Schedule, api.Route) bool) {
		t.Helper()
		fleettest.Must(t, os.Rename(fleettest.Write(t, node.Dir, "next", content+"\n"), node.Dir+"/in.jsonl"))

		if out, err := node.Ctl(t.Context(), "trigger", "export"); err != nil || !strings.Contains(string(out), "is requested") {
			t.Fatalf("%v: %s", err, out)
		}

		node.awaitRoute(t, "export", what, func(r api.Route) bool { return holds(r.Schedule, r) })
	}

	node.awaitRoute(t, "export", "it is planned", func(r api.Route) bool { return r.ShownState() == "scheduled" && !r.Schedule.Next.IsZero() })
	trigger(`{"a":1}`, "run 1 is complete", func(s *api.Schedule, r api.Route) bool { return s.Last != nil && r.Owned == 0 && r.Trouble == nil })
	trigger(`{"a":"x"}`, "run 2 is blocked", func(s *api.Schedule, r api.Route) bool { return s.Current != nil && r.ShownState() == "quarantined" })
	trigger(`{"a":"x"}`, "run 2 has failed", func(s *api.Schedule, _ api.Route) bool {
		return s.Last.Number == 2 && s.Last.Failed && s.Current != nil
	})
	trigger(`{"a":4}`, "run 4 is complete", func(s *api.Schedule, r api.Route) bool {
		return s.Last.Number == 4 && !s.Last.Failed && r.ShownState() == "scheduled" && r.Trouble == nil
	})

	names, _ := filepath.Glob(node.Dir + "/out-2*Z.jsonl")

	var contents []string
	for _, name := range names {
		if content, _ := os.ReadFile(name); len(content) > 0 {
			contents = append(contents, strings.TrimSpace(string(content)))
		}
	}

	// Run 3 may have begun late enough to read the last content too.
	if got := fmt.Sprint(slices.Compact(contents)); got != `[{"a":1} {"a":4}]` {
		t.Errorf("the files %v have %s", names, got)
	}

	routes, err := node.Ctl(t.Context(), "routes")
	for _, want := range []string{"0 0 29 2 * (Europe/Berlin)", "complete after", "NEXT_RUN"} {
		if err != nil || !strings.Contains(string(routes), want) {
			t.Errorf("routes lacks %q: %v\n%s", want, err, routes)
		}
	}

	address := node.Addr("n1")
	for path, wanted := range map[string][]string{
		"/":              {">Scheduled<", "complete after", "-02-28 23:00:00 UTC"},
		"/routes/export": {"Run now", "complete after", "-02-28 23:00:00 UTC"},
		"/metrics":       {`mqb_schedule_next_timestamp_seconds{route="export"}`, `mqb_schedule_complete_timestamp_seconds{route="export"}`},
	} {
		harness.Eventually(t, patience, func() error {
			answer := askAll(t, []string{address}, []string{"GET " + path}, fleettest.UserToken(t))[address+" GET "+path]
			for _, want := range wanted {
				if !strings.Contains(answer, want) {
					return fmt.Errorf("%s lacks %q: %s", path, want, answer)
				}
			}

			return nil
		})
	}

	_, err = node.Ctl(t.Context(), "pause", "export")
	fleettest.Must(t, err)

	if _, err := node.Ctl(t.Context(), "trigger", "export"); err == nil || !strings.Contains(err.Error(), "it is paused") {
		t.Errorf("got %v", err)
	}
}
