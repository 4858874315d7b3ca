package resources

import (
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"strings"
)

// containerCPUs returns the lowest CPU limit of the process's control groups, or infinity. The runtime knows it too,
// but rounds it up to at least two whole CPUs.
func containerCPUs(root fs.FS) float64 {
	return lowestLimit(root, "cpu", []string{"cpu.cfs_quota_us", "cpu.cfs_period_us"}, []string{"cpu.max"})
}

// containerMemory returns the lowest memory limit of the process's control groups in bytes. ok is false if there is none.
func containerMemory(root fs.FS) (bytes int64, ok bool) {
	const unlimited = 1 << 60 // version 1 has a huge number instead of "max"

	limit := lowestLimit(root, "memory", []string{"memory.limit_in_bytes"}, []string{"memory.max"})
	return int64(min(limit, unlimited)), limit < unlimited
}

// lowestLimit reads the files that a controller has in version 1 and in version 2.
func lowestLimit(root fs.FS, controller string, version1, version2 []string) float64 {
	limit := math.Inf(1)
	groups, _ := fs.ReadFile(root, "proc/self/cgroup")
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) < 3 {
			continue
		}

		mount, files := "sys/fs/cgroup", version2
		if fields[1] != "" {
			if !slices.Contains(strings.Split(fields[1], ","), controller) {
				continue
			}

			mount, files = path.Join(mount, controller), version1
		}

		// A parent's limit applies too. And a container may see its group under the host's name, but mounted as the root.
		for group := path.Clean("/" + fields[2]); ; group = path.Dir(group) {
			limit = min(limit, readQuota(root, path.Join(mount, group), files))
			if group == "/" {
				break
			}
		}
	}

	return limit
}

// readQuota returns the number in the files, or the quotient if they have two. Without a limit, the first is "max" or -1.
func readQuota(root fs.FS, dir string, files []string) float64 {
	var text string
	for _, name := range files {
		content, _ := fs.ReadFile(root, path.Join(dir, name))
		text += string(content) + " "
	}

	var quota, period int64
	if _, err := fmt.Sscan(text+"1", &quota, &period); err != nil || quota <= 0 || period <= 0 {
		return math.Inf(1)
	}

	return float64(quota) / float64(period)
}
