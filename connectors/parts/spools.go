package parts

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/mqbridge/mqb/internal/hook"
)

// spoolFolder returns the folder of the partition's spools, or "". With it, the next owner finds them without
// reading the names of all parts. It exists only while it has spools.
func (w *inventory) spoolFolder() string {
	if w.index == nil || !w.index.tree.IsLocal() {
		return ""
	}

	return SpoolStem + w.key + "/"
}

func (w *inventory) createSpool(number int) (*os.File, error) {
	return w.place.NewSpool(w.spoolFolder() + spoolName(w.key, w.claim.Epoch, w.claim.Run, number))
}

// removeFile removes a spool, and its folder if that is empty. If that fails, the next owner removes them.
func removeFile(spool *os.File) {
	_ = os.Remove(spool.Name())
	_ = spool.Close()

	folder := filepath.Dir(spool.Name())
	if stem := filepath.Base(folder); strings.HasPrefix(stem, SpoolStem) && strings.HasPrefix(filepath.Base(spool.Name()), stem) {
		_ = os.Remove(folder)
	}
}

// removeLeftovers removes the spools of earlier epochs from the spoolFolder.
func (w *inventory) removeLeftovers(ctx context.Context) error {
	folder := w.spoolFolder()
	if folder == "" {
		return nil
	}

	err := w.index.tree.EachIn(ctx, folder, SpoolStem, func(name string, _ int64) error { return w.removeIfLeftover(name) })
	_ = w.place.Remove(folder) // it may be missing, or have the spools of a later epoch
	return err
}

// removeIfLeftover removes a spool of an earlier epoch, which also stops a zombie. One test needs a zombie
// that does damage, so it disables this.
func (w *inventory) removeIfLeftover(name string) error {
	if epoch, ok := spoolEpoch(path.Base(name), w.key); !ok || epoch >= w.claim.Epoch || hook.Disabled("spools") {
		return nil
	}

	if err := w.place.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove a leftover: %w", err)
	}

	return nil
}
