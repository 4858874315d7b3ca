package access

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/mqbridge/mqb/internal/lib/limit"
)

// CheckFile reports whether routes may use the file at name, which need not exist.
// Symbolic links are followed.
func (r *Rules) CheckFile(name string) error {
	if r == nil {
		return nil
	}

	_, _, err := r.locate(name)
	return err
}

// CheckCertificate is CheckFile for a file that is only read, as a certificate.
func (r *Rules) CheckCertificate(name string) error { return r.forReading().CheckFile(name) }

// forReading returns rules that don't protect the node's certificates.
func (r *Rules) forReading() *Rules {
	if r == nil {
		return nil
	}

	reading := *r
	reading.certificates = nil
	return &reading
}

// locate returns the root that a file is in and its path below it, without symbolic
// links.
func (r *Rules) locate(name string) (root, rel string, err error) {
	target, err := resolve(name, 0)
	if err != nil {
		return "", "", err
	}

	if isAmong(r.private, target) || isAmong(r.certificates, target) {
		return "", "", &Denied{Reason: name + " belongs to the node itself", Hint: "name another file"}
	}

	isHiddenFile := false
	for _, dir := range r.roots {
		dir, err := resolve(dir, 0)
		if err != nil {
			continue
		}

		rel, inside := below(dir, target)
		if !inside {
			continue
		}

		if !r.isHiddenInHome(dir, target) {
			return dir, rel, nil
		}

		isHiddenFile = true // another root may still allow it
	}

	if isHiddenFile {
		return "", "", &Denied{Reason: name + ": routes may not use hidden files of the node's home directory", Hint: "move the file, or start mqbd with the hidden directory as a --file-root"}
	}

	where := "routes may use no files on this node"
	if len(r.roots) > 0 {
		where = "routes may only use files below " + strings.Join(r.roots, ", ")
	}

	if target != name {
		name = fmt.Sprintf("%s (%s)", name, target)
	}

	return "", "", &Denied{Reason: name + ": " + where, Hint: "move the file, or start mqbd with --file-root DIRECTORY"}
}

// isAmong reports whether target is one of the paths, or inside one.
func isAmong(paths []string, target string) bool {
	return slices.ContainsFunc(paths, func(path string) bool {
		dir, err := resolve(path, 0)
		_, inside := below(dir, target)
		return err == nil && inside
	})
}

// spoolPrefix is parts.SpoolStem, which this package can't import. An output that writes parts into
// the home directory needs its unfinished files there.
const spoolPrefix = ".spool-"

// isHiddenInHome reports whether root contains the home directory, and target is in a hidden entry of it.
// Such an entry may be a symbolic link, for example into a repository of settings.
func (r *Rules) isHiddenInHome(root, target string) bool {
	if r.home == "" {
		return false
	}

	home, err := resolve(r.home, 0)
	if _, hasHome := below(root, home); err != nil || !hasHome {
		return false
	}

	if rel, isInHome := below(home, target); isInHome && rel != "." && isHidden(rel) {
		return true
	}

	entries, _ := os.ReadDir(home) // it may not exist
	return slices.ContainsFunc(entries, func(entry fs.DirEntry) bool {
		return entry.Type() == fs.ModeSymlink && isHidden(entry.Name()) && isAmong([]string{filepath.Join(home, entry.Name())}, target)
	})
}

func isHidden(name string) bool {
	return strings.HasPrefix(name, ".") && !strings.HasPrefix(name, spoolPrefix)
}

// below returns the path of target relative to dir, if it is dir or inside it.
func below(dir, target string) (rel string, ok bool) {
	rel, err := filepath.Rel(dir, target)
	return rel, err == nil && filepath.IsLocal(rel)
}

// maxLinks is how many dangling links are followed, as in the kernel.
const maxLinks = 40

// resolve returns the absolute path of name without symbolic links. Path elements that don't exist yet
// are kept as written.
func resolve(name string, links int) (string, error) {
	name, err := filepath.Abs(name)
	if err != nil {
		return "", err
	}

	real, err := filepath.EvalSymlinks(name)
	if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) { // a table may follow a file: a.db/table
		return real, err
	}

	if name == filepath.Dir(name) {
		return name, nil
	}

	dir, err := resolve(filepath.Dir(name), links)
	if err != nil {
		return "", err
	}

	real = filepath.Join(dir, filepath.Base(name))
	target, err := os.Readlink(real)
	if err != nil {
		return real, nil // it doesn't exist, so it can't be a link
	}

	if links == maxLinks {
		return "", fmt.Errorf("%s: %w", name, syscall.ELOOP)
	}

	if !filepath.IsAbs(target) {
		target = filepath.Join(dir, target)
	}

	return resolve(target, links+1)
}

// OpenFile is os.OpenFile for a file that a route names.
//
// Another user of the machine may replace a directory with a symbolic link after the check. So files
// are created through an os.Root, which paths can't escape. A file that was opened by name must be the
// same file that the root has at that path.
func (r *Rules) OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	if r == nil {
		return os.OpenFile(name, flag, perm)
	}

	dir, rel, err := r.locate(name)
	if err != nil {
		return nil, err
	}

	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()

	if flag&(os.O_CREATE|os.O_TRUNC) != 0 {
		f, err := root.OpenFile(rel, flag, perm)
		if err != nil {
			return nil, err
		}

		if err := f.Close(); err != nil {
			return nil, err
		}
	}

	// A rename between the two looks is harmless, as when a purge replaces the file of a dlq.
	const maxTries = 5

	for try := 1; ; try++ {
		f, err := os.OpenFile(name, flag&^(os.O_CREATE|os.O_EXCL|os.O_TRUNC), 0)
		if err != nil {
			return nil, err
		}

		if err = sameFile(f, root, rel); err == nil {
			return f, nil
		}

		if _ = f.Close(); try == maxTries {
			return nil, err
		}
	}
}

// sameFile checks that f is the file at rel below root.
func sameFile(f *os.File, root *os.Root, rel string) error {
	opened, err := f.Stat()
	if err != nil {
		return err
	}

	expected, err := root.Stat(rel)
	if err != nil {
		return err
	}

	if !os.SameFile(opened, expected) {
		return fmt.Errorf("%s was replaced while it was opened", f.Name())
	}

	return nil
}

// MkdirAll is os.MkdirAll for a directory that a route names.
func (r *Rules) MkdirAll(name string, perm fs.FileMode) error {
	if r == nil {
		return os.MkdirAll(name, perm)
	}

	dir, rel, err := r.locate(name)
	if err != nil {
		return err
	}

	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	return root.MkdirAll(rel, perm)
}

// ReadFile reads a file of settings that a route names: a certificate, a key, a
// schema. It refuses devices and pipes, some of which never end, and large files.
func (r *Rules) ReadFile(name string) ([]byte, error) {
	// A pipe without a writer would block the open.
	f, err := r.forReading().OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return nil, err
	}

	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", name)
	}

	return limit.ReadOpened(f, limit.SettingsBytes)
}
