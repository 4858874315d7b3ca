package pgschema

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// Difference is an object that only one side has, or one property of an object that both have.
type Difference struct {
	// Source or Target is nil if that side lacks the object.
	Source, Target *Object
	// Property has the value Wanted in the source, and Found in the target.
	Property, Wanted, Found string
}

// Object returns the source's object, if there is one.
func (d Difference) Object() *Object { return cmp.Or(d.Source, d.Target) }

// Differences returns all of them. If a side lacks an object, its members are left out.
func (c *Comparison) Differences() []Difference { return c.differencesTo(c.Target) }

func (c *Comparison) differencesTo(target *Inventory) (found []Difference) {
	for _, wanted := range c.Source.Objects {
		if present := target.Find(wanted.key); present != nil {
			found = append(found, c.compareObjects(wanted, present, target)...)
		} else if hasPlaceFor(target, wanted) {
			found = append(found, Difference{Source: wanted})
		}
	}

	for _, present := range target.Objects {
		if c.Source.Find(present.key) == nil && hasPlaceFor(c.Source, present) {
			found = append(found, Difference{Target: present})
		}
	}

	return found
}

// hasPlaceFor reports whether a side has what an object is a part of.
func hasPlaceFor(side *Inventory, object *Object) bool {
	if column := OwnerColumn(object); column != nil {
		object = column
	}

	if object.Kind == KindRows { // its table or its extension differs
		return object.Parent == nil && side.Find(keyOf("extension", postgres.Quote(object.Facts["extension"]))) != nil
	}

	return object.Parent == nil || side.Find(object.Parent.key) != nil
}

func (c *Comparison) compareObjects(wanted, present *Object, target *Inventory) (found []Difference) {
	if !maps.Equal(wanted.Properties, present.Properties) {
		all := maps.Clone(wanted.Properties)
		maps.Copy(all, present.Properties)
		for _, property := range slices.Sorted(maps.Keys(all)) {
			if !c.isSame(wanted, present, property) {
				found = append(found, Difference{wanted, present, property, wanted.Properties[property], present.Properties[property]})
			}
		}
	}

	if wanted.Kind == KindRows && !(wanted.Is("readable") && present.Is("readable")) {
		return []Difference{{Source: wanted, Target: present, Property: "readable"}}
	}

	if wanted.Is("relation") && wanted.Properties["definition"] == "" {
		for _, layout := range layouts {
			if from, to := listMembers(wanted, target, layout.has), listMembers(present, c.Source, layout.has); from != to {
				found = append(found, Difference{wanted, present, layout.property, from, to})
			}
		}
	}

	return found
}

// layouts are the properties of a table that follow from the members which both sides have.
var layouts = []struct {
	property string
	has      func(member, other *Object) bool
}{
	// Inherited columns are in the order in which the child got them, which no statement can restore.
	{"column order", func(member, other *Object) bool {
		return member.Kind == KindColumn && (member.Parent.Properties["partition bound"] != "" || other.Parent.Properties["partition bound"] != "" || !member.Is("inherited") && !other.Is("inherited"))
	}},
	// A child keeps these when its parent drops them.
	{"redeclared members", func(member, other *Object) bool {
		return member.Is("inherited") && other.Is("inherited") && member.Is("local") && !other.Is("local") && member.Parent.Properties["partition bound"] == ""
	}},
}

func listMembers(table *Object, otherSide *Inventory, has func(member, other *Object) bool) string {
	var names []string
	for _, member := range table.Members {
		if other := otherSide.Find(member.key); other != nil && has(member, other) {
			names = append(names, postgres.Quote(member.Name))
		}
	}

	return strings.Join(names, ", ")
}

// isSame reports whether a property means the same on both sides.
func (c *Comparison) isSame(wanted, present *Object, property string) bool {
	from, to := wanted.Properties[property], present.Properties[property]
	switch {
	case from == to:
		return true
	case property == "not null name" || property == "multirange": // older versions have none
		return from == "" || to == ""
	case property == "definition" && wanted.Facts["type"] == "c" && wanted.Is("inherited") && !wanted.Is("local") && present.Is("inherited"):
		return true // the parent's check is compared, and no dump says whether a child has validated it
	case property == "rights":
		return c.hasSameRights(wanted, present)
	case c.straddles(17) && strings.ReplaceAll(from, `"json"`, "json") == strings.ReplaceAll(to, `"json"`, "json"): // the type became a keyword
		return true
	}

	return wanted.parsed[property] != "" && wanted.parsed[property] == present.parsed[property]
}

// straddles reports whether only one side has at least a version.
func (c *Comparison) straddles(version int) bool {
	return (c.Source.Version < version) != (c.Target.Version < version)
}

// hasSameRights leaves out a right that only one version knows, and what the sync's role was given to create its tables.
func (c *Comparison) hasSameRights(wanted, present *Object) bool {
	list := func(object *Object) []string {
		rights := object.Properties["rights"]
		if object.Kind == KindSchema {
			rights = cmp.Or(rights, "CREATE TO OWNER, USAGE TO OWNER")
		}

		return slices.DeleteFunc(strings.Split(rights, ", "), func(right string) bool { return c.straddles(17) && strings.HasPrefix(right, "MAINTAIN ") })
	}

	from := list(wanted)
	return slices.Equal(from, slices.DeleteFunc(list(present), func(right string) bool {
		return wanted.Kind == KindSchema && strings.HasSuffix(right, " TO "+postgres.Quote(c.Target.Role)) && !slices.Contains(from, right)
	}))
}

// Mismatch describes the difference for users.
func (d Difference) Mismatch() db.Mismatch {
	object := d.Object()
	mismatch := db.Mismatch{Object: string(object.key), Fix: d.fix()}
	if object.Kind == KindTable && object.Properties["unlogged"] != "" && d.Property == "" {
		mismatch.Object += " (unlogged)"
	}

	switch {
	case d.Target == nil:
		mismatch.What = db.Missing
	case d.Source == nil:
		mismatch.What = db.Extra
	case d.Property == "readable":
		mismatch.What = "is not synced, and was not compared because the role may not read all of it"
	case object.Is("secret") && (d.Property == "options" || d.Property == "value"):
		mismatch.What = db.Different + " in its " + d.Property
	default:
		mismatch.What, mismatch.Source, mismatch.Target = db.Different, d.describe(d.Wanted), d.describe(d.Found)
	}

	if d.isUnproven() {
		mismatch.What += " in its text, which the target could not parse"
		mismatch.Fix = "-- Both may mean the same. To find out, give the target's role TEMPORARY on the database and USAGE on the schemas."
	}

	return mismatch
}

// isUnproven reports whether the target has refused even its own definition.
func (d Difference) isUnproven() bool {
	if d.Target == nil {
		return false
	}

	parsed, wasTried := d.Target.parsed[d.Property]
	return wasTried && parsed == ""
}

func (d Difference) describe(value string) string {
	switch {
	case d.Property == "rights":
		value = cmp.Or(value, "the default")
	case d.Wanted+d.Found == "true" && d.Property != "default":
		value = cmp.Or(value, "false")
	}

	if unquote(d.Wanted) != unquote(d.Found) {
		value = unquote(value)
	}

	return d.Property + ": " + cmp.Or(strings.TrimSpace(value), "none")
}

// fix returns a statement for the most common differences that no step removes.
func (d Difference) fix() string {
	switch object := d.Object(); {
	case d.Source == nil && isIndexOrConstraint(object) && !object.Is("inherited"):
		return DropSQL(object) + ";"
	case d.Property == "owner" && (object.Is("relation") || slices.Contains([]string{KindSchema, KindType, KindSequence, "function"}, object.Kind)) && OwnerColumn(object) == nil:
		return AlterSQL(object) + " OWNER TO " + d.Wanted + ";"
	case (d.Property == "default" || d.Property == "not null") && d.Wanted == "":
		return AlterSQL(object) + " DROP " + strings.ToUpper(d.Property) + ";"
	case d.Property == "state" && object.Parent != nil:
		return firingSQL(d.Source) + ";"
	}

	return ""
}
