package pgschema

import (
	"maps"
	"slices"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

// model is a copy of the target's inventory, which a planner changes as its steps will change the target.
type model struct {
	*Inventory
	children, dependents map[*Object][]*Object
	// relations has what takes a name in pg_class, by that name with its schema.
	relations map[string]*Object
}

func newModel(target *Inventory) *model {
	m := &model{Inventory: &Inventory{}, dependents: map[*Object][]*Object{}, relations: map[string]*Object{}}
	copies := make(map[*Object]*Object, len(target.Objects))
	for _, object := range target.Objects {
		copied := *object
		copied.Parent, copied.Needs = copies[object.Parent], nil
		copied.Properties, copied.Facts, copied.parsed = maps.Clone(object.Properties), maps.Clone(object.Facts), maps.Clone(object.parsed)
		m.Objects, copies[object] = append(m.Objects, &copied), &copied
	}

	m.index()
	for _, object := range target.Objects {
		m.register(copies[object])
		for _, needed := range object.Needs {
			if copies[needed] != nil {
				m.link(copies[object], copies[needed])
			} else if needed.Kind == KindColumn || needed.Kind == KindTable {
				copies[object].Needs = append(copies[object].Needs, needed)
			}
		}
	}

	m.children = childrenOf(m.Inventory)
	return m
}

func (m *model) link(object, needed *Object) {
	object.Needs, m.dependents[needed] = append(object.Needs, needed), append(m.dependents[needed], object)
}

// relationName is "" for an object that is not in pg_class.
func relationName(object *Object) string {
	if object.Is("relation") || object.Is("index") || object.Kind == KindIndex || object.Kind == KindSequence {
		return postgres.QuoteName(object.FullName())
	}

	return ""
}

func (m *model) register(object *Object) {
	m.byKey[object.key] = object
	if name := relationName(object); name != "" {
		m.relations[name] = object
	}
}

func (m *model) unregister(object *Object) {
	delete(m.byKey, object.key)
	delete(m.relations, relationName(object))
}

func (m *model) has(object *Object) bool { return m.Find(object.key) == object }

// holder returns what has the name that an object of the source needs, or nil.
func (m *model) holder(wanted *Object) *Object {
	if found := m.Find(wanted.key); found != nil {
		return found
	}

	return m.relations[relationName(wanted)]
}

// members returns the members of a table or a domain that match, and that are still there.
func (m *model) members(parent *Object, matches func(*Object) bool) []*Object {
	return filter(parent.Members, func(member *Object) bool { return m.has(member) && matches(member) })
}

// add copies an object of the source, with only some of its properties.
func (m *model) add(wanted *Object, properties ...string) *Object {
	added := &Object{
		Kind: wanted.Kind, Identity: wanted.Identity, Schema: wanted.Schema, Name: wanted.Name, key: wanted.key, Properties: map[string]string{},
		Facts: map[string]string{"type": wanted.Facts["type"], "index": wanted.Facts["index"], "local": "true", "alterable": "true"},
	}

	if wanted.Parent != nil {
		added.Parent = m.Find(wanted.Parent.key)
		added.Parent.Members = append(added.Parent.Members, added)
	}

	m.Objects = append(m.Objects, added)
	m.register(added)
	added.take(wanted, properties...)
	return added
}

// take copies some properties of another object.
func (o *Object) take(from *Object, properties ...string) {
	for _, property := range properties {
		o.Properties[property] = from.Properties[property]
		delete(o.parsed, property)
	}
}

// withHeirs returns a member and its copies in all tables below its own, which most statements change too.
func (m *model) withHeirs(member *Object) []*Object {
	all := []*Object{member}
	for _, heir := range filter(heirsOf(member, m.children), m.has) {
		all = append(all, m.withHeirs(heir)...)
	}

	return all
}

func (m *model) drop(member *Object) {
	m.unregister(member)
	for _, heir := range filter(heirsOf(member, m.children), m.has) {
		if heir.Is("local") && heir.Parent.Root() == heir.Parent {
			heir.Facts["inherited"] = ""
		} else {
			m.drop(heir)
		}
	}
}

func (m *model) rename(object *Object, name string) {
	all := []*Object{object}
	if relationName(object) == "" {
		all = m.withHeirs(object)
	}

	for _, each := range all {
		m.unregister(each)
		switch each.Kind {
		case KindConstraint, KindDomainConstraint:
			each.Identity = postgres.Quote(name) + " on " + each.Parent.Identity
		case KindColumn:
			each.Identity = each.Parent.Identity + "." + postgres.Quote(name)
		default:
			each.Identity = postgres.Quote(each.Schema, name)
		}

		each.Name, each.key = name, keyOf(each.Kind, each.Identity)
		m.register(each)
	}
}

// settle returns the inventory without what was dropped.
func (m *model) settle() *Inventory {
	m.remove(func(object *Object) bool { return !m.has(object) })
	return m.Inventory
}

func childrenOf(v *Inventory) map[*Object][]*Object {
	children := map[*Object][]*Object{}
	for _, object := range v.Objects {
		for _, base := range object.Bases() {
			children[base] = append(children[base], object)
		}
	}

	return children
}

// heirsOf returns the copies of a member in the children of its table.
func heirsOf(member *Object, children map[*Object][]*Object) (heirs []*Object) {
	for _, child := range children[member.Parent] {
		heirs = append(heirs, filter(child.Members, func(other *Object) bool {
			return other.Kind == member.Kind && other.Is("inherited") && (other.Name == member.Name || slices.Contains(other.Needs, member))
		})...)
	}

	return heirs
}

func filter(objects []*Object, matches func(*Object) bool) (found []*Object) {
	for _, object := range objects {
		if matches(object) {
			found = append(found, object)
		}
	}

	return found
}
