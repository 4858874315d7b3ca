//go:build servers && soak

package files

import (
	_ "embed"
	"fmt"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

//go:embed testdata/wide.py
var wideScript string

func TestOrdinarySizesNeedNoFlag(t *testing.T) {
	const maxPeakMiB = 640 // with mapped pages, which the kernel can take back

	python := harness.FramePeers(t)
	for _, size := range []struct{ name, columns, rows, textBytes string }{
		{"long", "200", "1000000", "0"},
		{"wide", "1000", "20000", "0"},
		{"texts", "3", "1500", "100000"},
	} {
		for _, program := range []string{"pandas", "polars", "duckdb"} {
			t.Run(size.name+"/"+program, func(t *testing.T) {
				s := &shell{T: t, dir: t.TempDir()} // one at a time, since each takes gigabytes of disk
				s.output(s.command(python, "-c", wideScript, "write", "in.parquet", program, size.columns, size.rows, size.textBytes))

				cmd := s.copyCommand("in.parquet", "out.parquet")
				s.output(cmd)
				s.equal(s.output(s.command(python, "-c", wideScript, "compare", "in.parquet", "out.parquet")), fmt.Sprint(size.columns, " ", size.rows))

				peak := cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss >> 10
				t.Logf("peak %d MiB, user %v, system %v", peak, cmd.ProcessState.UserTime(), cmd.ProcessState.SystemTime())
				if peak > maxPeakMiB {
					t.Errorf("the copy took more than %d MiB", maxPeakMiB)
				}
			})
		}
	}
}
