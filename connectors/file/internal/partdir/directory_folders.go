package partdir

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/lib/durable"
)

var _ parts.FolderPlace = (*Directory)(nil)

func (d *Directory) EachIn(ctx context.Context, folder, stem string, fn func(string, int64) error) error {
	inner := Directory{Path: filepath.Join(d.Path, folder)}
	err := inner.EachPart(ctx, stem, func(name string, size int64) error { return fn(folder+name, size) })
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	return err
}

func (d *Directory) Open(_ context.Context, name string) (io.ReadCloser, error) {
	return d.rules.OpenFile(filepath.Join(d.Path, name), os.O_RDONLY, 0)
}

// createFolders creates the folders in a name. The rules refuse a link that leads out of the allowed paths.
func (d *Directory) createFolders(name string) error {
	if filepath.Dir(name) == "." {
		return nil
	}

	return d.rules.CreateDirectory(filepath.Join(d.Path, filepath.Dir(name)), disk.DirectoryModeOf(d.Mode))
}

// syncName makes a name and its folders durable.
func (d *Directory) syncName(name string) error {
	for name != "." {
		name = filepath.Dir(name)
		if err := durable.SyncDir(filepath.Join(d.Path, name)); err != nil {
			return err
		}
	}

	return nil
}
