package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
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

func TestCopyWithALimitFailsIfItCannotDeleteItsRows(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	database := writeInput(t, dir, "shop.db", "")
	harness.SQLiteExec(t, database, `CREATE TABLE events (id integer PRIMARY KEY AUTOINCREMENT); INSERT INTO events VALUES (1), (2), (3), (4), (5);
		CREATE TRIGGER keep BEFORE DELETE ON events WHEN old.id > 2 BEGIN SELECT raise(ABORT, 'on hold'); END`)

	for _, code := range []int{0, 1} {
		_, r := copyFiles(t, t.TempDir(), "sqlite://"+database+"?table=events&order_column=id&delete_after_read=true", "null:", "--limit", "2")
		left := harness.SQLiteValue[int](t, database, "SELECT count(*) FROM events")
		if r.code != code || left != 3 || strings.Contains(r.err, "on hold") != (code == 1) {
			t.Errorf("%d rows are left, want exit code %d: %+v", left, code, r)
		}
	}
}
