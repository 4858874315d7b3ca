package filesource

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/lib/durable"
)

// asideSuffix ends the name of an aside directory.
const asideSuffix = ".mqb"

// asideDirectory returns the hidden directory through which the files of a name leave their folder.
//
// An owner that freezes between a check and an unlink would delete the next file of that name. So it first renames
// the file to a name that is never used again, and checks it there. A wrong file stays aside, and is read from there.
func asideDirectory(name string) string {
	return filepath.Join(filepath.Dir(name), "."+filepath.Base(name)+asideSuffix)
}

// putAside renames a file into its aside directory, and returns its new path. If the file system has no room for
// that or can't rename, the file keeps its name. Otherwise a full disk would stay full.
func putAside(name string) (string, error) {
	dir := asideDirectory(name)
	aside := filepath.Join(dir, rand.Text()[:16]+"-"+filepath.Base(name)) // the extension tells the compression

	err := os.Mkdir(dir, 0o750)
	if err == nil || errors.Is(err, fs.ErrExist) {
		err = os.Rename(name, aside)
	}

	if durable.IsDiskFull(err) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.ENAMETOOLONG) {
		return name, nil
	}

	return aside, err
}

// listAside returns the paths of the files that are aside.
func listAside(name string) (paths []string, _ error) {
	entries, err := os.ReadDir(asideDirectory(name))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTDIR) && !errors.Is(err, unix.ENAMETOOLONG) {
		return nil, disk.ClassifyError(fmt.Errorf("file source: %w", err))
	}

	for _, entry := range entries {
		if strings.HasSuffix(entry.Name(), "-"+filepath.Base(name)) { // NFS adds names for deleted files that are open
			paths = append(paths, filepath.Join(asideDirectory(name), entry.Name()))
		}
	}

	return paths, nil
}

// openCandidates opens the files of a name: first those that are aside, since they are older. It looks in the
// opposite order, so that it can't miss a file that is put aside meanwhile.
func (s *Source) openCandidates(name string) (files []*os.File, _ error) {
	open := func(path string) error {
		f, err := disk.OpenRegular(s.Spec.Access, path)
		if err == nil {
			files = slices.Insert(files, 0, f)
		} else if errors.Is(err, fs.ErrNotExist) {
			return nil
		}

		return err
	}

	openErr := open(name)
	paths, err := listAside(name)
	for _, path := range paths {
		err = errors.Join(err, open(path))
	}

	if openErr != nil || err != nil {
		closeFiles(files)
		return nil, cmp.Or(openErr, err)
	}

	return files, nil
}

func closeFiles(files []*os.File) {
	for _, f := range files {
		_ = f.Close() // it was only read
	}
}

// identifyTaken is Identify for files that are taken away. It names the first file of a name, and positions name the others.
func (s *Source) identifyTaken(name, recorded string) (string, error) {
	if recorded != "" {
		return recorded, nil
	}

	files, err := s.openCandidates(name)
	if len(files) == 0 {
		return "", err
	}

	defer closeFiles(files)

	headBytes := int64(records.HeadBytes)
	if s.isBeingFilled(files[0], name) {
		headBytes = 0 // its beginning may still change
	}

	id, err := records.ReadIdentity(files[0], s.Shared, headBytes)
	return id.String(), err
}

// isAwaited reports whether the error of a listing only means that the next file of a single name hasn't come yet.
func (s *Source) isAwaited(err error) bool {
	if !errors.Is(err, fs.ErrNotExist) || s.glob != "" || !fileconfig.TakesFiles(s.Config) || s.Spec.ExitOnEmpty || s.isNested {
		return false
	}

	_, err = os.Stat(s.root)
	return err == nil
}

// listTaken returns the partitions of an input that takes its files away, including names whose file is aside.
func (s *Source) listTaken(ctx context.Context) ([]connectors.Partition, error) {
	partitions, listErr := s.listFiles(ctx, false)
	partial, listErr := idle.SplitPartial(listErr)
	if listErr != nil && (s.glob != "" || !errors.Is(listErr, fs.ErrNotExist)) {
		return nil, listErr
	}

	s.watchUploads(partitions)
	names, err := s.namesWithAside()
	if err != nil {
		return nil, err
	}

	for _, name := range names {
		paths, err := listAside(filepath.Join(s.root, name)) // an error stops only this partition, when it is opened
		partition := s.NewPartition(name)
		if (len(paths) > 0 || err != nil) && !slices.ContainsFunc(partitions, func(p connectors.Partition) bool { return p.ID == partition.ID }) {
			partitions = append(partitions, partition)
		}
	}

	if partial != nil {
		return partitions, partial
	}

	if len(partitions) == 0 && !s.isAwaited(listErr) {
		return nil, listErr
	}

	return partitions, nil
}

// namesWithAside returns the names below the root that may have an aside directory.
func (s *Source) namesWithAside() (names []string, _ error) {
	if s.glob == "" {
		return []string{filepath.Base(s.Config.Path)}, nil
	}

	dirs := path.Dir(s.glob)
	if !doublestar.ValidatePattern(dirs) { // the slash is between braces
		dirs = "**"
	}

	options := []doublestar.GlobOption{doublestar.WithNoHidden()}
	if strings.Contains(dirs, "**") {
		options = append(options, doublestar.WithNoFollow())
	}

	found, err := doublestar.Glob(os.DirFS(s.root), path.Join(dirs, ".*"+asideSuffix), options...)
	for _, aside := range found {
		name := path.Join(path.Dir(aside), strings.TrimSuffix(path.Base(aside)[1:], asideSuffix))
		if doublestar.MatchUnvalidated(s.glob, name) {
			names = append(names, name)
		}
	}

	return names, err
}
