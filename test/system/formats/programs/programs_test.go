//go:build servers

// Package programs lets pandas, polars, DuckDB and Spark write all their types. It copies their files into
// PostgreSQL and Parquet, and lets them read the result. testdata/exceptions.py lists the values that don't arrive.
package programs

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

//tier:soak
func TestFilesOfPandasPolarsAndDuckDB(t *testing.T) {
	runJudge(t, harness.FramePeers(t), "pandas", "polars", "duckdb")
}

// runJudge runs testdata/judge.py. The server, mqb and the programs' values each have another time zone.
// Beyond its rules, it lets Spark refuse a file after a warning, and parses the items of a list<json>.
// TestTypesThatSparkRefusesAreReplacedOrNamed and TestTypesHoldAllValues pin these two.
func runJudge(t *testing.T, python string, args ...string) {
	t.Helper()
	database := harness.StartPostgres(t, "timezone=Europe/Berlin", "fsync=off", "log_min_messages=fatal").NewDatabase(t)
	mqbctl := filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl")

	// Python writes its cache beside the scripts, so it gets a copy.
	dir := t.TempDir()
	fleettest.Must(t, os.CopyFS(dir, os.DirFS("testdata")))

	judge := exec.CommandContext(t.Context(), python, append([]string{"judge.py", "--mqbctl", mqbctl, "--postgres", database}, args...)...)
	judge.Dir, judge.Env = dir, append(os.Environ(), "TZ=Asia/Kolkata")

	report, err := judge.CombinedOutput()
	t.Logf("judge.py %v:\n%s", args, report)
	fleettest.Must(t, err)
}
