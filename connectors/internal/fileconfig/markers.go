package fileconfig

import (
	"regexp"
	"strings"

	"github.com/mqbridge/mqb/internal/typed/container"
)

// jobFile matches what Spark, Databricks and Hive leave beside text files. Their checksums are hidden files.
var jobFile = regexp.MustCompile(`(?:^|/)(_SUCCESS$|_(?:started|committed)_(?:vacuum)?\d+$|_temporary/|_spark_metadata/|_(?:task_)?tmp\.(?:-ext-|\d{6}_)\d)`)

// IsMarker reports whether a path that a pattern has matched holds no records. Text files may have any name, such as
// _2026.csv, so only known names count for them. A pattern such as */_SUCCESS asks for these too.
func IsMarker(path, pattern string, isTyped bool) bool {
	switch {
	case strings.HasSuffix(path, "_$folder$"):
		return true
	case isTyped:
		return container.IsMarker(path)
	case !strings.HasPrefix(path, "_") && !strings.Contains(path, "/_"):
		return false
	}

	match := jobFile.FindStringSubmatch(path)
	return match != nil && !strings.Contains(pattern, strings.TrimRight(match[1], "0123456789_/"))
}
