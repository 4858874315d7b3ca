package pgschema

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// releaseLeftovers cuts the ties of the tables and columns that the source has dropped. Their rows stay, but they would
// refuse the application's writes, or show up in a parent.
func (p *planner) releaseLeftovers() {
	isLeftover := func(object *Object) bool {
		history := p.history(object)
		return p.future.has(object) && p.Source.Find(object.key) == nil && (history.IsGone || isColumn(object) && slices.Contains(history.Kept, object.Name))
	}
	isSynced := func(object *Object) bool { return p.syncedAs(ownerOf(object)) != nil }

	for _, object := range filter(p.future.Objects, isAlterable) {
		switch {
		case isForeignKey(object) && p.isOfSync(object) && slices.ContainsFunc(filter(object.Needs, isColumn), isLeftover) && slices.ContainsFunc(object.Needs, isSynced):
			p.run(DropSQL(object))
			p.future.drop(object)
		case object.Kind == KindTable && object.Root() == object && isLeftover(object):
			for _, base := range filter(object.Bases(), isSynced) {
				p.run(AlterSQL(object) + " NO INHERIT " + base.Identity)
			}
		}
	}
}

// planReplicaIdentity lets the target be the source of another sync. It leaves one that the user has chosen.
func (p *planner) planReplicaIdentity(wanted, present *Object) {
	hasIdentity := func(object *Object) bool { return object.Properties["replica identity"] != "" }
	if !isAlterable(present) || hasIdentity(present) || len(p.future.members(present, hasIdentity)) > 0 {
		return
	}

	if index := first(wanted.Members, hasIdentity); index != nil {
		if found := p.future.Find(index.key); found != nil && found.Parent == present && p.serves(index, found) {
			p.run(AlterSQL(present) + " REPLICA IDENTITY USING INDEX " + postgres.Quote(index.Name))
			found.take(index, "replica identity")
		}
	} else if hasIdentity(wanted) {
		p.run(AlterSQL(present) + " REPLICA IDENTITY " + wanted.Properties["replica identity"])
		present.take(wanted, "replica identity")
	}
}

// planInheritance has final steps, since the sync migrates each table by itself.
func (p *planner) planInheritance(wanted, present *Object) {
	var bases []*Object
	for _, identity := range reference.FindAllString(wanted.Properties["parents"], -1) {
		bases = append(bases, p.future.Find(keyOf(KindTable, identity)))
	}

	if len(bases) == 0 || present.Properties["parents"] != "" || slices.ContainsFunc(bases, func(base *Object) bool { return !p.canInherit(present, base) }) {
		return
	}

	for _, base := range bases {
		p.steps = append(p.steps, db.Step{Statement: AlterSQL(present) + " INHERIT " + base.Identity, IsFinal: true, Undo: ifPresent(AlterSQL(present) + " NO INHERIT " + base.Identity)})
		for _, member := range p.future.members(base, isInheritable) {
			p.counterpart(present, member).Facts["inherited"] = "true"
		}
	}

	present.take(wanted, "parents")
}

func isInheritable(member *Object) bool {
	return isColumn(member) || member.Facts["type"] == "c" && !strings.HasSuffix(strings.TrimSuffix(member.Properties["definition"], " NOT VALID"), " NO INHERIT")
}

// counterpart returns the member of a table that has the name of another, or nil.
func (p *planner) counterpart(table, member *Object) *Object {
	return first(table.Members, func(other *Object) bool {
		return other.Kind == member.Kind && other.Name == member.Name && p.future.has(other)
	})
}

// canInherit reports whether the server will accept a base, which may be nil.
func (p *planner) canInherit(child, base *Object) bool {
	isPlain := func(table *Object) bool {
		return isAlterable(table) && table.Properties["partition key"]+table.Properties["partition bound"] == ""
	}
	if base == nil || !isPlain(base) || !isPlain(child) {
		return false
	}

	return !slices.ContainsFunc(p.future.members(base, isInheritable), func(member *Object) bool {
		own := p.counterpart(child, member)
		if own == nil {
			return true
		}

		if isColumn(member) {
			return TypeSQL(own) != TypeSQL(member) || !p.isSame(member, own, "generated") || member.Properties["not null"] != "" && own.Properties["not null"] == ""
		}

		return !p.isAsInSource(member) || !p.isAsInSource(own)
	})
}

func (p *planner) isAsInSource(present *Object) bool {
	wanted := p.Source.Find(present.key)
	return wanted != nil && p.serves(wanted, present)
}

// planTriggers enables the triggers and rules that the user has disabled for the sync.
func (p *planner) planTriggers(_, present *Object) {
	for _, member := range present.Members {
		if wanted := p.Source.Find(member.key); wanted != nil && member.Properties["state"] == "DISABLE" && !p.isSame(wanted, member, "state") && isAlterable(member) {
			p.steps = append(p.steps, FiringStep(wanted, member))
			member.take(wanted, "state")
		}
	}
}

// FiringStep is the final step that gives a trigger or a rule the state that it has in the source.
func FiringStep(wanted, present *Object) db.Step {
	return db.Step{Statement: firingSQL(wanted), IsFinal: true, Undo: ifPresent(firingSQL(present))}
}
