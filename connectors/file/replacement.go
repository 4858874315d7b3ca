package file

import "github.com/mqbridge/mqb/connectors/file/internal/filesink"

// Replacement replaces a file when its new content is complete, as mqbctl copy --overwrite does.
type Replacement = filesink.Replacement

// Replace begins to replace the file of an output. It fails if another writer has the file.
func Replace(output *Config) (*Replacement, error) { return filesink.Replace(output) }
