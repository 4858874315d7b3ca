package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/lease"
)

func TestTriggerSetsAScheduleBackOnlyIfAsked(t *testing.T) {
	t.Parallel()

	n := newNode(t)
	wantResult(t, n.runCtl(t, plain+"    schedule: '@daily'\n", "apply", "-"), 0, "")

	for _, line := range []string{"trigger orders", "trigger orders --set-back"} {
		wantResult(t, n.runCtl(t, "", strings.Fields(line)...), 0, "is requested")

		kv, _, err := n.c.Get(t.Context(), n.keys.Route("orders"))
		if err != nil {
			t.Fatal(err)
		}

		if stored, _ := lease.Decode[lease.Route](kv.Value); !stored.Runs.Requested || stored.Runs.SetsBack != strings.Contains(line, "--set-back") {
			t.Errorf("%s: %+v", line, stored.Runs)
		}
	}
}

func TestEachScheduledRunHasFilesOfItsOwn(t *testing.T) {
	t.Parallel()

	r := newMendedRoute(t, `{"n":1}`+"\n"+`{"n":"x"}`+"\n")
	r.write("r.yaml", fmt.Sprintf(`r:
  schedule: {cron: "@daily", read: all}
  input: {file: {path: %q, format: raw}, steps: [{cast: {n: int}}]}
  output: {object_store: {url: "file://%s/${run:time}", format: raw}, steps: [%s]}
`, r.path("in"), r.path("lake"), dlqTo(fmt.Sprintf("file: {path: %q}", r.path("dead.jsonl")))))

	r.run()
	r.run()

	folders, _ := filepath.Glob(r.path("lake/*"))
	if len(folders) != 2 || !strings.HasPrefix(filepath.Base(folders[1]), "2") {
		t.Errorf("two runs have made %v", folders)
	}

	r.dlq(1, "each run of the schedule writes all records", "replay")
}
