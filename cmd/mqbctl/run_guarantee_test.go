package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
)

func TestRunReportsTheGuaranteeOfEachRoute(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeInput(t, dir, "in.jsonl", "{}\n")
	file := writeInput(t, dir, "r.yaml", strings.ReplaceAll(`routes:
  exact: {input: {file: {path: DIR/in.jsonl}}, output: {file: {path: DIR/a.jsonl}}}
  forgetful: {input: {file: {path: DIR/in.jsonl}, steps: [{deduplication: {store: "memory://g", ttl_seconds: 9}}]}, output: {file: {path: DIR/b.jsonl}}}
  stopped: {input: {file: {path: DIR/in.jsonl}}, output: {file: {path: DIR/c.jsonl}}, enabled: false}
`, "DIR", dir))
	state := filepath.Join(dir, "state")

	r := mqbctl(t, "", "run", file, "--data-dir", state)
	if r.code != 0 || !strings.HasPrefix(r.out, "2 records") || r.err != "route exact: exactly-once\nroute forgetful: at-least-once\n" {
		t.Errorf("%+v", r)
	}

	r = mqbctl(t, "", "run", file, "--data-dir", state, "-o", "json")
	if r.code != 0 || !json.Valid([]byte(r.out)) || strings.Contains(r.err, "-once") {
		t.Errorf("for a program: %+v", r)
	}
}
