//go:build servers && soak && linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestTheMemoryOfAQueryDoesNotGrowWithItsRows(t *testing.T) {
	url, dir := harness.Postgres(t).NewDatabase(t), t.TempDir()
	peakOf := func(rows int) float64 {
		query := fmt.Sprintf(`SELECT id, md5(id::text) AS name, (id / 100.0)::numeric(12,2) AS amount, to_timestamp(id) AS at
			FROM (SELECT generate_series(1, %d) AS id) ids`, rows)
		out := filepath.Join(dir, "report.parquet")
		cmd := exec.CommandContext(t.Context(), os.Args[0], "copy", url, out, "--query", query, "--overwrite")
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "MQBCTL_TEST_PROCESS=1")
		if printed, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, printed)
		}

		wantDuckDB(t, "SELECT count(*), sum(id) FROM '"+out+"'", fmt.Sprintf("[(%d, %d)]", rows, rows*(rows+1)/2))
		peak := float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss) / 1024
		t.Logf("%d rows: %.1f MiB", rows, peak)

		return peak
	}

	// A shorter copy may end before its garbage has filled the heap once.
	if small, large := peakOf(2_000_000), peakOf(20_000_000); large > 1.2*small {
		t.Errorf("ten times the rows need %.2f times the memory", large/small)
	}
}
