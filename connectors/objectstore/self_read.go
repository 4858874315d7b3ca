package objectstore

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/internal/folders"
	"github.com/mqbridge/mqb/internal/security/crypt"
)

// Reads reports whether this input would read what the output writes. Such a route never ends.
func (c *Config) Reads(output any) bool {
	from, err := parseSelection(c.URL)
	if err != nil || !c.isInput {
		return false
	}

	out, ok := output.(*Config)
	if !ok {
		readsAs := func(pattern string) bool { return (&fileconfig.Config{Path: "/" + pattern}).Reads(output) }
		return from.IsLocal && (readsAs(from.folder+cmp.Or(from.pattern, "**")) || readsAs(from.Prefix))
	}

	to, err := parseLocation(out.URL)
	if err != nil || !from.SharesStore(to) {
		return false
	}

	if rest, ok := strings.CutPrefix(from.folder+from.pattern, to.Folder()); ok && out.mayWriteInto(rest) {
		return true
	}

	return slices.ContainsFunc(out.sampleNames(to.Folder()), from.matches)
}

// mayWriteInto reports whether a path under the prefix of an output begins like one of its folders.
func (c *Config) mayWriteInto(path string) bool {
	if len(c.Folders) > 0 {
		first, _, _ := strings.Cut(path, "/")
		return strings.Contains(first, "=")
	}

	return c.DatePartition && yearFolder.MatchString(path)
}

// sampleNames returns names like those that an output creates in a folder.
func (c *Config) sampleNames(folder string) []string {
	name := c.partOptions().SampleName()
	if c.Encryption != nil {
		name += crypt.Extension
	}

	return []string{folder + name, folder + cmp.Or(folders.Sample(c.FolderConfig), c.directoryOf(time.Time{})) + name}
}

var _ fileconfig.PathSampler = (*Config)(nil)

// SamplePaths returns paths like those that an output creates on the disk. With them, the input "file" finds a loop.
func (c *Config) SamplePaths() []string {
	at, err := parseLocation(c.URL)
	if err != nil || !at.IsLocal {
		return nil
	}

	return c.sampleNames("/" + at.Folder())
}
