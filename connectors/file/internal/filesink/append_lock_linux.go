package filesink

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// tryLock takes the exclusive lock on f. The lock belongs to the open file and ends when f is
// closed. f is closed only after a write in progress has ended.
func tryLock(f *os.File) (bool, error) {
	err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
	if errors.Is(err, unix.EAGAIN) || errors.Is(err, unix.EACCES) {
		return false, nil
	}

	return err == nil, err
}

// datasync makes the content durable, with the metadata that reading it needs.
func datasync(f *os.File) error { return unix.Fdatasync(int(f.Fd())) }
