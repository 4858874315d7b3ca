package durable

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// CreateAs gives the file tmp the name final. It returns fs.ErrExist if that name exists: a plain
// rename would replace a part that another owner made. tmp may be gone afterwards, because file
// systems without hard links move it.
func CreateAs(tmp, final string) error {
	err := os.Link(tmp, final)
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		err = unix.Renameat2(unix.AT_FDCWD, tmp, unix.AT_FDCWD, final, unix.RENAME_NOREPLACE)
		if err != nil {
			err = &os.LinkError{Op: "renameat2", Old: tmp, New: final, Err: err}
		}
	}

	return err
}
