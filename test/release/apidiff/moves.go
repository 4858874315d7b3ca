package main

import (
	"go/types"
	"strings"
)

// moves maps types to their released packages. These are the types that have moved to another
// package of the module, and have left an alias of the same name.
//
// Such a move breaks no program, but apidiff takes it for a change, and doesn't compare the members.
// So the present API is written down with these types in their released packages.
type moves map[typeName]string

type typeName struct{ path, name string }

func findMoves(module string, released *baseline, present map[string]*types.Package) moves {
	found := moves{}
	for path, pkg := range present {
		for _, name := range released.definedTypes(path) {
			alias, ok := pkg.Scope().Lookup(name).(*types.TypeName)
			if !ok || !alias.IsAlias() {
				continue
			}

			target, ok := types.Unalias(alias.Type()).(*types.Named)
			if !ok || target.Obj().Name() != name || target.Obj().Pkg() == nil {
				continue
			}

			if to := target.Obj().Pkg().Path(); strings.HasPrefix(to+"/", module+"/") {
				found[typeName{to, name}] = path
			}
		}
	}

	return found
}

// resolve returns the moved type if object is the alias that it has left, and otherwise object.
func (m moves) resolve(object types.Object) types.Object {
	target, ok := types.Unalias(object.Type()).(*types.Named)
	if ok && target.Obj().Pkg() != nil && m[typeName{target.Obj().Pkg().Path(), object.Name()}] == object.Pkg().Path() {
		return target.Obj()
	}

	return object
}

// rename gives the moved types in a declaration their released names.
func (m moves) rename(declaration string) string {
	return qualifiedName.ReplaceAllStringFunc(declaration, func(marked string) string {
		match := qualifiedName.FindStringSubmatch(marked)
		if path := m[typeName{match[1], match[2]}]; path != "" {
			return "«" + path + "»." + match[2]
		}

		return marked
	})
}
