package pgschema

import (
	"context"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
)

// planner finds the steps for the synced tables, and applies each to a model of the target. What the model still lacks
// in the end is what the user is told in advance.
//
// It adds what is missing, even if the step will fail for lack of a right or a function: the sync then stays, and the
// user can try again. But it changes what exists only if the role may, and drops only what is known to be from the source.
type planner struct {
	*Comparison
	future *model
	steps  []db.Step
	// pending has the statements of the next step, which are one transaction.
	pending []string

	// tables are the source's tables that are synced and that the target has, each after its bases.
	tables []*Object
	// used has their columns, and the types and sequences of these. identities has the sequence of each identity column.
	used       map[*Object]bool
	identities map[*Object]*Object
	// sourceChildren is by the base, in the source.
	sourceChildren map[*Object][]*Object
	// counters has the sequence of the target for each one of the source whose value is set.
	counters map[*Object]*Object
}

// Steps is db.Finisher.FinishingSteps without Handover.IsFull.
func (c *Comparison) Steps(ctx context.Context) ([]db.Step, error) {
	p := c.plan()

	var sequences []*Object
	for _, wanted := range c.Source.Objects {
		if present := p.counters[wanted]; present != nil {
			sequences = append(sequences, &Object{Identity: present.Identity, Facts: wanted.Facts})
		}
	}

	values, err := c.SetSequences(ctx, sequences)
	return append(p.steps, values...), err
}

// Mismatches is db.Finisher.CompareSchemas without Handover.IsFull. Those that are not planned are worded as they will be
// after the steps. That includes new ones, such as the comment of an index that a step creates.
func (c *Comparison) Mismatches(ctx context.Context) (mismatches []db.Mismatch, err error) {
	if err := c.ReadRows(ctx); err != nil {
		return nil, err
	}

	p := c.plan()
	remains := map[[2]string]bool{}
	for _, d := range c.differencesTo(p.future.settle()) {
		remains[[2]string{string(d.Object().key), d.Property}] = true
		mismatches = append(mismatches, d.Mismatch())
	}

	for _, d := range c.Differences() {
		if !remains[[2]string{string(d.Object().key), d.Property}] {
			mismatch := d.Mismatch()
			mismatch.IsPlanned, mismatch.Fix = true, ""
			mismatches = append(mismatches, mismatch)
		}
	}

	return append(mismatches, p.unsetSequences()...), nil
}

func (c *Comparison) plan() *planner {
	p := &planner{Comparison: c, future: newModel(c.Target), sourceChildren: childrenOf(c.Source), counters: map[*Object]*Object{}}
	p.used, p.identities = map[*Object]bool{}, map[*Object]*Object{}

	p.findTables()
	for _, table := range p.tables {
		for _, column := range filter(table.Members, isColumn) {
			visit(column, p.used, func(object *Object) []*Object {
				return filter(object.Needs, func(needed *Object) bool { return isDomain(needed) || isSequence(needed) })
			})
		}
	}

	p.releaseLeftovers()
	p.planSequences()
	p.planDomains()
	for _, phase := range []func(wanted, present *Object){p.planColumns, p.planKeys, p.planReplicaIdentity, p.planForeignKeys, p.planInheritance, p.planTriggers} {
		for _, table := range p.tables {
			phase(table, p.future.Find(table.key))
		}
	}

	return p
}

func (p *planner) findTables() {
	seen := map[*Object]bool{}

	var add func(*Object)
	add = func(table *Object) {
		if seen[table] || table.Kind != KindTable {
			return
		}

		seen[table] = true
		for _, base := range table.Bases() {
			add(base)
		}

		present := p.future.Find(table.key)
		if present != nil && p.syncedAs(table) != nil && (table.Root() == table || present.Root() != present && present.Is("alterable")) {
			p.tables = append(p.tables, table)
		}
	}

	for _, object := range p.Source.Objects {
		add(object)
	}
}

// run ends a step with a statement.
func (p *planner) run(statement string) {
	p.steps, p.pending = append(p.steps, db.Step{Statement: strings.Join(append(p.pending, statement), "; ")}), nil
}

// lacks reports whether the target won't have something that an object needs. Schemas and keys may have other names.
func (p *planner) lacks(wanted *Object) bool {
	return slices.ContainsFunc(wanted.Needs, func(needed *Object) bool {
		return needed.Kind != KindSchema && !isIndexOrConstraint(needed) && p.future.Find(needed.key) == nil
	})
}

// lacksData is lacks for tables and columns, which no user can simply add.
func (p *planner) lacksData(wanted *Object) bool {
	return slices.ContainsFunc(wanted.Needs, func(needed *Object) bool {
		return (needed.Kind == KindTable || needed.Kind == KindColumn) && p.future.Find(needed.key) == nil
	})
}

// isOutdated reports whether a definition is known to differ, and the target can take the source's definition.
func (p *planner) isOutdated(wanted, present *Object, property string) bool {
	parsed, wasTried := wanted.parsed[property]
	needsStep := slices.ContainsFunc(wanted.Needs, func(needed *Object) bool { return needed.Kind == KindSequence && p.Target.Find(needed.key) == nil })
	return !p.isSame(wanted, present, property) && !p.lacks(wanted) && (!wasTried || parsed != "" || needsStep)
}

// add puts a new member into the model, with the copies that the server makes for the children of its table.
func (p *planner) add(wanted *Object, properties ...string) *Object {
	added := p.future.add(wanted, properties...)
	for _, heir := range heirsOf(wanted, p.sourceChildren) {
		if child := p.future.Find(heir.Parent.key); child != nil && slices.Contains(child.Bases(), added.Parent) && p.future.Find(heir.key) == nil {
			copied := p.add(heir, properties...)
			copied.Facts["inherited"], copied.Facts["local"] = "true", ""
		}
	}

	return added
}

// history says what the sync knows about the table of an object in the target.
func (c *Comparison) history(present *Object) db.OwnedTable {
	return c.Handover.Owned[ownerOf(present).FullName()]
}

// ownerOf returns the parent of a member, and otherwise the object itself.
func ownerOf(object *Object) *Object {
	if object.Parent != nil {
		return object.Parent
	}

	return object
}

func isAlterable(present *Object) bool { return ownerOf(present).Is("alterable") }
