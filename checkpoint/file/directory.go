package file

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/lib/durable"
)

// dirListing lists the files of one record.
type dirListing struct {
	versions  []uint64 // ascending
	tempFiles []tempFile
}

// tempFile is a temporary file of a writer that is still running, or dead.
type tempFile struct {
	name    string
	version uint64
}

// listDir lists the directory of a record. A missing directory is empty. A record has
// few files, so one system call returns all names, and no change can come in between.
func listDir(dir string) (dirListing, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return dirListing{}, err
	}

	var listing dirListing
	for _, entry := range entries {
		if version, ok := parseVersion(entry.Name()); ok {
			listing.versions = append(listing.versions, version)
		} else if version, ok := parseTemp(entry.Name()); ok {
			listing.tempFiles = append(listing.tempFiles, tempFile{entry.Name(), version})
		}
	}

	slices.Sort(listing.versions)
	return listing, nil
}

// newestVersion returns the current version, 0 if there is none.
func (l dirListing) newestVersion() uint64 {
	if len(l.versions) == 0 {
		return 0
	}

	return l.versions[len(l.versions)-1]
}

func (l dirListing) compareVersion(expected uint64) error {
	newest := l.newestVersion()
	switch {
	case newest == 0 && expected > 0:
		return fmt.Errorf("%w: the record is gone", checkpoint.ErrRegressed)
	case newest != expected && checkpoint.FenceEnabled:
		return checkpoint.ErrConflict
	}

	return nil
}

// removeOld removes versions older than the last three. It also removes temporary files
// of the newest version and older ones, whose writers can no longer succeed. If a file
// cannot be removed, the next writer tries again.
func (l dirListing) removeOld(dir string) {
	for _, version := range l.versions {
		if version+keptVersions <= l.newestVersion() {
			_ = os.Remove(filepath.Join(dir, versionName(version)))
		}
	}

	for _, temp := range l.tempFiles {
		if temp.version <= l.newestVersion() {
			_ = os.Remove(filepath.Join(dir, temp.name))
		}
	}
}

const versionDigits, versionSuffix = 20, ".json"

func versionName(v uint64) string { return fmt.Sprintf("%0*d%s", versionDigits, v, versionSuffix) }

func parseVersion(name string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, versionSuffix)
	if !ok || len(digits) != versionDigits {
		return 0, false
	}

	v, err := strconv.ParseUint(digits, 10, 64)
	return v, err == nil
}

func tempPattern(v uint64) string { return fmt.Sprintf(".%d-*.tmp", v) }

func parseTemp(name string) (uint64, bool) {
	name, ok := strings.CutPrefix(name, ".")
	digits, rest, cut := strings.Cut(name, "-")
	if !ok || !cut || !strings.HasSuffix(rest, ".tmp") {
		return 0, false
	}

	v, err := strconv.ParseUint(digits, 10, 64)
	return v, err == nil
}

// makeRecordDir creates the directory of a record. It flushes the parents even if the
// directory exists, since the process that created it may have died before the flush.
func (s *Store) makeRecordDir(dir string) error {
	rel, err := filepath.Rel(s.root, dir)
	if err != nil {
		return err
	}

	at := s.root
	for name := range strings.SplitSeq(rel, string(filepath.Separator)) {
		parent := at
		at = filepath.Join(at, name)
		if err := os.Mkdir(at, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}

		if err := durable.SyncDir(parent); err != nil {
			return err
		}
	}

	return nil
}
