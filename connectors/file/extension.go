package file

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/codec"
	"github.com/mqbridge/mqb/internal/typed/container"
)

// unsupported lists extensions of files that mqb cannot read or write. Treating them as text would
// damage their records without an error.
var unsupported = []string{
	".arrow", ".feather", ".ods", ".orc", ".xls", ".xlsx",
	".7z", ".br", ".bz2", ".rar", ".tar", ".tgz", ".xz", ".zip",
}

// checkExtension refuses the path of a file in an unsupported format, or in a binary one other than c.Format.
func (c *Config) checkExtension(path string) error {
	path = c.Encryption.TrimExtension(path)
	if named := string(container.OfPath(path)); named != "" && named != c.Format {
		return fmt.Errorf("%s is named like a file with another format than %s (set format: %s)", path, c.Format, named)
	}

	if ext := codec.ContentExtension(path); slices.Contains(unsupported, ext) {
		return fmt.Errorf("%s files are not supported yet (use .parquet or .avro; or .csv or .jsonl, also with .gz, .zst or .lz4)", ext)
	}

	return nil
}

// refuseTyped returns an error if head is the beginning of a Parquet or Avro file.
func refuseTyped(name string, head []byte) error {
	if found := container.OfHead(head); found != "" {
		return connectors.Permanent(fmt.Errorf("%s is %s, not text", name, found.Title()), "set format: "+string(found))
	}

	return nil
}

// hasJSONExtension reports whether the name of a file says that it is JSON or JSON lines.
func hasJSONExtension(path string) bool {
	return slices.Contains([]string{".json", ".jsonl", ".ndjson"}, codec.ContentExtension(path))
}
