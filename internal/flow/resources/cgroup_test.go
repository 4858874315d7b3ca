package resources

import (
	"math"
	"testing"
	"testing/fstest"
)

func files(pairs ...string) fstest.MapFS {
	root := fstest.MapFS{}
	for i := 0; i < len(pairs); i += 2 {
		root[pairs[i]] = &fstest.MapFile{Data: []byte(pairs[i+1])}
	}

	return root
}

func TestTheLimitOfAContainerIsFound(t *testing.T) {
	t.Parallel()
	const self = "proc/self/cgroup"
	for name, test := range map[string]struct {
		root fstest.MapFS
		want float64
	}{
		"no groups":   {files(), math.Inf(1)},
		"no limit":    {files(self, "0::/\n", "sys/fs/cgroup/cpu.max", "max 100000\n"), math.Inf(1)},
		"a container": {files(self, "0::/\n", "sys/fs/cgroup/cpu.max", "25000 100000\n"), 0.25},
		"a parent's limit": {files(self, "0::/a.slice/b:c\n", "sys/fs/cgroup/a.slice/b:c/cpu.max", "400000 100000\n",
			"sys/fs/cgroup/a.slice/cpu.max", "150000 100000\n"), 1.5},
		"version 1 under the host's name": {files(self, "4:cpuset:/x\n3:cpu,cpuacct:/docker/abc\n0::/\n",
			"sys/fs/cgroup/cpu/cpu.cfs_quota_us", "50000\n", "sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n",
			"sys/fs/cgroup/cpu/x/cpu.cfs_quota_us", "1000\n", "sys/fs/cgroup/cpu/x/cpu.cfs_period_us", "100000\n"), 0.5},
		"version 1 without a limit": {files(self, "1:cpu:/\n",
			"sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n", "sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n"), math.Inf(1)},
	} {
		if got := containerCPUs(test.root); got != test.want {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}

func FuzzGroupLimit(f *testing.F) {
	f.Add("0::/a/../b\n1:cpu:x", "1 2")
	f.Fuzz(func(t *testing.T, groups, quota string) {
		if limit := containerCPUs(files("proc/self/cgroup", groups, "sys/fs/cgroup/cpu.max", quota)); !(limit > 0) {
			t.Fatalf("got %v", limit)
		}
	})
}

func TestTheMemoryOfAContainerIsFound(t *testing.T) {
	t.Parallel()
	const self = "proc/self/cgroup"
	for name, test := range map[string]struct {
		root fstest.MapFS
		want int64 // 0 without a limit
	}{
		"no groups":                 {files(), 0},
		"no limit":                  {files(self, "0::/\n", "sys/fs/cgroup/memory.max", "max\n"), 0},
		"a parent's limit":          {files(self, "0::/a/b\n", "sys/fs/cgroup/a/b/memory.max", "max\n", "sys/fs/cgroup/a/memory.max", "268435456\n"), 256 << 20},
		"version 1":                 {files(self, "4:memory:/docker/abc\n", "sys/fs/cgroup/memory/memory.limit_in_bytes", "1048576\n"), 1 << 20},
		"version 1 without a limit": {files(self, "4:memory:/\n", "sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"), 0},
	} {
		if got, ok := containerMemory(test.root); ok != (test.want > 0) || ok && got != test.want {
			t.Errorf("%s: got %d, %v; want %d", name, got, ok, test.want)
		}
	}
}
