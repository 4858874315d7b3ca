package fileconfig

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/folders"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/security/crypt"
)

// PathSampler is the config of an output of another type that may write to the disk.
type PathSampler interface {
	// SamplePaths returns paths like those that the output creates.
	SamplePaths() []string
}

// Reads reports whether this input would read what the output writes. Such a route never ends.
// Reads compares names only, so every node gives the same answer.
func (c *Config) Reads(output any) bool {
	if other, ok := output.(PathSampler); ok {
		return slices.ContainsFunc(other.SamplePaths(), c.readsPath)
	}

	out, ok := output.(*Config)
	if !ok || disk.IsStdin(c.Path) || disk.IsStdout(out.Path) {
		return false
	}

	name := strings.ReplaceAll(out.Path, PartitionToken, "x")
	if out.NameBy == "source_position" {
		compression, _ := out.CompressionOf(out.Path) // Validate refuses an unknown one
		name = filepath.Join(name, folders.Sample(out.FolderConfig), parts.Options{Format: out.ContentFormat(), Codec: compression}.SampleName())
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
