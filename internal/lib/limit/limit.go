// Package limit reads files and bodies that must fit into memory, and names the limit in its errors.
// docs/reference/limits.md lists the limits.
package limit

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
)

// SettingsBytes bounds a file of settings, such as a configuration, a key or a schema. The
// certificates of all public authorities take a quarter of a MiB.
const SettingsBytes = 4 << 20

// Error means that something has more bytes than its limit allows.
type Error struct{ Bytes int64 }

func (e *Error) Error() string { return "larger than the limit of " + Size(e.Bytes) }

// Size formats a limit without rounding, such as 4 MiB or 1000 bytes.
func Size(bytes int64) string {
	for i, unit := range []string{"GiB", "MiB", "KiB"} {
		if shift := 30 - 10*i; bytes > 0 && bytes%(1<<shift) == 0 {
			return fmt.Sprintf("%d %s", bytes>>shift, unit)
		}
	}

	if bytes == 1 {
		return "1 byte"
	}

	return strconv.FormatInt(bytes, 10) + " bytes"
}

// ReadAll reads r to its end. If r has more than maxBytes, it returns the first maxBytes and an *Error.
func ReadAll(r io.Reader, maxBytes int64) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, maxBytes+1))
	if int64(len(data)) > maxBytes {
		return data[:maxBytes], &Error{Bytes: maxBytes}
	}

	return data, err
}

// ReadFile is os.ReadFile with a limit. It also reads pipes and devices, which have no size.
func ReadFile(name string, maxBytes int64) ([]byte, error) {
	file, err := os.Open(name) // #nosec G304 -- the caller decides which files may be read
	if err != nil {
		return nil, err
	}
	defer file.Close()

	return ReadOpened(file, maxBytes)
}

// ReadOpened is ReadFile for a file that is open already.
func ReadOpened(file *os.File, maxBytes int64) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(file, maxBytes+1))
	if int64(len(data)) > maxBytes {
		return nil, &fs.PathError{Op: "read", Path: file.Name(), Err: &Error{Bytes: maxBytes}}
	}

	return data, err
}

// CheckFile refuses a file that is too large, before a library reads it without a limit. The
// library reports all other problems, such as a missing file.
func CheckFile(name string, maxBytes int64) error {
	info, err := os.Stat(name)
	switch {
	case err != nil:
		return nil
	case info.Mode()&fs.ModeDevice != 0:
		return fmt.Errorf("%s is a device, not a file", name)
	case info.Size() > maxBytes:
		return &fs.PathError{Op: "read", Path: name, Err: &Error{Bytes: maxBytes}}
	}

	return nil
}
