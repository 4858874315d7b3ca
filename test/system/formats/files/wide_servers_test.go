//go:build servers

package files

import (
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestAWideFileNeedsADiskOrTheMemoryThatIsNamed(t *testing.T) {
	s := newShell(t)
	s.output(s.command(harness.FormatPeers(t), "-c", `import pyarrow as pa, pyarrow.parquet as pq, sys
texts = pa.array([f"{i:1000}" for i in range(1000)])
pq.write_table(pa.table({f"c{i}": texts for i in range(70)}), sys.argv[1])`, "a.parquet"))

	checkFirst := func(memory string) {
		if got := s.copy("a.parquet", "-", "--limit", "1", "--memory", memory); strings.Count(got, ` 0"`) != 70 {
			t.Errorf("with %s: got %.100q", memory, got)
		}
	}
	checkFirst("8MiB")

	s.env = []string{"TMPDIR=missing"}
	out, _ := s.copyCommand("a.parquet", "-", "--memory", "8MiB").CombinedOutput()
	needed := regexp.MustCompile(`set --memory (\d+MiB)`).FindSubmatch(out)
	if needed == nil || strings.Contains(string(out), `"c0":`) {
		t.Fatalf("got %.500s", out)
	}

	checkFirst(string(needed[1]))
}
