package fileconfig

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/typed/container"
)

// unsupported lists extensions of files that mqb cannot read or write. Treating them as text would
// damage their records without an error.
var unsupported = []string{
	".arrow", ".feather", ".ods", ".orc", ".xls", ".xlsx",
	".7z", ".br", ".bz2", ".rar", ".tar", ".tgz", ".xz", ".zip",
}

// CheckExtension refuses the path of a file in an unsupported format, or in a binary one other than c.Format.
func (c *Config) CheckExtension(path string) error {
	path = c.Encryption.TrimExtension(path)
	if named := string(container.OfPath(path)); named != "" && named != c.Format {
		return fmt.Errorf("%s is named like a file with another format than %s (set format: %s)", path, c.Format, named)
	}

	if ext := compress.ContentExtension(path); slices.Contains(unsupported, ext) {
		return fmt.Errorf("%s files are not supported yet (use .parquet or .avro; or .csv or .jsonl, also with .gz, .zst or .lz4)", ext)
	}

	return nil
}

// HasJSONExtension reports whether the name of a file says that it is JSON or JSON lines.
func HasJSONExtension(path string) bool {
	return slices.Contains([]string{".json", ".jsonl", ".ndjson"}, compress.ContentExtension(path))
}

// CompressionOf returns the compression of a file, such as gzip for the encrypted a.csv.gz.enc.
func (c *Config) CompressionOf(name string) (compress.Codec, error) {
	if c.IsTyped() { // the key is about the inside of such a file
		return compress.OfPath(c.Encryption.TrimExtension(name)), nil
	}

	return compress.Of(c.Compression, c.Encryption.TrimExtension(name))
}
