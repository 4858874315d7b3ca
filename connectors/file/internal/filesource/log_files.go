package filesource

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/connectors/internal/records/content"
	"github.com/mqbridge/mqb/internal/access"
	"github.com/mqbridge/mqb/internal/codec"
)

// logFile is a listed file of a log: the live one, or one that was rotated.
type logFile struct {
	rules  *access.Rules
	path   string
	info   fs.FileInfo
	isLive bool
}

// errMoved means that the file is not at its path any more. The caller lists the files again.
var errMoved = errors.New("the log is being rotated")

// rotatedSuffix is what rotation adds to a name, such as .1, -20261217 or .2026-12-17.gz.
var rotatedSuffix = regexp.MustCompile(`[-._]\d[-._:\d]*(\.gz|\.zst|\.lz4)?$`)

// rotatedEndings has the characters with which a rotatedSuffix can end.
const rotatedEndings = "0123456789-._:zt"

// logName returns the name that a rotated file had while it was live, or "" if the name doesn't
// come from a rotation.
func logName(name string) string {
	// A listing may have thousands of other names, and the expression is slow.
	if name == "" || !strings.ContainsRune(rotatedEndings, rune(name[len(name)-1])) {
		return ""
	}

	if at := rotatedSuffix.FindStringIndex(name); at != nil {
		return name[:at[0]]
	}

	return ""
}

// logFiles lists the files of the log at path live, oldest first.
func (s *Source) logFiles(live string) ([]logFile, error) {
	dir, base := filepath.Dir(live), filepath.Base(live)
	rotated, err := s.listings.findRotated(dir, base)
	if err != nil {
		return nil, disk.ClassifyError(err)
	}

	var files []logFile
	for _, name := range slices.Concat([]string{base}, rotated) {
		path := filepath.Join(dir, name)
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			files = append(files, logFile{rules: s.Spec.Access, path: path, info: info, isLive: name == base})
		}
	}

	slices.SortFunc(files, func(a, b logFile) int {
		switch {
		case a.isLive:
			return 1
		case b.isLive:
			return -1
		}

		// File systems round times to a few milliseconds, so two files may have the same. Then
		// app.log.10 is older than app.log.9.
		return cmp.Or(a.info.ModTime().Compare(b.info.ModTime()), cmp.Compare(len(b.path), len(a.path)), cmp.Compare(b.path, a.path))
	})
	return files, nil
}

// openListed opens the file, if it is still the one that was listed.
func (l *logFile) openListed() (*os.File, error) {
	f, err := disk.OpenRegular(l.rules, l.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errMoved
	}

	if err != nil {
		return nil, err
	}

	if info, err := f.Stat(); err != nil || !os.SameFile(info, l.info) {
		f.Close()
		return nil, errMoved
	}

	return f, nil
}

// beginsWith reports whether the file begins with the content of f. It compares only the first and
// the last 4 KiB of f.
func (l *logFile) beginsWith(f *os.File) bool {
	all, err := l.openListed()
	if err != nil {
		return false
	}
	defer all.Close()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return false
	}

	for _, offset := range []int64{0, max(info.Size()-records.HeadBytes, 0)} {
		var part, same [records.HeadBytes]byte
		n, _ := f.ReadAt(part[:], offset)
		if k, _ := all.ReadAt(same[:n], offset); k < n || !bytes.Equal(part[:n], same[:n]) {
			return false
		}
	}

	return true
}

// findRotated opens the rotated file that id names, or else a copy of it. It returns nil if there
// is none.
func (s *Source) findRotated(live string, id records.Identity) (*os.File, error) {
	for {
		f, err := s.searchRotated(live, id)
		if !errors.Is(err, errMoved) {
			return f, err
		}
	}
}

func (s *Source) searchRotated(live string, id records.Identity) (*os.File, error) {
	files, err := s.logFiles(live)
	if err != nil {
		return nil, err
	}

	for _, matches := range []func(*os.File) bool{
		func(f *os.File) bool { return records.VerifyIdentity(f, id, s.Shared) == nil },
		func(f *os.File) bool { return s.isCopy(f, id) || s.isPacked(f, id) },
	} {
		for _, file := range slices.Backward(files) {
			if file.isLive {
				continue
			}

			f, err := file.openListed()
			if err != nil {
				return nil, err
			}

			if matches(f) {
				return f, nil
			}

			f.Close()
		}
	}

	return nil, nil
}

// isCopy reports whether f begins with the same bytes as the file that id names.
func (s *Source) isCopy(f *os.File, id records.Identity) bool {
	now, err := records.ReadIdentity(f, s.Shared, id.HeadLen)
	return err == nil && id.HeadLen > 0 && now.HeadLen == id.HeadLen && now.HeadHash == id.HeadHash
}

// isPacked reports whether f is the file that id names, compressed.
func (s *Source) isPacked(f *os.File, id records.Identity) bool {
	compression := codec.OfPath(f.Name())
	if compression == codec.None || id.HeadLen == 0 {
		return false
	}

	m := content.NewFileFeed(f, content.Packing{Codec: compression, Window: content.WindowLimit(s.Budget)})
	defer m.Close()
	head := make([]byte, id.HeadLen)
	n, _ := io.ReadFull(m, head)
	return disk.HashOf(head[:n]) == id.HeadHash
}

// linkCount returns how many names a file has.
func linkCount(info fs.FileInfo) uint64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return uint64(st.Nlink)
	}

	return 1
}
