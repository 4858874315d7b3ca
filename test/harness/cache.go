package harness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// Cache returns the directory that keeps downloads and builds between test runs. It is
// $MQB_TEST_CACHE, or mqb-test in the user's cache directory.
func Cache() string {
	dir := os.Getenv("MQB_TEST_CACHE")
	if dir == "" {
		base, err := os.UserCacheDir()
		if err != nil {
			base = os.TempDir()
		}

		dir = filepath.Join(base, "mqb-test")
	}

	return dir
}

// Cached returns the directory Cache()/name. If it does not exist, build fills a temporary
// directory, which is renamed after a success. Concurrent test binaries wait for each other.
// name must contain the version of the content.
func Cached(t testing.TB, name string, build func(dir string) error) string {
	t.Helper()
	needServers(t)

	dir, err := cachedDir(name, build)
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	return dir
}

func cachedDir(name string, build func(dir string) error) (string, error) {
	dir := filepath.Join(Cache(), name)
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}

	unlock, err := acquireLock(name)
	if err != nil {
		return "", err
	}
	defer unlock()
	if _, err := os.Stat(dir); err == nil {
		return dir, nil
	}

	tmp, err := os.MkdirTemp(Cache(), "unfinished-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(tmp)
	if err := build(tmp); err != nil {
		return "", fmt.Errorf("make %s: %w", name, err)
	}

	// Servers that run as another user need access.
	if err := os.Chmod(tmp, 0o755); err != nil {
		return "", err
	}

	return dir, os.Rename(tmp, dir)
}

// cachedInPlace is Cached for environments that contain their own path, so that they can't be
// renamed. An unfinished one is built again.
func cachedInPlace(t testing.TB, name string, build func(dir string) error) string {
	t.Helper()
	needServers(t)

	dir := filepath.Join(Cache(), name)
	unlock, err := acquireLock(name)
	if err != nil {
		t.Fatalf("harness: %v", err)
	}
	defer unlock()

	finished := filepath.Join(dir, "finished")
	if _, err := os.Stat(finished); err == nil {
		return dir
	}

	_ = os.RemoveAll(dir)
	if err := build(dir); err != nil {
		t.Fatalf("harness: install %s: %v", name, err)
	}

	if err := os.WriteFile(finished, nil, 0o644); err != nil {
		t.Fatalf("harness: %v", err)
	}

	return dir
}

// acquireLock takes a lock that all test binaries of this user share. The kernel releases it if
// the binary dies.
func acquireLock(name string) (unlock func(), err error) {
	f, err := lockFile(name)
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", name, err)
	}

	return func() { _ = f.Close() }, nil
}

func lockFile(name string) (*os.File, error) {
	dir := filepath.Join(Cache(), "locks")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}

	f, err := os.OpenFile(filepath.Join(dir, strings.ReplaceAll(name, "/", "_")), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}

	for {
		err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
		if !errors.Is(err, syscall.EINTR) {
			break
		}
	}

	if err != nil {
		_ = f.Close()
		return nil, err
	}

	return f, nil
}
