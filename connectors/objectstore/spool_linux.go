package objectstore

import (
	"os"

	"golang.org/x/sys/unix"
)

// newMemoryFile returns a file that is on no disk.
func newMemoryFile() (*os.File, error) {
	descriptor, err := unix.MemfdCreate("mqb-part", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}

	return os.NewFile(uintptr(descriptor), ""), nil
}
