package main

import (
	"go/types"
	"strings"
)

// moves has the types that are defined elsewhere in the module than in the release, and that have a public alias.
//
// Such a move breaks no program, but apidiff takes it for a change, and doesn't compare the members.
// So the present API is written down with these types in their released packages.
type moves struct {
	releasedName map[typeName]typeName     // by present name
	presentType  map[typeName]types.Object // by released name
}

type typeName struct{ path, name string }

func findMoves(module string, released *baseline, present map[string]*types.Package) moves {
	found := moves{map[typeName]typeName{}, map[typeName]types.Object{}}
	for path, pkg := range present {
		for _, name := range pkg.Scope().Names() {
			alias, ok := pkg.Scope().Lookup(name).(*types.TypeName)
			if !ok || !alias.IsAlias() {
				continue
			}

			target, ok := types.Unalias(alias.Type()).(*types.Named)
			if !ok || target.Obj().Pkg() == nil {
				continue
			}

			from, hasPlace := released.definition(typeName{path, name})
			if !hasPlace { // the package may have used the type without an alias, such as mysql.Options
				from, hasPlace = released.definition(released.qualify(path, target.Obj().Pkg().Name()+"."+target.Obj().Name()))
			}

			if !hasPlace { // its internal package may have had another name
				from, hasPlace = released.importedInternal(path, target.Obj().Name())
			}

			// A newer type stays beside the moved ones. They may refer to each other, and packages can't import each other.
			isBelow := strings.HasPrefix(target.Obj().Pkg().Path(), path+"/internal/")
			if !hasPlace && isBelow && released.files[target.Obj().Pkg().Path()] == nil {
				from, hasPlace = typeName{path, name}, true
			}

			if !hasPlace || target.Obj().Name() != from.name {
				continue
			}

			// In a public package, only the alias at the old place shows that the type is still the same.
			if from.path != path && !isInternal(from.path) {
				continue
			}

			// Two types can't both take the place of one.
			to := typeName{target.Obj().Pkg().Path(), from.name}
			if to != from && found.presentType[from] == nil && strings.HasPrefix(to.path+"/", module+"/") {
				found.releasedName[to], found.presentType[from] = from, target.Obj()
			}
		}
	}

	return found
}

// rename gives the moved types in a declaration their released names.
func (m moves) rename(declaration string) string {
	return qualifiedName.ReplaceAllStringFunc(declaration, func(marked string) string {
		match := qualifiedName.FindStringSubmatch(marked)
		if from, ok := m.releasedName[typeName{match[1], match[2]}]; ok {
			return "«" + from.path + "»." + from.name
		}

		return marked
	})
}
