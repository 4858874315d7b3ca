package pgrestore

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
)

// markStale plans to drop some objects of the target with all that depends on them, or returns why they have to stay.
func (p *plan) markStale(objects ...*object) db.Problems {
	isUnmarked := func(o *object) bool { return o != nil && o.Class != 0 && !p.stale[o] }
	doomed := postorder(filter(objects, isUnmarked), func(o *object) []*object { return filter(p.casualties(o), isUnmarked) })
	for _, o := range slices.Concat(objects, doomed) {
		if problems := p.checkDrop(o, objects[0]); problems != nil {
			return problems
		}
	}

	for _, o := range doomed {
		p.stale[o] = true
		for _, column := range p.dependents[o] {
			if wanted := p.wanted(column); wanted != nil && isInDefault(o, column) {
				p.markAltered(wanted, "default")
			}
		}
	}

	return nil
}

// markHindrances marks what has to be created again, although it may not differ.
func (p *plan) markHindrances() {
	// The rows of an unlogged table arrive last and in any order, so nothing may check or watch them until then.
	for _, o := range p.Target.Objects {
		if (isConstraint(o, "f") || isKind(o, pgschema.KindTrigger, "rule")) && has(topOf(o), "unlogged") {
			p.markStale(o)
		}
	}

	// Renaming a constraint fails if a child has another name for it.
	for _, o := range p.Source.Objects {
		if p.hasChildren(p.present(o)) && p.nameNotNull(o) != nil {
			p.markStale(p.present(o))
		}
	}
}

// isInDefault reports whether only the default of a column needs an object.
func isInDefault(o, column *object) bool {
	return hasValues(column) && has(column, "default") && !shapesValues(o) && o != column.Parent
}

// casualties returns what can't stay without an object of the target.
func (p *plan) casualties(o *object) []*object {
	lost := slices.Clone(o.Members)
	for _, dependent := range p.dependents[o] {
		if !isInDefault(o, dependent) || p.wanted(dependent) == nil {
			lost = append(lost, dependent)
		}
	}

	switch isColumn := o.Kind == pgschema.KindColumn; {
	case isPartitionedIdentity(o):
		return append(lost, pgschema.OwnerColumn(o).Parent)
	case isPartition(o):
		return append(lost, o.Root())
	case isColumn && (p.wanted(o) != nil || o.Parent.Kind != pgschema.KindTable), o.Is("inherited") && o.Is("local") && isInline(o), isKind(o.Parent, "operator family"):
		return append(lost, o.Parent)
	case o.Kind == pgschema.KindDomainConstraint && p.wanted(o) != nil && p.isNested(o.Parent):
		return append(lost, o.Parent)
	case o.Is("inherited") && !isInline(o): // only its original can be dropped
		return append(lost, ofKind(o.Needs, pgschema.KindIndex, pgschema.KindConstraint, pgschema.KindTrigger)...)
	}

	return lost
}

// checkDrop returns a problem unless an object is a leftover, or can be created again.
func (p *plan) checkDrop(o, cause *object) db.Problems {
	if o == nil {
		return nil
	}

	wanted := p.wanted(o)
	switch isUsers := wanted == nil && !p.isLeftover(o); {
	case isUsers && o == cause:
		return warning(o, db.Extra, "")
	case isUsers:
		return warning(cause, "can't be replaced, because that would remove "+string(o.Key())+", which only the target has", advice("Drop "+string(o.Key())+", and create it again after the move."))
	case o.Is("pinned") && (shapesValues(o) || isKind(o, pgschema.KindColumn, pgschema.KindSchema)): // the server itself protects the other kinds
		return warning(cause, "can't be replaced, because an object outside of the sync needs it", advice("In the target, something outside of the sync uses "+string(o.Key())+". Select that too, or remove it until after the move."))
	case wanted != nil && p.checkGrantees(o) != nil:
		return p.checkGrantees(o)
	case o.Kind == "extension" && wanted != nil:
		return warning(o, "has another schema in the target", advice("Move it with ALTER EXTENSION … SET SCHEMA."))
	case o.Kind == "extension" && !o.Is("alterable"):
		return warning(o, db.Extra, "DROP "+sqlName(o)+"; -- as an administrator")
	case !mayAlter(o):
		return p.notOwned(pgschema.Difference{Target: o})
	}

	return p.obstacles[wanted]
}

// findReusable saves building an index again that has only the wrong name, or lacks its constraint.
func (p *plan) findReusable() {
	for _, wanted := range p.Source.Objects {
		if !p.missing[wanted] || wanted.Kind != pgschema.KindIndex && !isConstraint(wanted, "pu") || p.missing[wanted.Parent] || has(topOf(wanted), "partition key") {
			continue
		}

		for _, old := range p.present(wanted.Parent).Members {
			if p.stale[old] && p.reused[old] == nil && canBecome(old, wanted) && !slices.ContainsFunc(old.Needs, func(o *object) bool { return p.stale[o] }) {
				p.reused[old], p.reused[wanted] = wanted, old
				break
			}
		}
	}
}

func canBecome(old, wanted *object) bool {
	isSame := func(property string) bool { return old.Properties[property] == wanted.Properties[property] }
	hasSurplus := slices.ContainsFunc([]string{"clustered", "replica identity", "statistics", "comment", "index comment"}, func(property string) bool { return has(old, property) })
	if hasSurplus || !isSame("tablespace") || !isSame("options") {
		return false
	}

	if old.Kind == wanted.Kind {
		return isSame("definition") && isSame("unique")
	}

	return has(old, "unique") && strings.Replace(old.Properties["definition"], `USING "btree"`, "UNIQUE", 1) == wanted.Properties["definition"]
}
