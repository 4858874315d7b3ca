// Package durable writes files that survive a crash of the machine, and describes the state that mqb keeps in servers.
package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// SyncDir makes the names in a directory durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}

	return errors.Join(d.Sync(), d.Close())
}

// MkdirAll creates a directory and its missing parents for this user alone, and flushes them.
func MkdirAll(dir string) error {
	if info, err := os.Stat(dir); err == nil {
		if !info.IsDir() {
			return &fs.PathError{Op: "mkdir", Path: dir, Err: errors.New("a file has this name")}
		}

		return nil
	}

	parent := filepath.Dir(dir)
	if err := MkdirAll(parent); err != nil {
		return err
	}

	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}

	return SyncDir(parent)
}

// WriteTemp writes a new file with a name as by os.CreateTemp. The caller links or renames it.
func WriteTemp(dir, pattern string, body []byte, mode fs.FileMode) (name string, err error) {
	f, err := os.CreateTemp(dir, pattern)
	if err != nil {
		return "", err
	}

	_, err = f.Write(body)
	if err == nil {
		err = f.Chmod(mode)
	}

	if err == nil {
		err = f.Sync()
	}

	if err = errors.Join(err, f.Close()); err != nil {
		_ = os.Remove(f.Name())
		return "", err
	}

	return f.Name(), nil
}

// WriteBack passes the end of a growing file to the disk every 8 MiB, so that an fsync has little
// left to do. done is its previous result: the bytes that it has passed on.
func WriteBack(f *os.File, done, size int64) int64 {
	if size-done < 8<<20 {
		return done
	}

	// Write whole pages only, because the next write fills the last one.
	end := size &^ (64<<10 - 1)
	StartWriteback(f, done, end-done)
	return end
}

// IsDiskFull reports whether the disk or the quota has no space left.
func IsDiskFull(err error) bool {
	return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT)
}
