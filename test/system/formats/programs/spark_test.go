//go:build servers && soak

package programs

import (
	"cmp"
	"os"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestFilesOfAllPrograms(t *testing.T) {
	seed := cmp.Or(os.Getenv("MQB_PROGRAMS_SEED"), "1")
	runJudge(t, harness.SparkPeer(t), "--full", "--draws", "20", "--seed", seed, "pandas", "polars", "duckdb", "spark")
}
