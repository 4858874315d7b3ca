package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// routeWithInput writes a file with a route that has this input, and returns its path.
func routeWithInput(t *testing.T, format string, args ...any) string {
	t.Helper()
	return writeFile(t, "r.yaml", "routes: {r: {input: {"+fmt.Sprintf(format, args...)+"}, output: null}}")
}

func TestPreviewOfASequenceCreatesNoFile(t *testing.T) {
	t.Parallel()
	db := filepath.Join(t.TempDir(), "missing.db")
	file := routeWithInput(t, "sequence: {endpoints: [{sqlx: {url: 'sqlite://%s?mode=rwc', table: t, cursor_column: id}}]}", db)
	if r := mqbctl(t, "", "preview", file); r.code == 0 {
		t.Errorf("%+v", r)
	}

	if _, err := os.Stat(db); err == nil {
		t.Error("the preview has created the database")
	}
}
