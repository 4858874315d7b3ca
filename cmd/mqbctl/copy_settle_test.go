package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCopyFailsIfItCannotDeleteItsFile(t *testing.T) {
	t.Parallel()
	for _, extension := range []string{".csv", ".parquet"} {
		dir := t.TempDir()
		file, link, out := filepath.Join(dir, "file"+extension), filepath.Join(dir, "link"+extension), filepath.Join(dir, "out")
		if _, r := copyFiles(t, t.TempDir(), csvFile(t, dir, 3), file); r.code != 0 {
			t.Fatalf("%+v", r)
		}

		if err := os.Symlink(file, link); err != nil {
			t.Fatal(err)
		}

		for round := range 2 { // the second one begins at the end of the file
			_, r := copyFiles(t, dir, link+"?delete=true", out+"/", "--resume")
			if r.code != 1 || !strings.Contains(r.err, "was not deleted") || len(readLines(t, out)) != 3 {
				t.Errorf("%s, round %d: %+v", extension, round, r)
			}
		}
	}
}
