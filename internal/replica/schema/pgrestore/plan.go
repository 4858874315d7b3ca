package pgrestore

import (
	"context"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
)

// plan decides what happens to each object. That needs only the catalogs.
type plan struct {
	*pgschema.Comparison
	from      Restorer
	session   db.Session
	abilities abilities
	origins   origins
	// storedCount is how many of the origins the target has.
	storedCount int
	// made has the postgres.MadeItem of the objects that mqb has created, and that only the target has now.
	made map[string][]byte
	// dependents is the reverse of Needs, for both sides.
	dependents map[*object][]*object

	differences []pgschema.Difference
	// obstacles says why the target can't get an object of the source, and unplanned why a difference remains.
	obstacles map[*object]db.Problems
	unplanned map[pgschema.Difference]db.Problems
	// stale has objects of the target, and missing has objects of the source.
	stale, missing map[*object]bool
	// altered has the properties that change in place, and regranted is set if the rights do. Both are by the source's object.
	altered   map[*object][]string
	regranted map[*object]bool
	// reused has the stale index of the target that an index or a constraint of the source takes over, and the reverse.
	reused map[*object]*object

	// dump is empty before readDump.
	dump dump
}

// newPlan compares the rows that no sync carries only if needsRows holds for an object.
func (r Restorer) newPlan(ctx context.Context, target db.Session, handover db.Handover, needsRows func(*object) bool) (*plan, error) {
	comparison, err := r.Compare(ctx, target, handover)
	if err == nil && needsRows != nil && slices.ContainsFunc(comparison.Source.Objects, needsRows) {
		err = comparison.ReadRows(ctx)
	}

	if err != nil {
		return nil, err
	}

	p := &plan{
		Comparison: comparison, from: r, session: target, differences: comparison.Differences(), dependents: map[*object][]*object{},
		obstacles: map[*object]db.Problems{}, unplanned: map[pgschema.Difference]db.Problems{}, stale: map[*object]bool{}, missing: map[*object]bool{},
		altered: map[*object][]string{}, regranted: map[*object]bool{}, reused: map[*object]*object{},
	}
	for _, o := range slices.Concat(p.Source.Objects, p.Target.Objects) {
		for _, needed := range o.Needs {
			p.dependents[needed] = append(p.dependents[needed], o)
		}
	}

	if err := p.readAbilities(ctx); err != nil {
		return nil, err
	}

	if err := p.readOrigins(ctx); err != nil {
		return nil, err
	}

	p.decide()
	return p, nil
}

// present returns the target's object with the same name, and wanted the source's. Both may be nil.
func (p *plan) present(o *object) *object { return p.Target.Find(o.Key()) }
func (p *plan) wanted(o *object) *object  { return p.Source.Find(o.Key()) }

// willExist reports whether the target has an object of the source after the steps.
func (p *plan) willExist(wanted *object) bool { return p.missing[wanted] || p.present(wanted) != nil }

func (p *plan) decide() {
	p.findObstacles()
	for _, difference := range p.differences {
		if problems := p.resolve(difference); problems != nil {
			p.unplanned[difference] = problems
			if difference.Target == nil {
				p.obstruct(difference.Source, problems)
			}
		}
	}

	p.markHindrances()
	for _, o := range p.Source.Objects {
		present := p.present(o)
		p.missing[o] = p.stale[present] || present == nil && p.obstacles[o] == nil
	}

	for _, difference := range p.differences {
		if difference.Target == nil && !p.missing[difference.Source] {
			p.unplanned[difference] = p.obstacles[difference.Source]
		}
	}

	p.findReusable()
}

// resolve plans the removal of a difference, or returns why it remains.
func (p *plan) resolve(d pgschema.Difference) db.Problems {
	switch {
	case d.Source == nil:
		return p.markStale(d.Target)
	case d.Target != nil && !mayAlter(d.Target):
		return p.notOwned(d)
	case p.obstacles[d.Source] != nil:
		return p.obstacles[d.Source]
	case d.Source.Class == 0:
		return nil
	case d.Target == nil:
		return p.makeRoom(d.Source)
	case d.Property == "rights":
		p.regranted[holderOf(d.Source)] = true
		return p.checkGrantees(d.Target)
	case d.Property == "parents" && isPartition(d.Source):
		return p.markStale(d.Target, p.present(d.Source.Root()))
	case d.Property == "identity":
		return p.markStale(ofKind(p.dependents[d.Target], pgschema.KindSequence)...)
	case !p.canAlter(d):
		return p.markStale(holderOf(d.Target))
	}

	p.markAltered(d.Source, d.Property)
	return nil
}

func (p *plan) markAltered(wanted *object, property string) {
	if !slices.Contains(p.altered[wanted], property) {
		p.altered[wanted] = append(p.altered[wanted], property)
	}
}

// makeRoom replaces the table or the type to which a missing object can't be added.
func (p *plan) makeRoom(wanted *object) db.Problems {
	if isPartition(wanted) {
		return p.markStale(p.present(wanted.Root()))
	}

	if wanted.Parent == nil || p.present(wanted.Parent) == nil {
		return nil
	}

	parent := p.present(wanted.Parent)
	switch {
	case !mayAlter(parent):
		return p.notOwned(pgschema.Difference{Target: parent})
	case wanted.Kind == pgschema.KindColumn && !p.canAppend(wanted), parent.Kind == "operator family", parent.Kind == pgschema.KindType && p.isNested(parent):
		return p.markStale(parent)
	}

	return nil
}

// canAppend reports whether ADD COLUMN gives a column its values and its place.
func (p *plan) canAppend(column *object) bool {
	columns := ofKind(column.Parent.Members, pgschema.KindColumn)
	return has(column, "generated") && !has(column.Parent, "parents") && !p.hasChildren(column.Parent) &&
		!slices.ContainsFunc(columns, func(later *object) bool { return later.Number > column.Number && p.present(later) != nil })
}

func (p *plan) hasChildren(o *object) bool {
	return isKind(o, pgschema.KindTable) && len(ofKind(p.dependents[o], pgschema.KindTable)) > 0
}

// isNested reports whether a domain is within an array or another type, where the server can't check a new rule.
func (p *plan) isNested(domain *object) bool {
	return slices.ContainsFunc(p.dependents[domain], func(user *object) bool {
		isArray := strings.HasSuffix(user.Properties["type"]+user.Properties["definition"], "[]")
		return isArray || user.Kind == pgschema.KindType && (!isType(user, "d") || p.isNested(user))
	})
}
