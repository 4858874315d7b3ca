package filesource

import (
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
