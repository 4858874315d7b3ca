package file

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/codec"
)

// unsupported lists extensions of files that mqb cannot read or write. Treating them as text would
// damage their records without an error.
var unsupported = []string{
	".arrow", ".avro", ".feather", ".ods", ".orc", ".parquet", ".xls", ".xlsx",
	".7z", ".br", ".bz2", ".rar", ".tar", ".tgz", ".xz", ".zip",
}

// checkExtension refuses the path of a file in an unsupported format.
func checkExtension(path string) error {
	if ext := codec.ContentExtension(path); slices.Contains(unsupported, ext) {
		return fmt.Errorf("%s files are not supported yet (use .csv or .jsonl, also with .gz, .zst or .lz4)", ext)
	}

	return nil
}

// hasJSONExtension reports whether the name of a file says that it is JSON or JSON lines.
func hasJSONExtension(path string) bool {
	return slices.Contains([]string{".json", ".jsonl", ".ndjson"}, codec.ContentExtension(path))
}
