// Apidiff compares the Go API of a module with a baseline, and prints each incompatible
// change in a line. It leaves out commands. Of internal packages, it compares the types that the API leads to.
//
//	apidiff MODULE_DIRECTORY BASELINE           compare
//	apidiff -added MODULE_DIRECTORY BASELINE    also print each new name, after a plus
//	apidiff -record MODULE_DIRECTORY BASELINE   write the baseline
//
// The baseline is Go source, because export data can be read for only two releases of Go.
// This is a module of its own, so that the product doesn't depend on its libraries.
package main

import (
	"errors"
	"flag"
	"fmt"
	"go/types"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

func main() {
	isRecording := flag.Bool("record", false, "write the baseline")
	showsAdded := flag.Bool("added", false, "also print the new names")
	flag.Parse()
	if flag.NArg() != 2 {
		fmt.Fprintln(os.Stderr, "usage: apidiff [-added | -record] MODULE_DIRECTORY BASELINE")
		os.Exit(2)
	}

	if err := run(flag.Arg(0), flag.Arg(1), *isRecording, *showsAdded); err != nil {
		fmt.Fprintln(os.Stderr, "apidiff:", err)
		os.Exit(1)
	}
}

func run(dir, baselinePath string, isRecording, showsAdded bool) error {
	module, paths, err := listPublic(dir)
	if err != nil {
		return err
	}

	present, err := loadTypes(dir, paths)
	if err != nil {
		return err
	}

	if isRecording {
		if err := os.WriteFile(baselinePath, formatBaseline(module, present, moves{}), 0o644); err != nil {
			return err
		}
	}

	released, err := readBaseline(baselinePath)
	if err != nil {
		return err
	}

	added := namesOfNewPackages(released, present)
	maps.DeleteFunc(present, func(path string, _ *types.Package) bool { return released.files[path] == nil })
	moved := findMoves(module, released, present)
	unmoved, err := parseBaseline(formatBaseline(module, present, moved))
	if err != nil {
		return err
	}

	loaded, err := loadTypes(dir, slices.Concat(released.foreignImports(), unmoved.foreignImports(), paths))
	if err != nil {
		return err
	}

	released.loaded, unmoved.loaded = loaded, loaded
	importPresent := func(path string) (*types.Package, error) {
		if isRecording && !isInternal(path) {
			return loaded[path], nil
		}

		return unmoved.Import(path)
	}

	changes, err := compare(released, importPresent)
	if err != nil {
		return err
	}

	for _, change := range changes {
		if isRecording {
			return fmt.Errorf("the baseline differs from its own source: %s", change.Message)
		}

		if name, isNew := strings.CutSuffix(change.Message, ": added"); !change.Compatible {
			printLine(module, change.Message)
		} else if isNew && !isEncodedField(unmoved, name) {
			added = append(added, name)
		}
	}

	if showsAdded {
		for _, name := range added {
			printLine(module, "+"+name)
		}
	}

	return nil
}

func printLine(module, text string) {
	fmt.Println(strings.Join(strings.Fields(strings.ReplaceAll(text, module+"/", "")), " "))
}

// compare returns all changes of the released packages.
func compare(released *baseline, importPresent func(path string) (*types.Package, error)) ([]apidiff.Change, error) {
	var changes []apidiff.Change
	for _, path := range slices.Sorted(maps.Keys(released.files)) {
		before, err := released.Import(path)
		if err != nil {
			return nil, err
		}

		after, err := importPresent(path)
		if err != nil {
			return nil, err
		}

		if after == nil {
			changes = append(changes, apidiff.Change{Message: path + ": removed"})
			continue
		}

		for _, change := range apidiff.Changes(before, after).Changes {
			change.Message = path + ": " + change.Message
			changes = append(changes, change)
		}
	}

	return changes, nil
}

func isInternal(path string) bool { return slices.Contains(strings.Split(path, "/"), "internal") }

// listPublic returns the packages that other modules can import.
func listPublic(dir string) (module string, paths []string, err error) {
	listed, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedFiles | packages.NeedModule}, "./...")
	if err != nil {
		return "", nil, err
	}

	for _, p := range listed {
		if p.Name != "main" && len(p.GoFiles) > 0 && !isInternal(p.PkgPath) {
			module, paths = p.Module.Path, append(paths, p.PkgPath)
		}
	}

	if len(paths) == 0 {
		return "", nil, fmt.Errorf("%s has no public packages", dir)
	}

	return module, paths, nil
}

func loadTypes(dir string, paths []string) (map[string]*types.Package, error) {
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedTypes}, paths...)
	if err != nil {
		return nil, err
	}

	if packages.PrintErrors(loaded) > 0 {
		return nil, errors.New("the module does not compile, or lacks a library of the released API")
	}

	byPath := map[string]*types.Package{}
	for _, p := range loaded {
		byPath[p.PkgPath] = p.Types
	}

	return byPath, nil
}
