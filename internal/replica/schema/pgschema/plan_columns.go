package pgschema

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

func isColumn(object *Object) bool { return object.Kind == KindColumn }

func (p *planner) planColumns(wanted, _ *Object) {
	for _, column := range filter(wanted.Members, isColumn) {
		if column.Properties["generated"] != "" && !p.lacksData(column) {
			p.planGenerated(column, p.future.Find(column.key))
		}

		if present := p.future.Find(column.key); present != nil {
			p.planNotNull(column, present)
			p.planDefault(column, present)
			p.planIdentity(column, present)
		}
	}
}

// change runs an action on a column or a domain, which gives it a property of the source's.
func (p *planner) change(wanted, present *Object, property, action string) {
	p.run(AlterSQL(present) + " " + action)
	for _, each := range p.future.withHeirs(present) {
		each.take(wanted, property)
	}
}

func (p *planner) planGenerated(wanted, present *Object) {
	expression, storage := "("+wanted.Properties["expression"]+")", wanted.Properties["generated"]
	switch {
	case storage == "VIRTUAL" && p.Target.Version < 18 || wanted.Parent.Root() != wanted.Parent:
		return
	case present == nil:
	case present.Properties["generated"] == "" && slices.Contains(p.history(present).Kept, present.Name):
		p.moveAside(present)
	case present.Properties["generated"] == "" || !isAlterable(present) || !p.isOutdated(wanted, present, "expression"):
		return
	case p.Target.Version >= 17 && present.Properties["generated"] == "STORED" && p.isSame(wanted, present, "type"):
		p.change(wanted, present, "expression", "SET EXPRESSION AS "+expression)
		return
	case p.release(present):
		p.pending = append(p.pending, AlterSQL(present.Parent)+" DROP COLUMN "+postgres.Quote(present.Name))
		p.future.drop(present)
	default:
		return
	}

	p.run(AlterSQL(wanted.Parent) + " ADD COLUMN " + postgres.Quote(wanted.Name) + " " + TypeSQL(wanted) + " GENERATED ALWAYS AS " + expression + " " + storage)
	if !p.lacks(wanted) {
		p.add(wanted, "type", "collation", "expression", "generated")
	}
}

// planNotNull never drops one. The sync does that when the source does, so any other is the user's.
func (p *planner) planNotNull(wanted, present *Object) {
	name, table := postgres.Quote(wanted.Properties["not null name"]), AlterSQL(present.Parent)
	isMissing := wanted.Properties["not null"] != "" && present.Properties["not null"] == ""
	isFree := func() bool {
		return first(present.Parent.Members, func(member *Object) bool {
			return member.Properties["not null name"] == wanted.Properties["not null name"]
		}) == nil
	}

	switch hasName := p.Target.Version >= 18 && wanted.Properties["not null name"] != ""; {
	case hasName && present.Properties["not null"]+present.Properties["not null name"] == "" && isFree():
		p.run(strings.TrimSpace(table + " ADD CONSTRAINT " + name + " NOT NULL " + postgres.Quote(wanted.Name) + " " + wanted.Properties["not null options"]))
		present.take(wanted, "not null", "not null name", "not null options")
	case isMissing:
		p.change(wanted, present, "not null", "SET NOT NULL")
	case !p.isSame(wanted, present, "not null name") && canRename(present) && len(p.future.children[present.Parent]) == 0 && isFree():
		p.run(table + " RENAME CONSTRAINT " + postgres.Quote(present.Properties["not null name"]) + " TO " + name)
		present.take(wanted, "not null name")
	}
}

// planDefault is for a column or a domain. A default that only the target has may be the user's, so it gives way only to an identity.
func (p *planner) planDefault(wanted, present *Object) {
	from, to := wanted.Properties["default"], present.Properties["default"]
	switch {
	case from == to || present.Properties["identity"] != "" || present.Properties["generated"] != "" || p.lacksData(wanted):
	case to == "" && p.lacks(wanted):
		p.run(AlterSQL(present) + " SET DEFAULT " + from)
	case to == "":
		p.change(wanted, present, "default", "SET DEFAULT "+from)
	case !isAlterable(present) || !p.isSame(wanted, present, "type"):
	case from != "" && p.isOutdated(wanted, present, "default"):
		p.change(wanted, present, "default", "SET DEFAULT "+from)
	case wanted.Properties["identity"] != "":
		p.change(wanted, present, "default", "DROP DEFAULT")
	}
}

// planDomains adds the rules that a sync leaves out, since it can't follow their changes.
func (p *planner) planDomains() {
	inArrays := map[*Object]bool{}
	for _, object := range p.future.Objects {
		if strings.HasSuffix(object.Properties["type"], "[]") {
			visit(object, inArrays, func(o *Object) []*Object { return o.Needs })
		}
	}

	for _, wanted := range p.Source.Objects {
		if present := p.future.Find(wanted.key); p.used[wanted] && isDomain(wanted) && present != nil && isDomain(present) {
			p.planDomain(wanted, present, inArrays[present])
		}
	}
}

func isDomain(object *Object) bool { return object.Kind == KindType && object.Facts["type"] == "d" }

// planDomain checks only new values of a domain that is in an array, since the server can't check the old ones.
func (p *planner) planDomain(wanted, present *Object, isInArray bool) {
	p.planDefault(wanted, present)
	if !isInArray {
		if wanted.Properties["not null"] != "" && present.Properties["not null"] == "" {
			p.change(wanted, present, "not null", "SET NOT NULL")
		}

		p.reconcile(wanted.Members, p.future.members(present, isIndexOrConstraint))
		return
	}

	for _, check := range wanted.Members {
		if p.future.Find(check.key) == nil {
			unchecked := *check
			unchecked.Properties = map[string]string{"definition": strings.TrimSuffix(check.Properties["definition"], " NOT VALID") + " NOT VALID"}
			p.create(&unchecked, nil)
		}
	}
}
