package filesource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/parts"
)

// listFiles returns a partition for each file. It skips hidden files, as shells do, and the manifests
// of part directories. So a directory of parts can be read while it is written. With groupsLogs, a log
// and its rotated files are one partition.
func (s *Source) listFiles(ctx context.Context, groupsLogs bool) ([]connectors.Partition, error) {
	if s.IsPipe {
		name := path.Base(filepath.ToSlash(s.Config.Path))
		if disk.IsStdin(s.Config.Path) {
			name = "stdin"
		}

		return []connectors.Partition{s.NewPartition(name)}, nil
	}

	if s.glob == "" {
		st, err := os.Stat(s.Config.Path)
		if err != nil {
			return nil, fmt.Errorf("file source: %w", err)
		}

		if !st.Mode().IsRegular() {
			return nil, connectors.Permanent(fmt.Errorf("file source: %s is not a regular file", s.Config.Path), "use a pattern such as "+path.Join(s.Config.Path, "*")+" for the files in a directory")
		}

		return []connectors.Partition{s.NewPartition(path.Base(filepath.ToSlash(s.Config.Path)))}, nil
	}

	if _, err := os.Stat(s.root); err != nil {
		return nil, fmt.Errorf("file source: %w", err)
	}

	var names []string
	options := []doublestar.GlobOption{doublestar.WithFilesOnly(), doublestar.WithNoHidden(), doublestar.WithFailOnIOErrors()}
	if strings.Contains(s.glob, "**") {
		// A link to a parent directory would be followed again and again, and its files would
		// be read many times.
		options = append(options, doublestar.WithNoFollow())
	}

	err := doublestar.GlobWalk(listedFS{s.folder, s}, s.glob, func(p string, d fs.DirEntry) error {
		if err := ctx.Err(); err != nil {
			return err
		}

		t := d.Type()
		if t&fs.ModeSymlink != 0 {
			// A broken link stays on the list, so that opening it reports the error.
			if st, err := os.Stat(filepath.Join(s.root, filepath.FromSlash(p))); err == nil {
				t = st.Mode().Type()
			} else {
				t = 0
			}
		}

		if !t.IsRegular() || strings.Contains("/"+p, "/"+parts.ManifestStem) || fileconfig.IsMarker(p, s.glob, s.Config.IsTyped()) {
			return nil
		}

		names = append(names, p)
		return nil
	}, options...)
	if err != nil {
		return nil, disk.ClassifyError(fmt.Errorf("file source: list %s: %w", s.Config.Path, err))
	}

	if groupsLogs && !s.Config.IsTyped() {
		names = s.withoutRotated(names)
	}

	out := make([]connectors.Partition, len(names))
	for i, name := range names {
		out[i] = s.NewPartition(name)
	}

	return out, nil
}

// withoutRotated removes files such as app.log.1 if their log is on the list, because they are read as part of
// it. Between two steps of a rotation the log may be missing. They then become partitions that read nothing.
func (s *Source) withoutRotated(names []string) []string {
	if fileconfig.TakesFiles(s.Config) {
		return names
	}

	slices.Sort(names)
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		log := logName(name)
		if log == "" {
			return false
		}

		_, isListed := slices.BinarySearch(names, log)
		return isListed
	})
}

// listedFS decides which errors fail a listing. The walk skips a path that doesn't exist, and stops
// at any other error.
type listedFS struct {
	fs.FS
	source *Source
}

// ReadDir implements fs.ReadDirFS.
func (l listedFS) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := fs.ReadDir(l.FS, name)
	return entries, l.translateError(name, err)
}

// Stat implements fs.StatFS.
func (l listedFS) Stat(name string) (fs.FileInfo, error) {
	info, err := fs.Stat(l.FS, name)
	if err != nil && name != "." && doublestar.MatchUnvalidated(l.source.glob, name) {
		if link, err := fs.Lstat(l.FS, name); err == nil {
			return link, nil // a broken link, which fails only its own partition
		}
	}

	return info, l.translateError(name, err)
}

func (l listedFS) translateError(name string, err error) error {
	switch {
	case err == nil:
		return nil
	case name == "." && errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s has disappeared", l.source.root)
	case name != "." && (errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP)):
		return fs.ErrNotExist
	case errors.Is(err, fs.ErrPermission) && strings.Contains("/"+name+"/", "/lost+found/"):
		return fs.ErrNotExist // the root of a mount has this folder, and only root may read it
	}

	return fmt.Errorf("read %s: %w", path.Join(l.source.root, name), cmp.Or(errors.Unwrap(err), err))
}
