package file

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/durable"
	"github.com/mqbridge/mqb/internal/folders"
	"github.com/mqbridge/mqb/route"
)

var _ parts.FolderPlace = (*directory)(nil)

func (c *Config) checkFolders(side route.Side) []error {
	errs := folders.Check(c.FolderConfig, side)
	if side == route.Output && len(c.Folders) > 0 && (c.NameBy != "source_position" || isStream(c.Path)) {
		errs = append(errs, errors.New("folders: needs parts (name a directory as the path, and leave out name_by)"))
	}

	return errs
}

func (d *directory) EachIn(ctx context.Context, folder, stem string, fn func(string, int64) error) error {
	inner := directory{path: filepath.Join(d.path, folder)}
	err := inner.EachPart(ctx, stem, func(name string, size int64) error { return fn(folder+name, size) })
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	return err
}

func (d *directory) Open(_ context.Context, name string) (io.ReadCloser, error) {
	return d.rules.OpenFile(filepath.Join(d.path, name), os.O_RDONLY, 0)
}

// createFolders creates the folders in a name. The rules refuse a link that leads out of the allowed paths.
func (d *directory) createFolders(name string) error {
	if filepath.Dir(name) == "." {
		return nil
	}

	return d.rules.CreateDirectory(filepath.Join(d.path, filepath.Dir(name)), directoryModeOf(d.mode))
}

// syncName makes a name and its folders durable.
func (d *directory) syncName(name string) error {
	for name != "." {
		name = filepath.Dir(name)
		if err := durable.SyncDir(filepath.Join(d.path, name)); err != nil {
			return err
		}
	}

	return nil
}
