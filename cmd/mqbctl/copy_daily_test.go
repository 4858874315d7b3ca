package main

import (
	"os"
	"path/filepath"
	"testing"
)

// A copy ends before it can commit the deletion, so the next one has to recognize an equal file as a new one.
func TestCopyLoadsADailyFileEachTime(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	out := filepath.Join(dir, "out")

	for day := 1; day <= 3; day++ {
		in := csvFile(t, dir, 3)
		if _, r := copyFiles(t, dir, in+"?delete=true", out+"/", "--resume"); r.code != 0 || len(readLines(t, out)) != 3*day {
			t.Fatalf("day %d: %+v", day, r)
		}

		if _, err := os.Stat(in); err == nil {
			t.Fatalf("day %d: the file is still there", day)
		}
	}
}
