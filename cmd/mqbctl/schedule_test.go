package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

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
