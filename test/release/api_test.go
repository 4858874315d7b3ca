package release

import (
	"path/filepath"
	"strings"
	"testing"
)

// goPrefix begins the changes of the Go API.
const goPrefix = "go "

func isGoChange(change string) bool { return strings.HasPrefix(change, goPrefix) }

// Hazard: a program that imports mqb no longer compiles.
func TestGoAPI(t *testing.T) {
	t.Parallel()
	root, err := filepath.Abs(moduleRoot)
	must(t, err)
	if *recordInto != "" {
		runGo(t, "apidiff", "run", ".", "-record", root, filepath.Join(*recordInto, "api.txt"))
		return
	}

	for _, release := range releases(t) {
		var changes []string
		for line := range strings.Lines(runGo(t, "apidiff", "run", ".", root, filepath.Join("..", release, "api.txt"))) {
			changes = append(changes, goPrefix+strings.TrimSpace(line))
		}

		checkChanges(t, release, changes, isGoChange)
	}
}
