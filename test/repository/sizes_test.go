package repository

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// methodSets has the methods that each type of the product declares, and the types that it embeds. A key is
// "folder.Type". The types of libraries count as empty.
type methodSets struct{ declared, embedded map[string][]string }

func readMethodSets(t *testing.T) methodSets {
	t.Helper()
	sets := methodSets{map[string][]string{}, map[string][]string{}}
	for _, file := range slices.DeleteFunc(readImports(t), func(file goFile) bool { return file.isTest }) {
		tree, err := parser.ParseFile(token.NewFileSet(), file.path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}

		sets.addFile(file.pkg, tree)
	}

	return sets
}

func (s methodSets) addFile(pkg string, tree *ast.File) {
	folders := map[string]string{}
	for _, spec := range tree.Imports {
		folder := path.Clean("." + strings.TrimPrefix(strings.Trim(spec.Path.Value, `"`), module))
		if folders[path.Base(folder)] = folder; spec.Name != nil {
			folders[spec.Name.Name] = folder
		}
	}

	keyOf := func(typ ast.Expr) string {
		name, _, _ := strings.Cut(strings.TrimPrefix(types.ExprString(typ), "*"), "[")
		if qualifier, name, isForeign := strings.Cut(name, "."); isForeign {
			return folders[qualifier] + "." + name
		}

		return pkg + "." + name
	}

	for node := range ast.Preorder(tree) {
		if method, ok := node.(*ast.FuncDecl); ok && method.Recv != nil {
			key := keyOf(method.Recv.List[0].Type)
			s.declared[key] = append(s.declared[key], method.Name.Name)
		}

		spec, ok := node.(*ast.TypeSpec)
		if !ok {
			continue
		}

		key, members := keyOf(spec.Name), []*ast.Field(nil)
		switch typ := spec.Type.(type) {
		case *ast.StructType:
			members = slices.DeleteFunc(slices.Clone(typ.Fields.List), func(field *ast.Field) bool { return len(field.Names) > 0 })
		case *ast.InterfaceType:
			members = typ.Methods.List
		default:
			if spec.Assign.IsValid() {
				members = []*ast.Field{{Type: typ}}
			}
		}

		for _, member := range members {
			if len(member.Names) > 0 {
				s.declared[key] = append(s.declared[key], member.Names[0].Name)
			} else {
				s.embedded[key] = append(s.embedded[key], keyOf(member.Type))
			}
		}
	}
}

// reach counts the methods of a type, with the promoted ones.
func (s methodSets) reach(key string) int {
	methods := map[string]bool{}
	for queue, i := []string{key}, 0; i < len(queue); i++ {
		for _, name := range s.declared[queue[i]] {
			methods[name] = true
		}

		for _, inner := range s.embedded[queue[i]] {
			if !slices.Contains(queue, inner) {
				queue = append(queue, inner)
			}
		}
	}

	return len(methods)
}

// A type that grows by a file at a time becomes its whole package, and nobody can tell what a method may touch.
func TestNoTypeReachesTooManyMethods(t *testing.T) {
	t.Parallel()
	const catalog, server = "cluster/catalog.Catalog", "cluster/api.Server"
	sets := readMethodSets(t)
	if sets.reach(catalog) <= 120 {
		t.Errorf("%s has only %d methods: remove its exception", catalog, sets.reach(catalog))
	}

	if n := sets.reach(server); n == 0 || n > 60 {
		t.Errorf("%s has %d methods, want 1 to 60: give the new job a type of its own", server, n)
	}

	keys := slices.AppendSeq(slices.Collect(maps.Keys(sets.declared)), maps.Keys(sets.embedded))
	slices.Sort(keys)
	for _, key := range slices.Compact(keys) {
		if n := sets.reach(key); n > 120 && key != catalog {
			t.Errorf("%s reaches %d methods, want at most 120: give one of its jobs a type of its own, or name an embedded field", key, n)
		}
	}
}

func TestTheSyncTheAPIAndTheStepsHaveSmallPackages(t *testing.T) {
	t.Parallel()
	lines := map[string]int{}
	for _, file := range readImports(t) {
		if file.isTest || !isInside(file.pkg, "middleware", "cluster/api", "internal/replica", "internal/db") {
			continue
		}

		code, err := os.ReadFile(file.path)
		if err != nil {
			t.Fatal(err)
		}

		lines[file.pkg] += bytes.Count(code, []byte("\n"))
	}

	if lines["internal/replica"] == 0 {
		t.Error("found no source of the sync")
	}

	for pkg, n := range lines {
		if n >= 8000 {
			t.Errorf("%s has %d lines of source, want under 8,000: move one of its jobs into a package below it", pkg, n)
		}
	}
}
