//go:build servers

package release

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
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

// Hazard: the comparison accepts a type that has moved, without looking at its members.
func TestGoAPIComparesTheMembersOfMovedTypes(t *testing.T) {
	t.Parallel()
	module := func(api, dir, field string) string {
		root := t.TempDir()
		must(t, os.CopyFS(root, fstest.MapFS{
			"go.mod":          {Data: []byte("module example.test/m\ngo 1.24")},
			"api.go":          {Data: []byte("package m\nimport \"example.test/m/" + dir + "\"\n" + api)},
			dir + "/store.go": {Data: []byte("package store\ntype Options struct{ " + field + " int }")},
		}))

		return root
	}

	const withAlias = "type Options = store.Options\nfunc Open(Options) {}"
	moved := module(withAlias, "internal/db/store", "Renamed")
	for _, released := range []string{withAlias, "func Open(store.Options) {}", "type Options store.Options\nfunc Open(Options) {}"} {
		baseline := filepath.Join(t.TempDir(), "api.txt")
		runGo(t, "apidiff", "run", ".", "-record", module(released, "internal/dial/store", "Size"), baseline)

		if got := strings.TrimSpace(runGo(t, "apidiff", "run", ".", moved, baseline)); strings.Contains(got, "\n") || !strings.HasSuffix(got, "Options.Size: removed") {
			t.Errorf("after %q: want only the removed field, got %q", released, got)
		}
	}
}
