package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// LimitCPU returns the start of a command line that runs a program with this many CPUs, as a container would. It needs
// root. The program must have ended before the test does.
func LimitCPU(t testing.TB, cpus float64) []string {
	t.Helper()
	needServers(t)

	// A high weight gives the program its share on a busy machine too.
	const period = 100_000
	quota := int(cpus * period)
	mount, settings := "/sys/fs/cgroup", map[string]string{"cpu.max": fmt.Sprint(quota, period), "cpu.weight": "10000"}
	if _, err := os.Stat("/sys/fs/cgroup/cpu/cpu.cfs_quota_us"); err == nil { // version 1
		mount, settings = "/sys/fs/cgroup/cpu", map[string]string{"cpu.cfs_quota_us": fmt.Sprint(quota), "cpu.shares": "102400"}
	}

	group, err := os.MkdirTemp(mount, "mqb-cpu-")
	if err != nil {
		t.Fatalf("harness: limiting the CPU needs root and control groups: %v", err)
	}

	t.Cleanup(func() { _ = os.Remove(group) })
	for name, value := range settings {
		if err := os.WriteFile(filepath.Join(group, name), []byte(value), 0o644); err != nil {
			t.Fatalf("harness: limit the CPU: %v", err)
		}
	}

	return []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, group}
}
