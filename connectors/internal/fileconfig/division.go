package fileconfig

import (
	"path/filepath"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/route"
)

// AttrJoined marks the partition that reads all files of a pattern.
const AttrJoined = "joined"

// JoinsFiles reports whether several files become one partition for the sake of the route's output.
func JoinsFiles(spec *route.Spec) bool {
	output, isFile := spec.Output.Config.(*Config)
	return isFile && output.OnePartition() && spec.ExitOnEmpty
}

// Division says how an input divides the files of a pattern. The catalog keeps no position over a change of it.
func (c *Config) Division(spec *route.Spec, listed func() []connectors.Partition) string {
	if !disk.IsPattern(filepath.ToSlash(filepath.Clean(c.Path))) || TakesFiles(c) {
		return ""
	}

	// A single file stays a partition of its own, unless it is a backup.
	hasSeveral := func() bool {
		partitions := listed()
		return len(partitions) > 1 || len(partitions) == 1 && partitions[0].Attributes[AttrJoined] != ""
	}
	if c.ContentFormat().Faithful || JoinsFiles(spec) && hasSeveral() {
		return "one partition for all files"
	}

	return "a partition for each file"
}

// DividedPrefix returns how the absolute paths of all files of a pattern begin. It is "" if that is unknown.
func (c *Config) DividedPrefix() string {
	path, err := filepath.Abs(c.Path)
	if err != nil {
		return ""
	}

	return path[:strings.IndexAny(path+"*", `*?[{\`)]
}
