package folders

import (
	"path"
	"regexp"
	"strings"
)

// Sample returns a path that stands for all folders of an output, such as day=*/country=*/.
func Sample(c Config) string {
	var sample strings.Builder
	for _, text := range c.Folders {
		level, _ := parseLevel(text) // Check reports a mistake
		sample.WriteString(level.name + "=*/")
	}

	return sample.String()
}

// WithAnyValues makes a pattern match all values of the folders that name has from a Sample.
func WithAnyValues(pattern, name string) string {
	for folder := range strings.SplitSeq(path.Dir(name), "/") {
		if level, ok := strings.CutSuffix(folder, "=*"); ok && namePattern().MatchString(level) {
			pattern = regexp.MustCompile("/"+level+"=[^/]*/").ReplaceAllLiteralString(pattern, "/"+folder+"/")
		}
	}

	return pattern
}
