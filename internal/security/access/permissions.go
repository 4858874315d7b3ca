package access

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// CreateFile is OpenFile with os.O_CREATE, but a new file gets all of perm, whatever the umask is.
// An existing file keeps its permissions. With os.O_EXCL, the file is opened in the step that
// creates it, so the call succeeds even if another process removes it at once.
func (r *Rules) CreateFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	if _, err := os.Stat(name); !errors.Is(err, fs.ErrNotExist) {
		return r.OpenFile(name, flag|os.O_CREATE, perm)
	}

	dir, rel, err := r.openTree(name)
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	file, err := createFile(dir, rel, flag, perm)
	if err != nil || flag&os.O_EXCL != 0 {
		return file, err
	}

	// Another process may have put something there meanwhile, which OpenFile must check.
	if err := file.Close(); err != nil {
		return nil, err
	}

	return r.OpenFile(name, flag&^os.O_CREATE, 0)
}

func createFile(dir fileTree, name string, flag int, perm fs.FileMode) (*os.File, error) {
	file, err := dir.OpenFile(name, flag&^os.O_TRUNC|os.O_CREATE, perm)
	if err != nil {
		return nil, err
	}

	info, err := file.Stat()
	if err == nil && perm&^info.Mode() != 0 {
		err = file.Chmod(info.Mode() | perm)
	}

	if err != nil {
		return nil, errors.Join(err, file.Close())
	}

	return file, nil
}

// CreateDirectory is MkdirAll, but new directories get all of perm, whatever the umask is. Existing
// ones keep their permissions.
func (r *Rules) CreateDirectory(name string, perm fs.FileMode) error {
	dir, rel, err := r.openTree(name)
	if err != nil {
		return err
	}
	defer dir.Close()

	return createDirectory(dir, filepath.Clean(rel), perm)
}

func createDirectory(dir fileTree, name string, perm fs.FileMode) error {
	if _, err := dir.Stat(name); !errors.Is(err, fs.ErrNotExist) || filepath.Dir(name) == name {
		return dir.MkdirAll(name, perm) // it reports whatever is in the way
	}

	if err := createDirectory(dir, filepath.Dir(name), perm); err != nil {
		return err
	}

	if err := dir.MkdirAll(name, perm); err != nil {
		return err
	}

	info, err := dir.Stat(name)
	if err != nil || perm&^info.Mode() == 0 {
		return err
	}

	// The new mode keeps an inherited setgid bit, which gives new files the group of the directory.
	// With RestrictSUIDSGID, systemd refuses any mode that has this bit.
	err = dir.Chmod(name, info.Mode()|perm)
	if errors.Is(err, fs.ErrPermission) && info.Mode()&fs.ModeSetgid != 0 {
		return dir.Chmod(name, info.Mode().Perm()|perm)
	}

	return err
}

// fileTree is an os.Root, or the whole file system if there are no rules.
type fileTree interface {
	OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error)
	MkdirAll(name string, perm fs.FileMode) error
	Stat(name string) (fs.FileInfo, error)
	Chmod(name string, mode fs.FileMode) error
	Close() error
}

// openTree returns the tree in which routes may use name, and the path in that tree.
func (r *Rules) openTree(name string) (fileTree, string, error) {
	if r == nil {
		return allFiles{}, name, nil
	}

	dir, rel, err := r.locate(name)
	if err != nil {
		return nil, "", err
	}

	root, err := os.OpenRoot(dir)
	return root, rel, err
}

type allFiles struct{}

func (allFiles) OpenFile(name string, flag int, perm fs.FileMode) (*os.File, error) {
	return os.OpenFile(name, flag, perm) // #nosec G304 -- without rules, routes may use any file
}

func (allFiles) MkdirAll(name string, perm fs.FileMode) error { return os.MkdirAll(name, perm) }
func (allFiles) Stat(name string) (fs.FileInfo, error)        { return os.Stat(name) }
func (allFiles) Chmod(name string, mode fs.FileMode) error    { return os.Chmod(name, mode) }
func (allFiles) Close() error                                 { return nil }
