package repository

import (
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// floors lists the packages from the ground up (docs/design/overview.md, layout). A package imports only packages of its
// own floor or a lower one. Packages under internal/ are listed by the name after it. A name includes the
// packages inside it, unless they are listed themselves.
var floors = [][]string{
	{"failure/cause", "flow/bottleneck", "flow/idle", "flow/partcount", "flow/resources", "hook", "kafka/kafkatopic", "lib", "resume/staleread", "security", "step/codestep", "step/sparecpu", "testkit", "text"},
	{"failure", "flow", "lib/combine", "message", "step/growth", "step/joined"},
	{"expr", "failure/remedy", "flow/breaker", "kafka", "route", "rows", "step/steppath", "text/sqllex"},
	{"dial", "rows/colconv", "text/urltemplate"},
	{"db"},
	{"lease"},
	{"checkpoint", "flow/outage", "resume"},
	{"replica", "security/crypt", "tracing", "typed"},
	{"connectors", "middleware"},
	{"actors"},
	{"cluster"},
	{"."},
	{"daemon"},
	{"cmd", "examples"},
}

const module = "github.com/mqbridge/mqb"

// isInside reports whether a package or one of its parents matches a pattern.
func isInside(pkg string, patterns ...string) bool {
	for _, pattern := range patterns {
		if matches, _ := path.Match(pattern, pkg); matches {
			return true
		}
	}

	return strings.Contains(pkg, "/") && isInside(path.Dir(pkg), patterns...)
}

func floorOf(pkg string) int {
	pkg = strings.TrimPrefix(pkg, "internal/")
	lists := func(pattern string) bool {
		matches, _ := path.Match(pattern, pkg)
		return matches
	}

	floor := slices.IndexFunc(floors, func(names []string) bool { return slices.ContainsFunc(names, lists) })
	if floor < 0 && strings.Contains(pkg, "/") {
		return floorOf(path.Dir(pkg))
	}

	return floor
}

// goFile is a file of the product, or of its packages' tests.
type goFile struct {
	path, pkg string
	isTest    bool
	imports   []string // of this module, relative to it
	libraries []string
}

// readImports reads the files of all platforms and build tags.
func readImports(t *testing.T) (files []goFile) {
	t.Helper()
	err := filepath.WalkDir(".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (isInside(name, "test", "tmp", "docs", "deploy", "bin", ".?*") || entry.Name() == "testdata"):
			return filepath.SkipDir
		case path.Ext(name) != ".go":
			return nil
		}

		parsed, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}

		file := goFile{path: name, pkg: path.Dir(name), isTest: strings.HasSuffix(name, "_test.go")}
		for _, spec := range parsed.Imports {
			if imported, isOurs := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), module); isOurs {
				file.imports = append(file.imports, path.Clean("."+imported))
			} else {
				file.libraries = append(file.libraries, imported)
			}
		}

		files = append(files, file)

		return nil
	})
	if err != nil || len(files) < 100 {
		t.Fatalf("read %d files: %v", len(files), err)
	}

	return files
}

func TestPackagesImportOnlyLowerFloors(t *testing.T) {
	t.Parallel()
	for _, file := range readImports(t) {
		own := floorOf(file.pkg)
		if own < 0 {
			t.Errorf("%s is on no floor: give its package a place in docs/design/overview.md and in this test", file.path)
			continue
		}

		for _, imported := range file.imports {
			if other := floorOf(imported); !file.isTest && (other > own || other < 0) {
				t.Errorf("%s imports %s, which is above it", file.path, imported)
			}
		}
	}
}

func TestInternalAndItsTestsStayBelowTheConnectors(t *testing.T) {
	t.Parallel()
	for _, file := range readImports(t) {
		for _, imported := range file.imports {
			if isInside(file.pkg, "internal") && floorOf(imported) >= floorOf("connectors") {
				t.Errorf("%s imports %s: move the contract down, or the package to its user", file.path, imported)
			}
		}
	}
}

// Each log has one decoder, so that a fix reaches routes and syncs.
func TestOnlyTheDatabasesImportReplicationLibraries(t *testing.T) {
	t.Parallel()
	for _, library := range []string{"github.com/jackc/pglogrepl", "github.com/go-mysql-org/go-mysql/replication"} {
		users := slices.DeleteFunc(readImports(t), func(file goFile) bool { return file.isTest || !slices.Contains(file.libraries, library) })
		if len(users) == 0 {
			t.Errorf("nothing imports %s", library)
		}

		for _, file := range users {
			if !isInside(file.pkg, "internal/db") {
				t.Errorf("%s imports %s: use the stream of internal/db", file.path, library)
			}
		}
	}
}
