//go:build servers

package release

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

// Hazard: the comparison puts only the released type back, and so makes two packages import each other.
func TestGoAPIComparesAMovedTypeThatANewOneRefersTo(t *testing.T) {
	t.Parallel()
	goMod := &fstest.MapFile{Data: []byte("module example.test/m\ngo 1.24")}
	before, after, baseline := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "api.txt")
	must(t, os.CopyFS(before, fstest.MapFS{"go.mod": goMod, "api.go": {Data: []byte("package m\ntype Route struct{ Size int }")}}))
	must(t, os.CopyFS(after, fstest.MapFS{
		"go.mod":                goMod,
		"api.go":                {Data: []byte("package m\nimport \"example.test/m/internal/wire\"\ntype Route = wire.Route\ntype Routes = wire.Routes")},
		"internal/wire/wire.go": {Data: []byte("package wire\ntype Route struct{ Renamed int }\ntype Routes struct{ All []Route }")},
	}))

	runGo(t, "apidiff", "run", ".", "-record", before, baseline)
	if got := strings.TrimSpace(runGo(t, "apidiff", "run", ".", after, baseline)); strings.Contains(got, "\n") || !strings.HasSuffix(got, "Route.Size: removed") {
		t.Errorf("want only the removed field, got %q", got)
	}
}

// Hazard: the comparison takes a renamed internal package for a break, and doesn't look at the members of its types.
func TestGoAPIComparesTheTypesOfARenamedPackage(t *testing.T) {
	t.Parallel()
	module := func(pkg, api, field string) string {
		root := t.TempDir()
		must(t, os.CopyFS(root, fstest.MapFS{
			"go.mod":                    {Data: []byte("module example.test/m\ngo 1.24")},
			"api.go":                    {Data: []byte("package m\nimport \"example.test/m/internal/" + pkg + "\"\n" + api)},
			"internal/" + pkg + "/a.go": {Data: []byte("package " + pkg + "\ntype Options struct{ " + field + " int }")},
		}))

		return root
	}

	baseline := filepath.Join(t.TempDir(), "api.txt")
	runGo(t, "apidiff", "run", ".", "-record", module("old", "func Open(old.Options) {}", "Size"), baseline)

	after := module("renamed", "type Options = renamed.Options\nfunc Open(Options) {}", "Length")
	if got := strings.TrimSpace(runGo(t, "apidiff", "run", ".", after, baseline)); strings.Contains(got, "\n") || !strings.HasSuffix(got, "Options.Size: removed") {
		t.Errorf("want only the removed field, got %q", got)
	}
}
