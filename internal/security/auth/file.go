package auth

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/mqbridge/mqb/internal/lib/durable"
)

// maxFileBytes is the maximum size of a token file.
const maxFileBytes = 64 << 10

// ReadTokens reads a token file (see ParseTokens). It refuses a file that every user of the
// machine can read.
func ReadTokens(path string) ([]*Token, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the token: %w", err)
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("read the token: %w", err)
	}

	if info.Mode().Perm()&0o007 != 0 {
		return nil, fmt.Errorf("token file %s: every user of this machine can access it, mode %#o (run chmod o-rwx)", path, info.Mode().Perm())
	}

	text, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if err != nil {
		return nil, fmt.Errorf("read the token: %w", err)
	}

	if len(text) > maxFileBytes {
		return nil, fmt.Errorf("token file %s: larger than %d bytes", path, maxFileBytes)
	}

	tokens, err := ParseTokens(text)
	if err != nil {
		return nil, fmt.Errorf("token file %s: %w", path, err)
	}

	return tokens, nil
}

// UserFile returns the default token file of the user's nodes and mqbctl.
func UserFile() (string, error) {
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("find your token: %w (set HOME, or name a file with --token-file)", err)
	}

	return filepath.Join(dir, "mqb", "token"), nil
}

// CreateUserFile returns UserFile. It creates a token there if the file does not exist.
func CreateUserFile() (string, error) {
	path, err := UserFile()
	if err != nil {
		return "", err
	}

	if err := CreateFile(path); err != nil {
		return "", fmt.Errorf("create your token: %w (name another file with --token-file, or another directory with XDG_CONFIG_HOME)", err)
	}

	return path, nil
}

// CreateFile creates a file with a new token, unless it exists.
func CreateFile(path string) error {
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) {
		return nil // ReadTokens reports errors
	}

	return createToken(path)
}

// createToken writes a token to a temporary file and links it to path. If several nodes start
// at the same time, only the first link succeeds, and all nodes use that token.
func createToken(path string) error {
	if err := durable.MkdirAll(filepath.Dir(path)); err != nil {
		return err
	}

	f, err := os.CreateTemp(filepath.Dir(path), ".token-*") // mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())

	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // never fails
	_, err = fmt.Fprintln(f, hex.EncodeToString(secret))
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}

	if err := os.Link(f.Name(), path); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}

	return nil
}
