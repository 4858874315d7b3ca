package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestRecordsOfSeveralOutputsAreShownIfTheRouteHasSecrets(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := writeFile(t, "r.yaml", fmt.Sprintf(`routes: {r: {input: {file: {path: %q, format: raw}}, output: {fanout: [
  {name: first, sqlx: {url: "sqlite://%s/a.db?mode=rwc", auto_create_table: true, table: a}},
  {name: second, file: {path: %[2]s/b}, middlewares: [{encryption: {key: "${secret:file:%s}"}}]}]}}}`,
		writeFile(t, "in", "1\n"), dir, writeFile(t, "key", strings.Repeat("A", 43)+"=")))
	if _, r := runFile(t, file, dir); r.code != 0 {
		t.Fatalf("%+v", r)
	}

	if r := mqbctl(t, "", "checkpoint", "show", "r", "--data-dir", filepath.Join(dir, "state")); !strings.Contains(r.out, " first ") {
		t.Errorf("%+v", r)
	}
}
