package cascade

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/inbox"
	"github.com/mqbridge/mqb/internal/replica/rules"
)

// Step deletes or updates the rows of one destination that refer to some values.
type Step struct {
	*edge
	to     *Table
	effect effect
	// columns are the edge's, as indexes in the destination's version. values has one for each, for each changed parent.
	columns []int
	values  [][]byte
}

func (s *Step) matches() iter.Seq[db.Match] {
	return func(yield func(db.Match) bool) {
		match := db.Match{Placement: db.Placement{From: s.to.version(), Name: s.to.destination.TargetName()}, Columns: s.columns}
		for values := range slices.Chunk(s.values, cascadeRows*len(s.columns)) {
			if match.Rows = inbox.RowsWithKeys(match.Keyed(), values); !yield(match) {
				return
			}
		}
	}
}

// patch returns nil for a delete.
func (s *Step) patch() db.Row {
	if s.effect == nil {
		return nil
	}

	patch := slices.Repeat(db.Row{db.Unchanged()}, len(s.to.version().Columns))
	for n, name := range s.Columns {
		if value, ok := s.effect[name]; ok {
			patch[s.columns[n]] = value
		}
	}

	return patch
}

// disturbs reports whether a step takes rows away from another, so that their order in the source matters.
func (s *Step) disturbs(other *Step) bool {
	return s.effect.changesAny(other.Columns) && !maps.EqualFunc(s.effect, other.effect, bytes.Equal)
}

func (e effect) changesAny(columns []string) bool {
	return slices.ContainsFunc(columns, func(name string) bool {
		_, ok := e[name]
		return ok
	})
}

// actionFor returns what an effect on the parent sets off.
func (e *edge) actionFor(ofParent effect) db.Action {
	switch {
	case ofParent == nil:
		return e.OnDelete
	case ofParent.changesAny(e.ParentColumns):
		return e.OnUpdate
	}

	return ""
}

// pass returns the effect on the child.
func (e *edge) pass(ofParent effect) effect {
	setsNull := e.actionFor(ofParent) == db.ActionSetNull
	if ofParent == nil && !setsNull {
		return nil
	}

	passed := effect{}
	for n, name := range e.Columns {
		if value, isChanged := ofParent[e.ParentColumns[n]]; setsNull {
			passed[name] = nil
		} else if isChanged {
			passed[name] = value
		}
	}

	return passed
}

// unprovable says why the target can't tell what a cascade does. It continues the words "the foreign key …".
type unprovable string

func (u unprovable) Error() string { return string(u) }

// planner finds the steps of a batch, level by level. It only reads the rows from before the batch.
type planner struct {
	applier *Applier
	rules   rules.Set
	batch   batch
	steps   []*Step
	stepsOf map[*Table][]*Step
	// found has the values that were read, and isFound ends the way through a cycle.
	found     inbox.Chunk
	isFound   map[foundRow]bool
	hasDoubts bool
}

// Plan takes the batch. It returns ErrStale if some tables have to be copied again instead.
func (a *Applier) Plan(ctx context.Context, set rules.Set) ([]*Step, error) {
	if a.batch.rows == 0 {
		return nil, nil
	}

	p := planner{applier: a, rules: set, batch: a.batch, stepsOf: map[*Table][]*Step{}, isFound: map[foundRow]bool{}}
	a.batch = batch{}
	for i := 0; i < len(p.batch.origins); i++ {
		from := p.batch.origins[i]
		for _, e := range p.findEdges(from.table.Name, from.effect) {
			if err := p.doubtIfUnprovable(e, p.followEdge(ctx, e, from)); err != nil {
				return nil, err
			}
		}
	}

	if p.hasDoubts {
		return nil, ErrStale
	}

	return p.steps, nil
}

// lacksBatch reports whether a destination has yet to get the transactions of the batch.
func (p *planner) lacksBatch(to *Table) bool {
	if to.isStaging {
		return !p.batch.views.Has[to.stored.Copy.View]
	}

	return to.destination.IsLive() && !p.batch.views.IsApplied
}

// isFuzzy reports whether some rows of a destination may have been copied after the batch.
func (p *planner) isFuzzy(to *Table) bool {
	return to.isStaging && p.batch.views.Has[to.stored.Copy.LastView]
}

// findEdges returns those that an effect on a table sets off, and that matter to a destination.
func (p *planner) findEdges(parent db.Name, ofParent effect) []*edge {
	return slices.DeleteFunc(slices.Clone(p.applier.edges[parent]), func(e *edge) bool {
		return e.actionFor(ofParent) == "" || !slices.ContainsFunc(e.reached, p.lacksBatch)
	})
}

// followEdge adds the steps for a child, and its changed rows as the origin of the next level.
func (p *planner) followEdge(ctx context.Context, e *edge, from origin) error {
	values, err := from.valuesOf(e.ParentColumns)
	if len(values) == 0 {
		return err
	}

	var exact *Step
	passed := e.pass(from.effect)
	for _, to := range e.reached {
		if to.version().Name != e.Child || !p.lacksBatch(to) {
			continue
		}

		step := &Step{edge: e, to: to, effect: passed, values: values}
		if err := p.addStep(ctx, step, from); err != nil {
			return err
		}

		if !p.isFuzzy(to) {
			exact = step
		}
	}

	next := p.findEdges(e.Child, passed)
	if len(next) > 0 && exact != nil {
		return p.addOrigin(ctx, exact, next)
	}

	for _, blocked := range next {
		p.doubt(blocked, "follows a cascade into "+e.Child.String()+", whose rows of that moment the target lacks")
		p.markCycle(blocked)
	}

	return nil
}

// valuesOf returns some columns of the rows in which they change. No row refers to a NULL.
func (o origin) valuesOf(names []string) (values [][]byte, err error) {
	columns, err := findColumns(o.table, names)
	if err != nil {
		return nil, err
	}

	for _, row := range o.rows {
		first, isChanged := len(values), o.effect == nil
		for n, i := range columns {
			value, isSet := o.effect[names[n]]
			values, isChanged = append(values, row[i]), isChanged || isSet && !bytes.Equal(value, row[i])
		}

		if !isChanged || slices.ContainsFunc(values[first:], isNull) {
			values = values[:first]
		}
	}

	return slices.Clip(values), nil
}

func isNull(value []byte) bool { return value == nil }

func findColumns(table *db.Table, names []string) ([]int, error) {
	columns := make([]int, len(names))
	for n, name := range names {
		if columns[n] = slices.IndexFunc(table.Columns, func(c db.Column) bool { return strings.EqualFold(c.Name, name) }); columns[n] < 0 {
			return nil, unprovable("needs the column " + name + " of " + table.Name.String() + ", which is left out")
		}
	}

	return columns, nil
}

func (p *planner) addStep(ctx context.Context, step *Step, from origin) (err error) {
	if step.columns, err = findColumns(step.to.version(), step.Columns); err != nil {
		return err
	}

	passesValues := from.effect != nil && step.OnUpdate == db.ActionCascade
	switch {
	case passesValues && p.isFuzzy(step.to):
		p.applier.Doubts.NeedsOneSnapshot[step.to.stored.Name] = true
		return unprovable("has updated rows while they were copied")
	case step.effect != nil && step.FeedsGenerated:
		return unprovable("has changed a generated column")
	case !step.isComparableWith(from.table, passesValues):
		return unprovable("has values that only the source can compare")
	}

	if err := p.requireUnruledStep(step, from.table); err != nil {
		return err
	}

	if err := p.requireExactChild(ctx, step, from.table); err != nil {
		return err
	}

	for _, other := range p.stepsOf[step.to] {
		if step.disturbs(other) || other.disturbs(step) {
			return unprovable("competes with " + other.Name + " for the same columns")
		}
	}

	p.steps, p.stepsOf[step.to] = append(p.steps, step), append(p.stepsOf[step.to], step)
	return p.addSpellings(ctx, step)
}

func (p *planner) doubtIfUnprovable(e *edge, err error) error {
	why, ok := errors.AsType[unprovable](err)
	if !ok {
		return err
	}

	p.doubt(e, string(why))
	return nil
}

// doubt asks for new copies of all that an edge can reach. A staging table that has the batch would be the next in doubt.
func (p *planner) doubt(e *edge, why string) {
	for _, to := range e.reached {
		if p.lacksBatch(to) || to.isStaging {
			to.destination.MarkStale("the foreign key " + e.Name + " of " + e.Child.String() + " " + why)
			p.hasDoubts, p.applier.Doubts.IsDoubted[to.stored.Name] = true, true
		}
	}
}

// markCycle finds the tables that no order of copies helps, since each needs the other first. They are read in one
// snapshot, and together.
func (p *planner) markCycle(blocked *edge) {
	for _, middle := range p.applier.tables {
		if !middle.isStaging || middle.version().Name != blocked.Parent {
			continue
		}

		for _, to := range blocked.reached {
			if passesThrough(middle.cascades, to.version().Name) {
				middle.destination.MarkStale("a cycle of foreign keys has changed rows while they were copied")
				p.applier.Doubts.NeedsOneSnapshot[middle.stored.Name], p.applier.Doubts.NeedsOneSnapshot[to.stored.Name] = true, true
			}
		}
	}
}

func passesThrough(cascades []db.Cascade, table db.Name) bool {
	return slices.ContainsFunc(cascades, func(cascade db.Cascade) bool { return cascade.Child == table })
}
