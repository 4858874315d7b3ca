//go:build servers

package release

import (
	"cmp"
	"go/ast"
	"go/build"
	"go/constant"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
)

// findInSource returns the first group of each match in some packages. These are candidates: the
// program itself must confirm them.
func findInSource(t *testing.T, pattern, packages string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(moduleRoot, packages, "*.go"))
	must(t, err)

	var found []string
	for _, path := range paths {
		if !strings.HasSuffix(path, "_test.go") {
			for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(readFile(t, path), -1) {
				found = append(found, match[1])
			}
		}
	}

	slices.Sort(found)
	return slices.Compact(found)
}

// addSource asks the type checker for what no single run shows: all JSON fields, query parameters,
// variables and error codes.
func (s surface) addSource(t *testing.T) {
	dirs := strings.Fields(runGo(t, moduleRoot, "list", "-f", ".{{slice .ImportPath (len .Module.Path)}}", "./cluster/api", "./cmd/mqbctl/...", "./daemon"))
	dirs = slices.DeleteFunc(dirs, func(dir string) bool { return strings.Contains(dir, "/demo") }) // it has no output for programs
	exportFiles := map[string]string{}
	for line := range strings.Lines(runGo(t, moduleRoot, append([]string{"list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}"}, dirs...)...)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exportFiles[path] = file
	}

	fset := token.NewFileSet()
	config := types.Config{Importer: importer.ForCompiler(fset, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exportFiles[path]) })}
	for _, dir := range dirs {
		pkg, err := build.ImportDir(filepath.Join(moduleRoot, dir), 0)
		must(t, err)

		var files []*ast.File
		for _, name := range pkg.GoFiles {
			file, err := parser.ParseFile(fset, filepath.Join(moduleRoot, dir, name), nil, 0)
			must(t, err)
			files = append(files, file)
		}

		info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}}
		_, err = config.Check(dir, fset, files, info)
		must(t, err)

		owner, _, _ := strings.Cut(dir, "/internal/")
		s.addDeclarations(filepath.Base(owner), info)
		s.addLookups(filepath.Base(owner), info)
	}
}

func (s surface) addDeclarations(packageName string, info *types.Info) {
	for _, object := range info.Defs {
		switch object := object.(type) {
		case *types.Const:
			if strings.HasSuffix(object.Type().String(), "api.Code") {
				code := constant.StringVal(object.Val())
				s["exit code of the error "+code] = strconv.Itoa((&api.Error{Code: api.Code(code)}).ExitCode())
			}
		case *types.TypeName:
			if !hasJSONTags(object.Type()) {
				continue
			}

			// A type that users can't import may get another name. The releases have recorded those of top by name.
			subject := "json " + packageName
			if object.Exported() && (packageName != "mqbctl" || strings.HasPrefix(object.Name(), "Top")) {
				subject += "." + object.Name()
			}

			s.addFields(subject+" ", object.Type().Underlying().(*types.Struct))
		}
	}
}

func hasJSONTags(t types.Type) bool {
	structure, ok := t.Underlying().(*types.Struct)
	return ok && strings.Contains(structure.String(), `json:\"`)
}

// addFields adds the fields that encoding/json writes.
func (s surface) addFields(path string, structure *types.Struct) {
	for i := range structure.NumFields() {
		field := structure.Field(i)
		name, options, _ := strings.Cut(reflect.StructTag(structure.Tag(i)).Get("json"), ",")
		switch {
		case field.Embedded() && name == "":
			s.addValue(path, field.Type())
		case field.Exported() && name != "-":
			fieldPath := path + "." + cmp.Or(name, field.Name())
			s[strings.TrimSpace(fieldPath+" is "+s.addValue(fieldPath, field.Type())+" "+options)] = ""
		}
	}
}

// addValue adds the nested fields of a value, and returns its kind in JSON.
func (s surface) addValue(path string, t types.Type) string {
	for _, name := range []string{"MarshalJSON", "MarshalText"} {
		if method, _, _ := types.LookupFieldOrMethod(t, true, nil, name); method != nil {
			return "custom"
		}
	}

	switch t := t.Underlying().(type) {
	case *types.Pointer:
		return s.addValue(path, t.Elem())
	case *types.Slice:
		return "list of " + s.addValue(path+"[]", t.Elem())
	case *types.Map:
		return "map of " + s.addValue(path+".*", t.Elem())
	case *types.Struct:
		s.addFields(path, t)
		return "object"
	case *types.Basic:
		if t.Info()&types.IsNumeric != 0 {
			return "number"
		}

		return t.Name()
	}

	return "any"
}

// addLookups adds the names that a package looks up in the environment and in queries.
func (s surface) addLookups(packageName string, info *types.Info) {
	for expression := range info.Types {
		call, ok := expression.(*ast.CallExpr)
		if !ok || len(call.Args) == 0 {
			continue
		}

		name := info.Types[call.Args[len(call.Args)-1]].Value
		if name == nil || name.Kind() != constant.String {
			continue
		}

		// The query is the receiver, or the first argument of a helper.
		subject := call.Args[0]
		if selector, ok := call.Fun.(*ast.SelectorExpr); ok {
			subject = selector.X
		}

		if function := types.ExprString(call.Fun); function == "os.Getenv" || function == "os.LookupEnv" {
			s["variable "+constant.StringVal(name)] = ""
		} else if t := info.Types[subject].Type; packageName == "api" && t != nil && t.String() == "net/url.Values" {
			s["query parameter "+constant.StringVal(name)] = ""
		}
	}
}
