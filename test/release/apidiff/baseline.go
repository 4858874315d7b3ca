package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"strings"

	"golang.org/x/tools/txtar"
)

// baseline is the released API: one file of declarations for each package.
type baseline struct {
	fset  *token.FileSet
	files map[string]*ast.File
	// loaded has the present packages. Those of other modules also serve the baseline.
	loaded  map[string]*types.Package
	checked map[string]*types.Package
}

func readBaseline(path string) (*baseline, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	return parseBaseline(text)
}

func parseBaseline(text []byte) (_ *baseline, err error) {
	archive := txtar.Parse(text)
	if len(archive.Files) == 0 {
		return nil, errors.New("the baseline has no packages")
	}

	b := &baseline{fset: token.NewFileSet(), files: map[string]*ast.File{}, checked: map[string]*types.Package{}}
	for _, file := range archive.Files {
		if b.files[file.Name], err = parser.ParseFile(b.fset, file.Name, file.Data, 0); err != nil {
			return nil, err
		}
	}

	return b, nil
}

// definition follows the aliases of a released name. ok is false unless they lead to a type of the module.
func (b *baseline) definition(of typeName) (_ typeName, ok bool) {
	file := b.files[of.path]
	if file == nil {
		return of, false
	}

	for _, declaration := range file.Decls {
		group, _ := declaration.(*ast.GenDecl)
		if group == nil || group.Tok != token.TYPE {
			continue
		}

		switch spec := group.Specs[0].(*ast.TypeSpec); {
		case spec.Name.Name != of.name:
		case spec.Assign.IsValid():
			return b.definition(b.qualify(of.path, types.ExprString(spec.Type)))
		default:
			return of, true
		}
	}

	return of, false
}

// qualify resolves a name, such as Config or mysql.Config, as the package at path uses it.
func (b *baseline) qualify(path, name string) typeName {
	for _, spec := range b.files[path].Imports {
		if rest, ok := strings.CutPrefix(name, spec.Name.Name+"."); ok {
			return typeName{strings.Trim(spec.Path.Value, `"`), rest}
		}
	}

	return typeName{path, name}
}

// importedInternal finds a type by its name in the internal packages that the package at path imports.
func (b *baseline) importedInternal(path, name string) (_ typeName, ok bool) {
	for _, spec := range b.files[path].Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		if found, ok := b.definition(typeName{imported, name}); ok && isInternal(imported) {
			return found, true
		}
	}

	return typeName{}, false
}

// foreignImports lists the packages of other modules that the baseline needs.
func (b *baseline) foreignImports() []string {
	var paths []string
	for _, file := range b.files {
		for _, spec := range file.Imports {
			if path := strings.Trim(spec.Path.Value, `"`); b.files[path] == nil {
				paths = append(paths, path)
			}
		}
	}

	return paths
}

// Import returns a package as it was released.
func (b *baseline) Import(path string) (*types.Package, error) {
	if b.files[path] == nil {
		return b.loaded[path], nil
	}

	if b.checked[path] == nil {
		config := types.Config{Importer: b, IgnoreFuncBodies: true}
		checked, err := config.Check(path, b.fset, []*ast.File{b.files[path]}, nil)
		if err != nil {
			return nil, fmt.Errorf("read the baseline: %w", err)
		}

		b.checked[path] = checked
	}

	return b.checked[path], nil
}
