package filesource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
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
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// listFiles returns a partition for each file. It skips hidden files, as shells do, and the manifests
// of part directories. So a directory of parts can be read while it is written. With groupsLogs, a log
// and its rotated files are one partition. If some folders can't be read, the other files come with an idle.PartialError.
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
			hint := "use a pattern such as " + path.Join(s.Config.Path, "*") + " for the files in a directory"
			if s.Config.ContentFormat().Faithful {
				hint = fileconfig.BackupFolderHint
			}

			return nil, connectors.Permanent(fmt.Errorf("file source: %s is not a regular file", s.Config.Path), hint)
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

	folders := &listedFS{FS: s.folder, source: s, unreadable: map[string]error{}}
	err := doublestar.GlobWalk(folders, s.glob, func(p string, d fs.DirEntry) error {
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

	return out, folders.partialError()
}

// needsAllFiles reports whether the files are read as a whole, to which a folder can't be added later.
func (s *Source) needsAllFiles() bool {
	return s.Config.ContentFormat().Faithful || s.Spec.Output.SinkCapabilities().Load || !s.isNested && fileconfig.JoinsFiles(s.Spec)
}

// Warnings implements connectors.Warner. It names the folders that can't be read.
func (s *Source) Warnings(ctx context.Context) ([]string, error) {
	_, err := s.listFiles(ctx, false)
	if partial, _ := idle.SplitPartial(err); partial != nil {
		return []string{partial.Error()}, nil
	}

	return nil, nil // Check reports other errors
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
// at any other error. So an unreadable folder is noted here, and the walk is told that it doesn't exist.
type listedFS struct {
	fs.FS
	source     *Source
	unreadable map[string]error // by path below the root
}

// ReadDir implements fs.ReadDirFS.
func (l *listedFS) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := fs.ReadDir(l.FS, name)
	return entries, l.translateError(name, err)
}

// Stat implements fs.StatFS.
func (l *listedFS) Stat(name string) (fs.FileInfo, error) {
	info, err := fs.Stat(l.FS, name)
	if err != nil && name != "." && doublestar.MatchUnvalidated(l.source.glob, name) {
		if link, err := fs.Lstat(l.FS, name); err == nil {
			return link, nil // a broken link, which fails only its own partition
		}
	}

	return info, l.translateError(name, err)
}

func (l *listedFS) translateError(name string, err error) error {
	switch {
	case err == nil:
		return nil
	case name == "." && errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s has disappeared", l.source.root)
	case name != "." && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, syscall.ELOOP)):
		return fs.ErrNotExist
	case errors.Is(err, fs.ErrPermission) && strings.Contains("/"+name+"/", "/lost+found/"):
		return fs.ErrNotExist // the root of a mount has this folder, and only root may read it
	}

	err = fmt.Errorf("read %s: %w", path.Join(l.source.root, name), cmp.Or(errors.Unwrap(err), err))
	if name == "." || l.source.needsAllFiles() {
		return err
	}

	l.unreadable[name] = err
	return fs.ErrNotExist
}

// partialError names the first path that couldn't be read, or returns nil.
func (l *listedFS) partialError() error {
	if len(l.unreadable) == 0 {
		return nil
	}

	err := l.unreadable[slices.Min(slices.Collect(maps.Keys(l.unreadable)))]
	if others := len(l.unreadable) - 1; others > 0 {
		err = fmt.Errorf("%w, and %s can't be read", err, wording.Count(others, "more path"))
	}

	return &idle.PartialError{Err: disk.ClassifyError(fmt.Errorf("file source: list %s: %w", l.source.Config.Path, err)), Hides: l.hides}
}

// hides reports whether a partition's file matches the pattern, and is in a folder that couldn't be read.
func (l *listedFS) hides(attributes map[string]string) bool {
	file := relativePath(attributes)
	for name := file; name != path.Dir(name); name = path.Dir(name) {
		if l.unreadable[name] != nil {
			return doublestar.MatchUnvalidated(l.source.glob, file)
		}
	}

	return false
}
