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

// definedTypes lists the types of a package that are not aliases.
func (b *baseline) definedTypes(path string) (names []string) {
	if b.files[path] == nil {
		return nil
	}

	for node := range ast.Preorder(b.files[path]) {
		if spec, ok := node.(*ast.TypeSpec); ok && !spec.Assign.IsValid() {
			names = append(names, spec.Name.Name)
		}
	}

	return names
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
