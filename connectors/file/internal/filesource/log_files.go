package filesource

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/connectors/internal/records/content"
	"github.com/mqbridge/mqb/internal/lib/compress"
)

// logFile is a listed file that may belong to a log: the live one, or one with a rotated name.
type logFile struct {
	source  *Source
	path    string
	info    fs.FileInfo
	name    rotatedName      // zero for the live file
	id      records.Identity // only of the live file, which may be emptied after the listing
	match   textMatch        // with the text of the position, if this is its copy
	copySum records.Checksum // of a copy that lacks the end of the position's text, or if the position has no checksum
}

// errMoved means that a file is not at its path any more. The caller lists the files again.
var errMoved = errors.New("the log is being rotated")

const maxLinks = 40

func (l *logFile) isLive() bool { return l.name.file == "" }

func (l *logFile) modified() int64 { return l.info.ModTime().UnixNano() }

func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// listLog lists the live file at a path, which is nil if there is none, and the files that may be its rotated ones.
func (s *Source) listLog(path string) (live *logFile, rotated []logFile, err error) {
	f, err := disk.OpenRegular(s.Spec.Access, path)
	if err == nil {
		defer f.Close()
		live = &logFile{source: s, path: path}
		if live.id, err = records.ReadIdentity(f, s.Shared, records.HeadBytes); err == nil {
			live.info, err = f.Stat()
		}
	}

	if err != nil && !isMissing(err) {
		return nil, nil, err
	}

	first, err := s.listRotated(path)
	if err != nil || len(first) == 0 {
		return live, nil, err
	}

	// A listing during a rotation may miss a file, so it counts only if the next one is the same. A file with
	// another time may be a new one with the same inode, so that takes one more listing.
	isSame := func(a, b logFile) bool { return a.path == b.path && os.SameFile(a.info, b.info) }
	for range 2 {
		if rotated, err = s.listRotated(path); err != nil || !slices.EqualFunc(first, rotated, isSame) {
			return live, nil, cmp.Or(err, errMoved)
		}

		if slices.EqualFunc(first, rotated, func(a, b logFile) bool { return a.modified() == b.modified() }) {
			break
		}
	}

	return live, rotated, nil
}

// listRotated looks beside the path, and beside the file that it links to. The kubelet rotates only the latter.
func (s *Source) listRotated(path string) (files []logFile, _ error) {
	for _, log := range slices.Compact([]string{path, followLinks(path)}) {
		listed, err := s.listings.listDirectory(filepath.Dir(log))
		if err != nil {
			return nil, disk.ClassifyError(err)
		}

		besidePath := files
		for _, name := range listed.rotated[filepath.Base(log)] {
			file := logFile{source: s, path: filepath.Join(filepath.Dir(log), name.file), name: name}
			if file.info, err = os.Stat(file.path); err != nil {
				if _, err := os.Lstat(file.path); isMissing(err) {
					return nil, errMoved
				}

				if name.shape != "" || isMissing(err) {
					continue // a broken link
				}

				return nil, disk.ClassifyError(err)
			}

			if file.info.Mode().IsRegular() && !slices.ContainsFunc(besidePath, func(other logFile) bool { return os.SameFile(other.info, file.info) }) {
				files = append(files, file)
			}
		}
	}

	return files, nil
}

// followLinks returns the path that a link leads to, also while there is no file.
func followLinks(path string) string {
	for range maxLinks {
		target, err := os.Readlink(path)
		if err != nil {
			break
		}

		if dir, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil && !filepath.IsAbs(target) {
			target = filepath.Join(dir, target)
		}

		path = target
	}

	return path
}

// open opens the file, if it is still the one that was listed.
func (l *logFile) open() (*os.File, error) {
	f, err := disk.OpenRegular(l.source.Spec.Access, l.path)
	if isMissing(err) {
		return nil, errMoved
	}

	if err != nil {
		return nil, err
	}

	info, err := f.Stat()
	if err == nil && (!os.SameFile(info, l.info) || l.isLive() && !l.source.isSame(f, l.id)) {
		err = errMoved
	}

	if err != nil {
		f.Close()
		return nil, err
	}

	return f, nil
}

// hasChanged reports whether the live file was emptied since it was listed. An empty one shows that only by its time.
func (l *logFile) hasChanged(f *os.File, now fs.FileInfo) bool {
	return !l.source.isSame(f, l.id) || l.id.HeadLen == 0 && !now.ModTime().Equal(l.info.ModTime())
}

// check opens the file for a test.
func (l *logFile) check(test func(*os.File) (bool, error)) (bool, error) {
	f, err := l.open()
	if err != nil {
		return false, err
	}

	defer f.Close()
	return test(f)
}

// readHead returns the beginning of the content of a file that may be compressed.
func (s *Source) readHead(f *os.File) []byte {
	var from io.Reader = io.NewSectionReader(f, 0, records.HeadBytes)
	if compression := compress.OfPath(f.Name()); compression != compress.None {
		feed := content.NewFileFeed(f, content.Packing{Codec: compression, Window: content.WindowLimit(s.Budget)})
		defer feed.Close()
		from = feed
	}

	head := make([]byte, records.HeadBytes)
	n, _ := io.ReadFull(from, head)
	return head[:n]
}

// isSame reports whether f is the file that id names.
func (s *Source) isSame(f *os.File, id records.Identity) bool {
	return records.VerifyIdentity(f, id, s.Shared) == nil
}

// isCopy reports whether f begins with the same bytes as the file that id names.
func (s *Source) isCopy(f *os.File, id records.Identity) bool {
	now, err := records.ReadHead(f, s.Shared, id.HeadLen)
	return err == nil && id.HeadLen > 0 && now.HeadLen == id.HeadLen && now.HeadHash == id.HeadHash
}

// isPacked reports whether f is the file that id names, compressed.
func (s *Source) isPacked(f *os.File, id records.Identity) bool {
	if compress.OfPath(f.Name()) == compress.None || id.HeadLen == 0 {
		return false
	}

	head := s.readHead(f)
	return disk.HashOf(head[:min(int64(len(head)), id.HeadLen)]) == id.HeadHash
}

// isUnfinished reports whether f is a temporary file that gzip data is written to, as the kubelet makes them.
func isUnfinished(f *os.File) bool {
	if filepath.Ext(f.Name()) != ".tmp" {
		return false
	}

	var magic [2]byte
	n, _ := f.ReadAt(magic[:], 0)
	return bytes.HasPrefix([]byte{0x1f, 0x8b}, magic[:n])
}
