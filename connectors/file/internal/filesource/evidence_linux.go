package filesource

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// birthTime returns when a file was created, or 0.
func birthTime(f *os.File) int64 {
	var info unix.Statx_t
	if unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &info) != nil || info.Mask&unix.STATX_BTIME == 0 {
		return 0
	}

	return info.Btime.Sec*1e9 + int64(info.Btime.Nsec)
}

// hasWriter reports whether a process is known to have the file open for writing. The kernel then refuses a read
// lease. It tells only the owner of the file, and network file systems refuse leases for other reasons too.
func hasWriter(f *os.File) bool {
	var system unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &system) != nil {
		return false
	}

	switch uint32(system.Type) { // #nosec G115 -- magic numbers have 32 bits
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC:
	default:
		return false
	}

	_, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	if err == nil {
		_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK) // closing the file ends the lease too
	}

	return errors.Is(err, unix.EAGAIN)
}
