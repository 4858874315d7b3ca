package spill

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

func isInMemory(dir string) bool {
	var disk unix.Statfs_t
	return unix.Statfs(dir, &disk) == nil && disk.Type == unix.TMPFS_MAGIC
}

// extend reserves the blocks if it can, so that a full disk is an error now instead of a fault later.
func extend(file *os.File, end, size int64) error {
	err := unix.Fallocate(int(file.Fd()), 0, end, size)
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.EINTR) {
		return file.Truncate(end + size)
	}

	return err
}
