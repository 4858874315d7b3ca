package file

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/crypt"
	"github.com/mqbridge/mqb/internal/folders"
)

// Reads reports whether this input would read what the output writes. Such a route never ends.
// Reads compares names only, so every node gives the same answer.
func (c *Config) Reads(output any) bool {
	if other, ok := output.(interface{ SamplePaths() []string }); ok {
		return slices.ContainsFunc(other.SamplePaths(), c.readsPath)
	}

	out, ok := output.(*Config)
	if !ok || isStdin(c.Path) || isStdout(out.Path) {
		return false
	}

	name := strings.ReplaceAll(out.Path, partitionToken, "x")
	if out.NameBy == "source_position" {
		compression, _ := out.compressionOf(out.Path) // Validate refuses an unknown one
		name = filepath.Join(name, folders.Sample(out.FolderConfig), parts.Options{Format: out.contentFormat(), Codec: compression}.SampleName())
		if out.Encryption != nil {
			name += crypt.Extension
		}
	}

	return c.readsPath(name)
}

func (c *Config) readsPath(name string) bool {
	from, to := absolutePath(c.Path), absolutePath(name)
	if from == to {
		return true
	}

	if root, pattern := doublestar.SplitPattern(from); isHidden(strings.TrimPrefix(to, root)) && !isHidden(pattern) {
		return false // wildcards don't match hidden files and directories
	}

	matches, err := doublestar.Match(folders.WithAnyValues(from, to), to)
	return err == nil && matches
}

// isHidden reports whether a part of the path begins with a dot.
func isHidden(name string) bool { return strings.Contains("/"+name, "/.") }

// absolutePath returns an absolute path with slashes.
func absolutePath(name string) string {
	if abs, err := filepath.Abs(name); err == nil {
		name = abs
	}

	return filepath.ToSlash(filepath.Clean(name))
}
