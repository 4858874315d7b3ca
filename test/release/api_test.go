//go:build servers

package release

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/mqbridge/mqb/test/harness"
)

// goPrefix begins the changes of the Go API.
const goPrefix = "go "

func isGoChange(change string) bool { return strings.HasPrefix(change, goPrefix) }

// Hazard: a program that imports mqb no longer compiles, or we promise a name that nobody needs.
func TestGoAPI(t *testing.T) {
	t.Parallel()
	root, err := filepath.Abs(moduleRoot)
	must(t, err)
	if *recordInto != "" {
		runGo(t, "apidiff", "run", ".", "-record", root, filepath.Join(*recordInto, "api.txt"))
		return
	}

	for _, release := range releases(t) {
		changes, added := compareAPI(t, root, filepath.Join("..", release, "api.txt"))
		checkChanges(t, release, changes, isGoChange)
		if filepath.Base(release) != harness.LastRelease {
			continue
		}

		if problems := judgeChanges(added, parseNewNames(readFile(t, newNamesFile))); len(problems) > 0 {
			t.Errorf("each exported name outside internal/ is promised for ever. Make it internal, or list it in test/release/%s.\n%s",
				newNamesFile, strings.Join(problems, "\n"))
		}
	}
}

// compareAPI returns what a module has broken since a baseline, and the names that it has added.
func compareAPI(t *testing.T, root, baseline string) (changes, added []string) {
	t.Helper()
	for line := range strings.Lines(runGo(t, "apidiff", "run", ".", "-added", root, baseline)) {
		if name, isNew := strings.CutPrefix(strings.TrimSpace(line), "+"); isNew {
			added = append(added, name)
		} else {
			changes = append(changes, goPrefix+name)
		}
	}

	return changes, added
}

const newNamesFile = "new-names.txt"

// parseNewNames returns the reason of each name. An indented line has a package and its names, and follows their reason.
func parseNewNames(text string) map[string]string {
	reasons := map[string]string{}
	var reason string
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, " ") {
			reason, _, _ = strings.Cut(strings.TrimSpace(line), "#")
			continue
		}

		pkg, names, _ := strings.Cut(strings.TrimSpace(line), ": ")
		for name := range strings.FieldsSeq(names) {
			reasons[pkg+": "+name] = reason
		}
	}

	return reasons
}

// Hazard: the public surface grows in a way that the comparison doesn't see.
func TestGoAPIFindsEachKindOfNewName(t *testing.T) {
	t.Parallel()
	const api = "package m\nimport \"example.test/m/internal/store\"\ntype Options = store.Options\n"
	before, after, baseline := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "api.txt")
	must(t, os.CopyFS(before, fstest.MapFS{
		"go.mod":                  {Data: []byte("module example.test/m\ngo 1.24")},
		"api.go":                  {Data: []byte(api)},
		"internal/store/store.go": {Data: []byte("package store\ntype Options struct{}")},
	}))
	must(t, os.CopyFS(after, fstest.MapFS{
		"go.mod":       {Data: []byte("module example.test/m\ngo 1.24")},
		"api.go":       {Data: []byte(api + "func Open() {}\nfunc private() {}")},
		"extra/new.go": {Data: []byte("package extra\nconst Size = 1")},
		"internal/store/store.go": {Data: []byte("package store\ntype Options struct{ Key int `yaml:\"key\"`; Hidden int `yaml:\"-\"`; Plain int }\n" +
			"func (Options) Check() {}\nfunc Unseen() {}")},
	}))

	runGo(t, "apidiff", "run", ".", "-record", before, baseline)
	changes, added := compareAPI(t, after, baseline)

	allowed := parseNewNames("# comment\nUsers need it.\n  example.test/m: Open Gone\n\n  extra: Size\n")
	want := []string{
		"internal/store: Options.Check", "internal/store: Options.Hidden", "internal/store: Options.Plain",
		`the exception "example.test/m: Gone" is stale (delete it)`, `the exception "extra: Size" has no reason`,
	}
	if got := judgeChanges(added, allowed); len(changes) > 0 || !slices.Equal(got, want) {
		t.Errorf("got %q and %q, want %q", changes, got, want)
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
