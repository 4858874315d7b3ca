// Package partdir keeps parts in a local directory.
package partdir

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/message"
)

// MaxManifestBytes bounds a manifest, which lists ranges of parts.
const MaxManifestBytes = 64 << 20

// maxSpoolTries exceeds the number of spools that a run can remove in the meantime.
const maxSpoolTries = 32

// Directory is a parts.Place on a disk.
type Directory struct {
	Path  string
	rules *access.Rules
	Mode  fs.FileMode
}

// New returns the place of parts at a path. New files get mode.
func New(path string, rules *access.Rules, mode fs.FileMode) parts.Place {
	return &Directory{Path: path, rules: rules, Mode: mode}
}

func (d *Directory) String() string { return d.Path }

// EachName opens no file, and takes about 50 ms for 100,000 names.
func (d *Directory) EachName(_ context.Context, fn func(string) error) error {
	opened, err := os.Open(d.Path)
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

func (d *Directory) Read(_ context.Context, name string) ([]byte, error) {
	return limit.ReadFile(filepath.Join(d.Path, name), MaxManifestBytes)
}

func (d *Directory) Create(_ context.Context, name string, content []byte) error {
	if err := d.createFolders(name); err != nil {
		return err
	}

	if len(content) == 0 {
		return d.createEmpty(name)
	}

	temporary, err := durable.WriteTemp(d.Path, parts.SpoolStem+"manifest-", content, d.Mode)
	if err != nil {
		return err
	}
	defer os.Remove(temporary)

	if err := durable.CreateAs(temporary, filepath.Join(d.Path, name)); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}

	return d.syncName(name)
}

// createEmpty needs no temporary file, which a crash would leave behind.
func (d *Directory) createEmpty(name string) error {
	file, err := d.rules.CreateFile(filepath.Join(d.Path, name), os.O_WRONLY|os.O_EXCL, d.Mode)
	if err == nil {
		err = errors.Join(file.Sync(), file.Close())
	}

	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}

	return d.syncName(name)
}

func (d *Directory) Replace(_ context.Context, name string, content []byte) error {
	if err := ReplaceManifest(filepath.Join(d.Path, name), content, d.Mode); err != nil {
		return err
	}

	return d.syncName(name)
}

// ReplaceManifest replaces a file in one step. The caller makes its name durable.
func ReplaceManifest(path string, content []byte, mode fs.FileMode) error {
	temporary, err := durable.WriteTemp(filepath.Dir(path), parts.SpoolStem+"manifest-", content, mode)
	if err != nil {
		return err
	}

	if err = os.Rename(temporary, path); err != nil {
		_ = os.Remove(temporary)
	}

	return err
}

func (d *Directory) Remove(name string) error { return os.Remove(filepath.Join(d.Path, name)) }

// Delete is Remove for an entry of the index, or a receipt.
func (d *Directory) Delete(_ context.Context, name string) error {
	if err := d.rules.CheckFile(filepath.Join(d.Path, name)); err != nil {
		return err
	}

	return d.Remove(name)
}

// IsLocal tells package parts that finding a prefix means reading the whole directory.
func (*Directory) IsLocal() bool { return true }

// NewSpool creates a hidden file, which readers of the directory ignore. Its folder is removed together with
// the last spool, which may happen between the two steps.
func (d *Directory) NewSpool(name string) (spool *os.File, err error) {
	for range maxSpoolTries {
		if _, err := os.Stat(d.Path); err != nil {
			return nil, err // a new directory would have no manifest
		}

		if err = d.createFolders(name); err == nil {
			spool, err = d.rules.CreateFile(filepath.Join(d.Path, name), os.O_RDWR|os.O_EXCL, d.Mode)
		}

		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
			break
		}
	}

	return spool, err
}

func (*Directory) Complete(spool *os.File) error { return spool.Sync() }

func (d *Directory) Publish(_ context.Context, spool *os.File, name string) error {
	if err := d.createFolders(name); err != nil {
		return err
	}

	hook.At("part.before-link")
	if err := durable.CreateAs(spool.Name(), filepath.Join(d.Path, name)); err != nil {
		return err
	}

	hook.At("part.linked")
	return d.syncName(name)
}

// Size also makes the name durable, since the owner that created it may have died before that.
func (d *Directory) Size(_ context.Context, name string) (int64, error) {
	st, err := os.Lstat(filepath.Join(d.Path, name))
	if err != nil {
		return 0, err
	}

	return st.Size(), d.syncName(name)
}

func (*Directory) Classify(err error) error { return disk.ClassifyError(err) }

// IsPreview implements parts.PreviewPlace. Builds before the first release didn't store the identity
// of a file in its positions.
func (*Directory) IsPreview(p message.Position) bool {
	at, err := records.ParsePosition(p)
	return err == nil && at.File == "" && bytes.Equal(at.Encode().Token, p.Token)
}
