package main

import (
	"go/types"
	"maps"
	"slices"
	"strings"
)

// namesOfNewPackages returns the exported names of the public packages that the release lacks.
func namesOfNewPackages(released *baseline, present map[string]*types.Package) (names []string) {
	for _, path := range slices.Sorted(maps.Keys(present)) {
		scope := present[path].Scope()
		for _, name := range scope.Names() {
			if released.files[path] == nil && scope.Lookup(name).Exported() {
				names = append(names, path+": "+name)
			}
		}
	}

	return names
}

// isEncodedField reports whether a name of the form "PATH: Type.Field" is a field with a tag. Such a field is a key
// of a route, of an answer or of stored state. It must be exported, and its key is promised anyway.
func isEncodedField(present *baseline, name string) bool {
	path, member, _ := strings.Cut(name, ": ")
	typ, field, _ := strings.Cut(member, ".")
	pkg, err := present.Import(path)
	if err != nil || pkg.Scope().Lookup(typ) == nil {
		return false
	}

	structure, isStruct := pkg.Scope().Lookup(typ).Type().Underlying().(*types.Struct)
	for i := 0; isStruct && i < structure.NumFields(); i++ {
		if structure.Field(i).Name() == field {
			return structure.Tag(i) != ""
		}
	}

	return false
}
