//go:build linux || darwin

package doctor

import "golang.org/x/sys/unix"

// diskSpace returns the free space for unprivileged processes and the size of the file system
// of dir; zeros if they are unknown.
func diskSpace(dir string) (free, total uint64) {
	var s unix.Statfs_t
	if unix.Statfs(dir, &s) != nil {
		return 0, 0
	}

	return s.Bavail * uint64(s.Bsize), s.Blocks * uint64(s.Bsize)
}
