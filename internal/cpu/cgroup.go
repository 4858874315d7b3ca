package cpu

import (
	"fmt"
	"io/fs"
	"math"
	"path"
	"slices"
	"strings"
)

// groupLimit returns the lowest CPU limit of the process's control groups, or infinity. The runtime knows it too,
// but rounds it up to at least two whole CPUs.
func groupLimit(root fs.FS) float64 {
	limit := math.Inf(1)
	groups, _ := fs.ReadFile(root, "proc/self/cgroup")
	for line := range strings.Lines(string(groups)) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(fields) < 3 {
			continue
		}

		mount, files := "sys/fs/cgroup", []string{"cpu.max"}
		if fields[1] != "" { // version 1
			if !slices.Contains(strings.Split(fields[1], ","), "cpu") {
				continue
			}

			mount, files = "sys/fs/cgroup/cpu", []string{"cpu.cfs_quota_us", "cpu.cfs_period_us"}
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

// readQuota returns the quotient of the two numbers in the files. Without a limit, the first is "max" or -1.
func readQuota(root fs.FS, dir string, files []string) float64 {
	var text string
	for _, name := range files {
		content, _ := fs.ReadFile(root, path.Join(dir, name))
		text += string(content) + " "
	}

	var quota, period int64
	if _, err := fmt.Sscan(text, &quota, &period); err != nil || quota <= 0 || period <= 0 {
		return math.Inf(1)
	}

	return float64(quota) / float64(period)
}
