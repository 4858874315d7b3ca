package file

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/access"
	"github.com/mqbridge/mqb/internal/durable"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/limit"
)

// maxManifestBytes bounds a manifest, which lists ranges of parts.
const maxManifestBytes = 64 << 20

// directory is a parts.Place on a disk.
type directory struct {
	path  string
	rules *access.Rules
	mode  fs.FileMode
}

func (d *directory) String() string { return d.path }

// EachName opens no file, and takes about 50 ms for 100,000 names.
func (d *directory) EachName(_ context.Context, fn func(string) error) error {
	opened, err := os.Open(d.path)
	if err != nil {
		return err
	}
	defer opened.Close()

	for {
		names, err := opened.Readdirnames(4096)
		for _, name := range names {
			if err := fn(name); err != nil {
				return err
			}
		}

		if errors.Is(err, io.EOF) {
			return nil
		}

		if err != nil {
			return err
		}
	}
}

func (d *directory) Read(_ context.Context, name string) ([]byte, error) {
	return limit.ReadFile(filepath.Join(d.path, name), maxManifestBytes)
}

func (d *directory) Create(_ context.Context, name string, content []byte) error {
	if err := d.createFolders(name); err != nil {
		return err
	}

	temporary, err := durable.WriteTemp(d.path, parts.SpoolStem+"manifest-", content, d.mode)
	if err != nil {
		return err
	}
	defer os.Remove(temporary)

	if err := durable.CreateAs(temporary, filepath.Join(d.path, name)); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}

	return d.syncName(name)
}

func (d *directory) Replace(_ context.Context, name string, content []byte) error {
	if err := replaceManifest(filepath.Join(d.path, name), content, d.mode); err != nil {
		return err
	}

	return d.syncName(name)
}

// replaceManifest replaces a file in one step. The caller makes its name durable.
func replaceManifest(path string, content []byte, mode fs.FileMode) error {
	temporary, err := durable.WriteTemp(filepath.Dir(path), parts.SpoolStem+"manifest-", content, mode)
	if err != nil {
		return err
	}

	if err = os.Rename(temporary, path); err != nil {
		_ = os.Remove(temporary)
	}

	return err
}

func (d *directory) Remove(name string) error { return os.Remove(filepath.Join(d.path, name)) }

// NewSpool creates a hidden file, which readers of the directory ignore.
func (d *directory) NewSpool(name string) (*os.File, error) {
	return d.rules.CreateFile(filepath.Join(d.path, name), os.O_RDWR|os.O_EXCL, d.mode)
}

func (*directory) Complete(spool *os.File) error { return spool.Sync() }

func (d *directory) Publish(_ context.Context, spool *os.File, name string) error {
	if err := d.createFolders(name); err != nil {
		return err
	}

	hook.At("part.before-link")
	if err := durable.CreateAs(spool.Name(), filepath.Join(d.path, name)); err != nil {
		return err
	}

	hook.At("part.linked")
	return d.syncName(name)
}

// Size also makes the name durable, since the owner that created it may have died before that.
func (d *directory) Size(_ context.Context, name string) (int64, error) {
	st, err := os.Lstat(filepath.Join(d.path, name))
	if err != nil {
		return 0, err
	}

	return st.Size(), d.syncName(name)
}

func (*directory) Classify(err error) error { return classifyError(err) }
