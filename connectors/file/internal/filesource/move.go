package filesource

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/durable"
)

// prepareMove creates the directory to which the files of a name are moved, and returns their path in it.
func (s *Source) prepareMove(name string) (string, error) {
	rel, err := filepath.Rel(filepath.FromSlash(s.root), name)
	if err != nil {
		return "", err
	}

	target := filepath.Join(s.Config.MoveTo, rel)
	if err := cmp.Or(s.Spec.Access.CheckFile(target), s.Spec.Access.MkdirAll(filepath.Dir(target), 0o750)); err != nil {
		return "", err
	}

	if from, err := os.Stat(filepath.Dir(name)); err == nil && isAt(filepath.Dir(target), from) {
		return "", connectors.Permanent(fmt.Errorf("%s leads to the folder of the input", s.Config.MoveTo), "name another directory in move_to")
	}

	return target, nil
}

// isAt reports whether a path leads to a file.
func isAt(path string, file fs.FileInfo) bool {
	there, err := os.Stat(path)
	return err == nil && os.SameFile(there, file)
}

// placeFile makes the file f, which is at from, durable at target or under a free name beside it. The caller
// removes from.
func (s *Source) placeFile(f *os.File, from, target string) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}

	if err = linkFree(from, target, info); errors.Is(err, unix.EXDEV) {
		temporary := filepath.Join(filepath.Dir(target), ".mqb-"+rand.Text())
		if err = s.copyFile(f, temporary, info); err == nil {
			err = linkFree(temporary, target, info)
		}

		_ = os.Remove(temporary) // it may be gone
	}

	return cmp.Or(err, durable.SyncDir(filepath.Dir(target)))
}

// linkFree gives a file the first free name of stock.csv, stock.20261225T060000Z.csv, stock.20261225T060000Z-2.csv
// and so on. The names depend only on the file, so a run finds the link of one that has crashed.
func linkFree(from, target string, info fs.FileInfo) error {
	dir, base := filepath.Split(target)
	stem, _, _ := strings.Cut(base[1:], ".")
	stem, extensions := base[:len(stem)+1], base[len(stem)+1:]
	dated := dir + stem + "." + info.ModTime().UTC().Format("20060102T150405Z")

	for n := 1; ; n++ {
		if err := durable.CreateAs(from, target); !errors.Is(err, fs.ErrExist) {
			return err
		}

		if isAt(target, info) {
			return nil
		}

		if target = dated + extensions; n > 1 {
			target = fmt.Sprintf("%s-%d%s", dated, n, extensions)
		}
	}
}

func (s *Source) copyFile(f *os.File, to string, info fs.FileInfo) error {
	copied, err := s.Spec.Access.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, info.Mode().Perm()|0o600)
	if err != nil {
		return err
	}

	_, err = io.Copy(copied, io.NewSectionReader(f, 0, info.Size()))
	return cmp.Or(err, os.Chtimes(to, info.ModTime(), info.ModTime()), copied.Sync(), copied.Close())
}
