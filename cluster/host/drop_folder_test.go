package host_test

import (
	"os"
	"path/filepath"
	"testing"
)

// Each output has its own checkpoint, and parts are named after the numbers of their records.
func TestDailyFileReachesEachOutput(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	must(t, os.Mkdir(dir+"/drop", 0o700))

	node := serve(t, member(t, dir, "one"))
	deliver := func() {
		write(t, dir+"/drop/.upload", "id,qty\n1,5\n2,6")
		must(t, os.Rename(dir+"/drop/.upload", dir+"/drop/stock.csv"))
	}

	deliver()
	apply(t, node.Node, `
stock:
  input: {file: {path: "%[1]s/drop/stock.csv", format: csv, move_to: "%[1]s/done", complete_files: true}}
  output:
    fanout:
      - file: {path: "%[1]s/parts", name_by: source_position, format: raw}
      - file: {path: "%[1]s/all.jsonl", format: raw}
`, dir)

	for day := 1; day <= 2; day++ {
		eventually(t, "the file is moved", func() bool {
			moved, _ := filepath.Glob(dir + "/done/*")
			left, _ := os.ReadDir(dir + "/drop")
			return len(moved) == day && len(left) == 0
		})

		if parts, all := countLines(t, dir+"/parts/part-*"), countLines(t, dir+"/all.jsonl"); parts != 2*day || all != 2*day {
			t.Fatalf("day %d: %d rows in parts, and %d in the file", day, parts, all)
		}

		deliver()
	}
}
