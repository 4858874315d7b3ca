//go:build servers

package release

import (
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

const modulePath = "github.com/mqbridge/mqb"

func isInternal(path string) bool { return slices.Contains(strings.Split(path, "/"), "internal") }

// Hazard: a program in another module can't declare a value that the API asks for or returns.
func TestInternalTypesInTheAPIHavePublicNames(t *testing.T) {
	releases(t) // the result depends on all sources
	search := internalSearch{firstUse: map[*types.TypeName]string{}}
	aliased := map[*types.TypeName]bool{}
	for _, pkg := range loadPublicPackages(t) {
		for _, name := range pkg.Scope().Names() {
			object := pkg.Scope().Lookup(name)
			if !object.Exported() {
				continue
			}

			_, isType := object.(*types.TypeName)
			if named, ok := types.Unalias(object.Type()).(*types.Named); ok && isType {
				aliased[named.Obj()] = true
			}

			search.visit(object.Type(), pkg.Path()+"."+name)
		}
	}

	internal := 0
	for name, use := range search.firstUse {
		if !isInternal(name.Pkg().Path()) {
			continue
		}

		if internal++; !aliased[name] {
			t.Errorf("%s leads to %s.%s, which has no alias in a public package", use, name.Pkg().Path(), name.Name())
		}
	}

	if internal == 0 {
		t.Error("found no internal type, not even that of connectors.TLS")
	}
}

// loadPublicPackages returns the packages that other modules can import, without those in test/.
func loadPublicPackages(t *testing.T) (packages []*types.Package) {
	t.Helper()
	var paths []string
	for _, path := range strings.Fields(runGo(t, moduleRoot, "list", "-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "./...")) {
		if !isInternal(path) && !strings.HasPrefix(path+"/", modulePath+"/test/") {
			paths = append(paths, path)
		}
	}

	exports := map[string]string{}
	for line := range strings.Lines(runGo(t, moduleRoot, append([]string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, paths...)...)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[path] = file
	}

	loader := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for _, path := range slices.Sorted(maps.Keys(exports)) {
		pkg, err := loader.Import(path)
		must(t, err)
		packages = append(packages, pkg)
	}

	return packages
}

// internalSearch finds the named types of the module that exported names lead to.
type internalSearch struct{ firstUse map[*types.TypeName]string }

func (s internalSearch) visit(t types.Type, use string) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		s.visitNamed(t, use)
	case *types.Map:
		s.visit(t.Key(), use)
		s.visit(t.Elem(), use)
	case interface{ Elem() types.Type }: // pointers, lists and channels
		s.visit(t.Elem(), use)
	case *types.Signature:
		for _, tuple := range []*types.Tuple{t.Params(), t.Results()} {
			for variable := range tuple.Variables() {
				s.visit(variable.Type(), use)
			}
		}
	case *types.Struct:
		for field := range t.Fields() {
			if field.Exported() || field.Embedded() {
				s.visit(field.Type(), use+"."+field.Name())
			}
		}
	case *types.Interface:
		for method := range t.Methods() {
			s.visitMethod(method, use)
		}
	}
}

func (s internalSearch) visitNamed(t *types.Named, use string) {
	for argument := range t.TypeArgs().Types() {
		s.visit(argument, use)
	}

	name := t.Obj()
	if name.Pkg() == nil || !strings.HasPrefix(name.Pkg().Path()+"/", modulePath+"/") || s.firstUse[name] != "" {
		return
	}

	s.firstUse[name] = use
	s.visit(t.Underlying(), use)
	for method := range t.Methods() {
		s.visitMethod(method, use)
	}
}

func (s internalSearch) visitMethod(method *types.Func, use string) {
	if method.Exported() {
		s.visit(method.Type(), use+"."+method.Name())
	}
}
