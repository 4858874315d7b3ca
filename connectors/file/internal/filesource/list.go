package filesource

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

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
	options := []doublestar.GlobOption{doublestar.WithFilesOnly(), doublestar.WithNoHidden()}
	if strings.Contains(s.glob, "**") {
		// A link to a parent directory would be followed again and again, and its files would
		// be read many times.
		options = append(options, doublestar.WithNoFollow())
	}

	err := doublestar.GlobWalk(os.DirFS(s.root), s.glob, func(p string, d fs.DirEntry) error {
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
		return nil, fmt.Errorf("file source: list %s: %w", s.Config.Path, err)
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
