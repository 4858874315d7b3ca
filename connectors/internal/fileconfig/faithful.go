package fileconfig

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/route"
)

const topicFolder = "metadata:" + route.SourcePrefix + "topic"

// BackupFolderHint is for a backup that is a folder. Only object_store keeps its partitions apart, and notices missing or damaged parts.
const BackupFolderHint = "read the backup with object_store, as in 'object_store:?url=file:///srv/backup/'"

// ChooseFaithful is called by the decoder in a route with faithful_copy. It returns the setting that
// prevents the files from being a backup, or nil.
func (c *Config) ChooseFaithful(side route.Side) *route.ConfigError {
	switch name := c.ContentFormat().Name(); {
	case name != format.Normal && name != format.JSON:
		hint := "set format: normal, or format=normal in a URI"
		if side == route.Input && strings.HasSuffix(c.Path, "/") {
			hint = BackupFolderHint
		}

		return &route.ConfigError{Field: "format", Msg: name + " has no place for the keys, headers and times that faithful_copy keeps", Hint: hint}
	case slices.ContainsFunc(c.Folders, func(folder string) bool { return !strings.HasSuffix(folder, topicFolder) }):
		return &route.ConfigError{
			Field: "folders", Msg: "would divide the records of a partition, whose order faithful_copy keeps", Hint: `remove it, or use ["` + topicFolder + `"]`,
		}
	case side == route.Input && disk.IsPattern(c.Path) && (TakesFiles(c) || c.UnchangedFor > 0):
		return &route.ConfigError{
			Field: "path", Msg: "with delete, move_to or unchanged_for, its files aren't read in order, which faithful_copy needs", Hint: "remove that key",
		}
	}

	c.isFaithful = true
	return nil
}
