package pgschema

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// ownPublication matches the publications of any sync.
var ownPublication = regexp.MustCompile(`^mqb_\w+_[a-z2-7]{8}(_inserts)?$`)

// narrow leaves only the objects that both sides should have, under the same names.
func (c *Comparison) narrow() {
	leftOut := findLeftOut(c.Source, c.from.Selection)
	for _, object := range c.Source.Objects {
		if c.Handover.IsMasked && object.Kind == KindRows {
			leftOut[object] = true
		}
	}

	c.renameSchemas()

	keys := map[Key]bool{}
	for object := range leftOut {
		keys[object.key] = true
		if object.Kind == "extension" || object.Is("extension") {
			c.PartialExtensions[cmp.Or(object.Facts["extension"], object.Name)] = true
		}
	}

	c.Source.remove(func(object *Object) bool { return leftOut[object] })

	// A target that gets only a part of a database may have other uses, too.
	isShared := len(c.from.Selection.Tables) > 0 || len(c.Handover.Schemas) > 0
	excluded := findLeftOut(c.Target, db.Selection{ExcludedTables: c.from.Selection.ExcludedTables})
	c.Target.remove(func(object *Object) bool {
		whole := ownerOf(cmp.Or(OwnerColumn(object), object))
		table, isOwned := c.Handover.Owned[whole.Root().FullName()]
		isForeign := isShared && c.Source.Find(whole.key) == nil && !(isOwned && c.from.Selection.HasTable(table.From))

		return c.Source.Find(object.key) == nil && (keys[object.key] || excluded[object] || isForeign || whole.Is("provider"))
	})
}

// findLeftOut returns mqb's own objects, those that the user has not selected, and those that can't exist without them.
func findLeftOut(v *Inventory, selection db.Selection) map[*Object]bool {
	dependents, schemas := map[*Object][]*Object{}, map[string]bool{}
	for _, object := range v.Objects {
		if object.Kind == KindTable && selection.HasTable(object.Root().FullName()) {
			schemas[object.Schema] = true
		}

		if !hasSyncedValues(object) {
			for _, needed := range object.Needs {
				dependents[needed] = append(dependents[needed], object)
			}
		}
	}

	leftOut := map[*Object]bool{}
	for _, object := range v.Objects {
		if isUnselected(object, selection) {
			visit(object, leftOut, func(o *Object) []*Object { return slices.Concat(o.Members, dependents[o]) })
		}
	}

	// A default may use the sequence of another table, and anything may use a type or a function of another schema.
	kept := map[*Object]bool{}
	for _, object := range v.Objects {
		isElsewhere := len(selection.Tables) > 0 && schemaOf(object) != "" && !schemas[schemaOf(object)]
		if !leftOut[object] && !isElsewhere && !isPartOfService(object) {
			visit(object, kept, func(o *Object) []*Object {
				return slices.DeleteFunc(slices.Concat(o.Members, o.Needs), func(next *Object) bool { return leftOut[next] && next.Kind != KindSequence })
			})
		}
	}

	clear(leftOut)
	for _, object := range v.Objects {
		if !kept[object] {
			leftOut[object] = true
		} else if column := OwnerColumn(object); column != nil && !kept[column] {
			delete(object.Properties, "column")
		}
	}

	return leftOut
}

// isPartOfService reports whether a managed service has made an object for itself. Its role also owns the extensions that
// customers install, and a selected table is synced regardless of its owner.
func isPartOfService(object *Object) bool {
	whole := ownerOf(object)
	return whole.Is("provider") && whole.Kind != KindTable && whole.Kind != "extension"
}

func visit(object *Object, seen map[*Object]bool, next func(*Object) []*Object) {
	if seen[object] {
		return
	}

	seen[object] = true
	for _, other := range next(object) {
		visit(other, seen, next)
	}
}

func hasSyncedValues(object *Object) bool {
	return object.Kind == KindTable || object.Kind == KindColumn && object.Properties["generated"] == ""
}

func isUnselected(object *Object, selection db.Selection) bool {
	switch {
	case object.Kind == KindTable:
		return !selection.HasTable(object.Root().FullName())
	case object.Kind == KindRows && object.Parent == nil:
		return !selection.HasTable(db.Name{Schema: object.Facts["schema"], Table: object.Name})
	case object.Kind == KindColumn:
		return object.Parent.Kind == KindTable && !selection.HasColumn(object.Parent.Root().FullName(), object.Name)
	case object.Is("relation"):
		return !db.Selection{ExcludedTables: selection.ExcludedTables}.HasTable(object.FullName())
	case object.Kind == KindIndex || object.Kind == KindConstraint: // they may be named after a staging table
		return false
	}

	return strings.HasPrefix(object.Name, db.OwnPrefix) || object.Kind == "publication" && ownPublication.MatchString(object.Name)
}

func schemaOf(object *Object) string {
	if object.Kind == KindSchema {
		return object.Name
	}

	return object.Schema
}

// OwnerColumn returns the column that owns a sequence, or nil.
func OwnerColumn(object *Object) *Object {
	if object.Kind != KindSequence || object.Properties["column"] == "" {
		return nil
	}

	return first(object.Needs, func(needed *Object) bool { return needed.Kind == KindColumn })
}

func first(objects []*Object, matches func(*Object) bool) *Object {
	if at := slices.IndexFunc(objects, matches); at >= 0 {
		return objects[at]
	}

	return nil
}

// renameSchemas gives the objects of the source their names in the target.
func (c *Comparison) renameSchemas() {
	if len(c.Handover.Schemas) == 0 {
		return
	}

	names := c.findNewNames()
	for _, object := range c.Source.Objects {
		if renamed, ok := c.Handover.Schemas[object.Name]; ok && object.Kind == KindSchema {
			object.Name, object.Identity = renamed, postgres.Quote(renamed)
		}

		if object.Parent != nil {
			object.Schema = object.Parent.Schema
		} else if names[postgres.QuoteName(object.FullName())] != "" {
			object.Schema = c.Handover.Schemas[object.Schema]
		}

		object.Identity = replaceNames(object.Identity, names)
		object.key = keyOf(object.Kind, object.Identity)
		for property, text := range object.Properties {
			if property != "comment" {
				object.Properties[property] = replaceNames(text, names)
			}
		}
	}
}

// findNewNames moves all relations. A sync creates types in their old schema, and users may put functions into either.
func (c *Comparison) findNewNames() map[string]string {
	inTarget := map[db.Name]bool{}
	for _, object := range c.Target.Objects {
		if object.Parent == nil {
			inTarget[object.FullName()] = true
		}
	}

	names := map[string]string{}
	for _, object := range c.Source.Objects {
		schema, isRenamed := c.Handover.Schemas[object.Schema]
		moved := db.Name{Schema: schema, Table: object.Name}
		isRelation := object.Is("relation") || slices.Contains([]string{KindSequence, KindIndex, "statistics object"}, object.Kind)
		if isRenamed && (isRelation || object.Parent == nil && inTarget[moved] && !inTarget[object.FullName()]) {
			names[postgres.QuoteName(object.FullName())] = postgres.QuoteName(moved)
		}
	}

	return names
}
