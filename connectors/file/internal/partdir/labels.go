package partdir

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors/parts"
)

// labelAttribute is the extended attribute with the label of a part. A file system may have none, and a copy
// may lose them. Then a replay is written again.
const labelAttribute = "user.mqb.part"

var _ parts.LabelPlace = (*Directory)(nil)

func (d *Directory) EachPart(ctx context.Context, stem string, fn func(string, int64) error) error {
	return d.EachName(ctx, func(name string) error {
		if !strings.HasPrefix(name, stem) {
			return fn(name, 0)
		}

		st, err := os.Lstat(filepath.Join(d.Path, name))
		if errors.Is(err, fs.ErrNotExist) {
			return nil // a reader has collected it
		}

		if err != nil {
			return err
		}

		return fn(name, st.Size())
	})
}

func (d *Directory) PublishLabeled(ctx context.Context, spool *os.File, name string, label parts.Label) error {
	if label.Content != "" {
		_ = unix.Fsetxattr(int(spool.Fd()), labelAttribute, []byte(label.ID+" "+label.Content), 0)
	}

	return d.Publish(ctx, spool, name)
}

func (d *Directory) Stat(ctx context.Context, name string) (size int64, label parts.Label, err error) {
	var text [256]byte
	if size, err = d.Size(ctx, name); err != nil {
		return 0, label, err
	}

	if n, err := unix.Lgetxattr(filepath.Join(d.Path, name), labelAttribute, text[:]); err == nil {
		label.ID, label.Content, _ = strings.Cut(string(text[:n]), " ")
	}

	return size, label, nil
}
