package pgschema

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

// isIndexOrConstraint is true for what this file calls a rule. Rules from CREATE RULE are handled like triggers.
func isIndexOrConstraint(object *Object) bool {
	return object.Kind == KindIndex || object.Kind == KindConstraint || object.Kind == KindDomainConstraint
}

func isPrimaryKey(object *Object) bool {
	return object.Kind == KindConstraint && object.Facts["type"] == "p"
}
func isForeignKey(object *Object) bool {
	return object.Kind == KindConstraint && object.Facts["type"] == "f"
}

// planKeys handles the indexes and constraints of a table that need no other table.
func (p *planner) planKeys(wanted, present *Object) {
	isLocal := func(member *Object) bool { return isIndexOrConstraint(member) && !isForeignKey(member) }

	// The primary key is last, so that the sync has another key before it loses its own.
	rules := filter(wanted.Members, func(member *Object) bool { return isLocal(member) && !isPrimaryKey(member) })
	rules = append(rules, filter(wanted.Members, isPrimaryKey)...)

	for _, extra := range p.reconcile(rules, p.future.members(present, isLocal)) {
		if (p.IsObsolete(extra) || p.IsSpareKey(extra)) && p.release(extra) {
			p.run(DropSQL(extra))
			p.future.drop(extra)
		}
	}
}

func (p *planner) planForeignKeys(wanted, present *Object) {
	keys := filter(wanted.Members, func(member *Object) bool { return isForeignKey(member) && p.refersToSynced(member) })
	p.reconcile(keys, p.future.members(present, isForeignKey))
}

// reconcile gives a table or a domain the wanted rules, and returns its own rules that are left over.
func (p *planner) reconcile(wanted, present []*Object) []*Object {
	matches := map[*Object]*Object{}
	for _, needsName := range []bool{true, false} {
		for _, rule := range wanted {
			at := slices.IndexFunc(present, func(other *Object) bool { return (!needsName || other.Name == rule.Name) && p.serves(rule, other) })
			if at >= 0 && matches[rule] == nil {
				matches[rule] = present[at]
				present = slices.Delete(present, at, at+1)
			}
		}
	}

	for _, rule := range wanted {
		switch match := matches[rule]; {
		case match != nil && match.key == rule.key:
		case match != nil && match.Kind == rule.Kind:
			if canRename(match) && p.makeRoom(rule, match, present) {
				p.run(p.rename(match, rule.Name))
			}
		case !p.lacksData(rule) && p.makeRoom(rule, match, present):
			p.create(rule, match)
		}
	}

	return filter(present, p.future.has)
}

// serves reports whether a rule of the target is the wanted one, or an index that can become it.
func (p *planner) serves(wanted, present *Object) bool {
	if wanted.Kind == present.Kind {
		return p.isSame(wanted, present, "definition") && p.isSame(wanted, present, "unique")
	}

	return present.Properties["unique"] != "" && wanted.Facts["index"] == present.Properties["definition"] && wanted.Facts["type"] != "x" &&
		present.Parent.Properties["partition key"] == "" && !present.Is("inherited")
}

func (p *planner) create(wanted, index *Object) {
	statement := CreateSQL(wanted)
	if index != nil {
		statement = PromoteSQL(wanted, index)
		p.future.drop(index)
	}

	p.run(statement)
	if isForeignKey(wanted) && p.IsFinalKey(wanted) {
		last := &p.steps[len(p.steps)-1]
		last.IsFinal, last.Undo = true, ifPresent(DropSQL(wanted))
	}

	if p.lacks(wanted) {
		return
	}

	if added := p.add(wanted, "definition", "unique", "table"); index != nil {
		added.take(wanted, "options")
		added.take(index, "clustered", "replica identity", "tablespace")
	}
}

// makeRoom frees the name of a rule, and the place of a primary key. match is the rule that will take them, if there is
// one. unmatched has the rules of the table that the source doesn't have.
func (p *planner) makeRoom(wanted, match *Object, unmatched []*Object) bool {
	var replaced []*Object
	if key := first(unmatched, isPrimaryKey); key != nil && p.future.has(key) && isPrimaryKey(wanted) {
		if replaced = append(replaced, key); !p.IsSpareKey(key) {
			return false
		}
	}

	holder := p.future.holder(wanted)
	switch {
	case holder == nil || holder == match || slices.Contains(replaced, holder):
		holder = nil
	case slices.Contains(unmatched, holder) && !isPrimaryKey(holder):
		if !p.isRedefined(wanted, holder) {
			return false
		}

		replaced, holder = append(replaced, holder), nil
	case !isIndexOrConstraint(holder) || !canRename(holder) || !p.isOfSync(holder) || holder.Parent.key != wanted.Parent.key && p.keepsName(holder):
		return false
	}

	if !p.release(replaced...) {
		return false
	}

	for _, rule := range replaced {
		p.pending = append(p.pending, DropSQL(rule))
		p.future.drop(rule)
	}

	if holder != nil {
		p.moveAside(holder)
	}

	return true
}

// keepsName reports whether a table has a rule of this name in the source, too. Names clash if two schemas become one.
func (p *planner) keepsName(present *Object) bool {
	table := p.Source.Find(present.Parent.key)
	return table != nil && slices.ContainsFunc(table.Members, func(member *Object) bool { return member.key == present.key })
}

// isRedefined reports whether a rule gives way to another of its name. A table that the user has partitioned needs other keys.
func (p *planner) isRedefined(wanted, present *Object) bool {
	if present.Parent.Properties["partition key"] != "" && !p.isSame(wanted.Parent, present.Parent, "partition key") {
		return false
	}

	return p.isSame(wanted, present, "definition") || p.isOutdated(wanted, present, "definition")
}

// release prepares to drop some members. It drops the rules that depend on them, which a later phase creates again. If
// anything else depends on them, it does nothing and returns false.
func (p *planner) release(members ...*Object) bool {
	var dependents []*Object
	for _, member := range members {
		if !isAlterable(member) || member.Is("inherited") || member.Is("pinned") {
			return false
		}

		dependents = append(dependents, filter(p.future.dependents[member], func(other *Object) bool { return p.future.has(other) && !other.Is("inherited") })...)
	}

	for _, other := range dependents {
		wanted := p.Source.Find(other.key)
		if !isIndexOrConstraint(other) || wanted == nil || p.syncedAs(wanted.Parent) == nil || !isAlterable(other) || len(p.future.dependents[other]) > 0 {
			return false
		}
	}

	for _, other := range dependents {
		p.pending = append(p.pending, DropSQL(other))
		p.future.drop(other)
	}

	return true
}

// spareSuffix ends the name of an index whose own was taken, during the copy or by moveAside.
var spareSuffix = regexp.MustCompile(`_[0-9a-f]{8}$`)

// IsObsolete reports whether the sync has created an index that the source has dropped since.
func (c *Comparison) IsObsolete(present *Object) bool {
	names, wanted := c.history(present).ObsoleteIndexes, c.Source.Find(present.key)
	return present.Kind == KindIndex && (wanted == nil || wanted.Parent.key != present.Parent.key) &&
		(slices.Contains(names, present.Name) || slices.Contains(names, spareSuffix.ReplaceAllString(present.Name, "")))
}

// IsSpareKey reports whether a primary key that the source lacks is the sync's own. The sync makes one of the plain columns
// of the source's key, which may be a unique index.
func (c *Comparison) IsSpareKey(present *Object) bool {
	table := c.syncedAs(present.Parent)
	return table != nil && c.history(present).IsCreated && present.Properties["definition"] == "PRIMARY KEY ("+postgres.QuoteColumns(table, table.Key)+")"
}

// isOfSync reports whether an object belongs to a table that the sync writes or has written, or to one of its domains.
func (p *planner) isOfSync(present *Object) bool {
	_, isOwned := p.Handover.Owned[ownerOf(present).Root().FullName()]
	return isOwned || present.Kind == KindDomainConstraint
}

func canRename(present *Object) bool {
	return isAlterable(present) && (relationName(present) != "" || !present.Is("inherited"))
}

// rename changes the model, and returns the statement.
func (p *planner) rename(present *Object, name string) string {
	statement := RenameSQL(present, name)
	p.future.rename(present, name)
	return statement
}

// moveAside frees a name in the next step.
func (p *planner) moveAside(present *Object) {
	p.pending = append(p.pending, p.rename(present, spareName(present)))
}

func spareName(object *Object) string {
	const maxStem = 54
	return fmt.Sprintf("%s_%08x", strings.ToValidUTF8(object.Name[:min(len(object.Name), maxStem)], ""), object.OID)
}

var changesChildren = regexp.MustCompile(`ON UPDATE CASCADE|SET NULL|SET DEFAULT`)

// IsFinalKey reports whether a foreign key of the source would keep the sync from following. A row without a key can't be
// found again once an action has changed it.
func (c *Comparison) IsFinalKey(key *Object) bool {
	table := c.syncedAs(key.Parent)
	return !c.refersToSynced(key) || len(table.Key) == 0 && changesChildren.MatchString(key.Properties["definition"])
}

// refersToSynced reports whether both tables of a foreign key are synced.
func (c *Comparison) refersToSynced(key *Object) bool {
	return !slices.ContainsFunc(key.Needs, func(needed *Object) bool { return needed.Kind == KindColumn && c.syncedAs(needed.Parent) == nil })
}
