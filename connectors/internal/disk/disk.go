// Package disk opens local files, tells the kinds of paths apart, and classifies the errors of file systems.
package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/internal/security/crypt"
)

// ReadHead returns enough of the beginning of a file to tell whether it is encrypted.
func ReadHead(f io.ReaderAt) ([]byte, error) {
	head := make([]byte, crypt.HeadBytes)
	n, err := f.ReadAt(head, 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}

	return head[:n], err
}

func DirectoryModeOf(file fs.FileMode) fs.FileMode { return file | file&0o444>>2 }

// GapError reports that the file of the position was changed, replaced or deleted.
func GapError(err error) error {
	return remedy.FileChanged(remedy.Unknown).Attach(fmt.Errorf("%w: %w", connectors.ErrGap, err))
}

// OpenPipe opens a pipe without waiting for a writer. A named pipe ends with its last writer. To
// follow it across writers, we open it for writing too, so that it always has one. Standard input
// is duplicated, so that closing it doesn't close that of the process.
func OpenPipe(rules *access.Rules, path string, follow bool) (*os.File, error) {
	if !IsStdin(path) {
		mode := os.O_RDONLY
		if follow {
			mode = os.O_RDWR
		}

		f, err := rules.OpenFile(path, mode|unix.O_NONBLOCK, 0)
		switch {
		case follow && errors.Is(err, fs.ErrPermission):
			return nil, connectors.Permanent(fmt.Errorf("file source: %w", err),
				"to follow a named pipe, mqb also opens it for writing: give its user that permission, or set exit_on_empty")
		case err != nil:
			return nil, ClassifyError(fmt.Errorf("file source: %w", err))
		}

		return f, nil
	}

	fd, err := unix.FcntlInt(os.Stdin.Fd(), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("file source: standard input: %w", err), "check that it is open")
	}

	return os.NewFile(uintptr(fd), "standard input"), nil
}

// BlockBytes is the size of a read and of a batch's arena. It is large enough to make system calls
// cheap per record, and small enough for the CPU cache.
const BlockBytes = 256 << 10

// OpenRegular opens a regular file for reading. It never blocks on a pipe.
func OpenRegular(rules *access.Rules, name string) (*os.File, error) {
	st, err := os.Stat(name)
	if err != nil {
		return nil, ClassifyError(fmt.Errorf("file source: %w", err))
	}

	if !st.Mode().IsRegular() {
		return nil, connectors.Permanent(fmt.Errorf("file source: %s is not a regular file", name), "")
	}

	f, err := rules.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return nil, ClassifyError(fmt.Errorf("file source: %w", err))
	}

	return f, nil
}

// ClassifyError gives an error of the file system its class. A missing file may still appear. A
// forbidden one stays forbidden until somebody changes its permissions.
func ClassifyError(err error) error {
	switch {
	case access.IsDenied(err):
		return connectors.Permanent(err, "")
	case errors.Is(err, fs.ErrPermission):
		return connectors.Permanent(err, "give the user that mqb runs as access to it")
	case errors.Is(err, unix.ENAMETOOLONG):
		return connectors.Permanent(err, "use a shorter name: it may have 255 bytes, and the manifest of an appended file adds 10")
	case durable.IsDiskFull(err):
		return &connectors.Error{Class: connectors.ClassRetryable, Err: err, Hint: "free space on the disk; the route then continues by itself"}
	}

	return err
}

// CreateUnnamed creates a file that disappears when it is closed. "" is the temporary directory.
func CreateUnnamed(dir string) (*os.File, error) {
	temporary, err := os.CreateTemp(dir, ".mqb-*")
	if err != nil {
		return nil, err
	}

	if err := os.Remove(temporary.Name()); err != nil {
		_ = temporary.Close()
		return nil, err
	}

	return temporary, nil
}
