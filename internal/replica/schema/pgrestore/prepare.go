package pgrestore

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/schema/pgdump"
)

// CheckSchema implements db.Preparer.
func (r Restorer) CheckSchema(ctx context.Context, target db.Session, handover db.Handover) ([]db.Problem, error) {
	if problems := r.checkScope(handover); len(problems) > 0 {
		return problems, nil
	}

	p, err := r.newPlan(ctx, target, handover, nil)
	if err != nil {
		return nil, err
	}

	found, err := p.checkRowsToReplace(ctx)
	if err != nil {
		return nil, err
	}

	for _, difference := range p.differences {
		if difference.Source != nil {
			found = append(found, p.unplanned[difference]...)
		}
	}

	// The differences leave out the members of what is missing.
	for _, o := range p.Source.Objects {
		if p.present(o) == nil {
			found = append(found, p.obstacles[o]...)
		}
	}

	isListed := map[string]bool{}
	found = filter(found, func(problem db.Problem) bool {
		isNew := !isListed[problem.What]
		isListed[problem.What] = true
		return isNew
	})

	// Other fixes name these roles.
	createsRole := func(problem db.Problem) bool { return strings.HasPrefix(problem.Fix, "CREATE ROLE") }
	roles := filter(found, createsRole)
	return append(roles, slices.DeleteFunc(found, createsRole)...), nil
}

// checkScope refuses settings under which the source's definitions would be wrong, such as the bodies of functions.
func (r Restorer) checkScope(handover db.Handover) (found db.Problems) {
	found.Add(len(handover.Schemas) > 0, "--schema full can't rename schemas", advice("Rename them after the move, or use --schema tables."))
	found.Add(len(r.Selection.ExcludedColumns) > 0, "--schema full can't leave out columns", advice("Leave out whole tables, or use --schema tables."))
	return found
}

// PreparingSteps implements db.Preparer. If the tables have their definitions already, it also lets them take the
// rows of later migrations.
func (r Restorer) PreparingSteps(ctx context.Context, target db.Session, handover db.Handover) ([]db.Step, error) {
	if problems := r.checkScope(handover); len(problems) > 0 {
		return nil, fault.Permanent(errors.New(problems[0].What), "")
	}

	p, err := r.newPlan(ctx, target, handover, nil)
	if err != nil {
		return nil, err
	}

	// The first start shows that pg_dump can connect.
	needed := p.findPrerequisites()
	if len(needed) > 0 || p.storedCount == 0 {
		p.dump, err = r.readDump(ctx, p.Comparison)
	} else {
		_, err = pgdump.Find(ctx, p.Source.Version, p.Target.Version)
	}

	if err != nil {
		return nil, err
	}

	return slices.Concat(p.originSteps(), p.relaxSteps(), p.sparePartitionSteps(), p.prerequisiteSteps(needed)), nil
}

// findPrerequisites returns the missing objects that rows need. The sync itself creates enums and domains.
func (p *plan) findPrerequisites() map[*object]bool {
	isAbsent := func(o *object) bool { return p.missing[o] && p.present(o) == nil }
	needs := func(o *object) []*object {
		return filter(slices.Concat(o.Needs, filter(o.Members, isInline)), isAbsent)
	}
	needed := map[*object]bool{}
	for _, o := range p.Source.Objects {
		if !isAbsent(o) || !isKind(o, "extension", "collation") && !isType(o, "bcr") {
			continue
		}

		objects := postorder([]*object{o}, needs)
		if !slices.ContainsFunc(objects, func(other *object) bool { return topOf(other).Is("relation") }) {
			for _, other := range objects {
				needed[other] = true
			}
		}
	}

	return needed
}

// prerequisiteSteps leaves owners, rights and comments to the handover.
func (p *plan) prerequisiteSteps(needed map[*object]bool) (steps []db.Step) {
	for _, entry := range p.dump.entries {
		if o := p.dump.objects[entry]; needed[o] && entry.Class != 0 {
			statements := filter(entry.Statements, func(statement string) bool { return !ownerChange.MatchString(statement) })
			steps = append(steps, p.step(o, statements...))
		}
	}

	return steps
}

var ownerChange = regexp.MustCompile(`(?s)^ALTER .* OWNER TO `)

// relaxSteps drops the constraints that the source has dropped or changed.
func (p *plan) relaxSteps() (steps []db.Step) {
	var outdated []*object
	for _, d := range p.differences {
		if d.Source == nil && isSynced(d.Target) && p.isFromSource(d.Target) {
			outdated = append(outdated, filter(d.Target.Members, p.isFromSource)...)
		} else if p.stale[d.Target] && (d.Source == nil || d.Property == "definition") {
			outdated = append(outdated, d.Target)
		}
	}

	for _, o := range outdated {
		if isConstraint(o, "cfx") && !o.Is("inherited") && mayAlter(o) {
			steps = append(steps, p.step(o, dropSQL(o)...))
		}
	}

	return steps
}

// sparePartitionSteps gives a partitioned table a place for the rows of new partitions, until the handover replaces it.
func (p *plan) sparePartitionSteps() (steps []db.Step) {
	for _, table := range p.Target.Objects {
		if p.lacksPartition(table) {
			spare := postgres.Quote(table.Schema, fmt.Sprintf("mqb_new_rows_%d", table.OID))
			steps = append(steps, p.step(table, "CREATE TABLE "+spare+" PARTITION OF "+table.Identity+" DEFAULT", postgres.RevokeDefaultsSQL(spare)))
		}
	}

	return steps
}

func (p *plan) lacksPartition(table *object) bool {
	const bound = "partition bound"
	if !has(table, "partition key") || strings.HasPrefix(table.Properties["partition key"], "HASH") || !p.stale[table] {
		return false
	}

	isDefault := func(o *object) bool { return o.Properties[bound] == "DEFAULT" }
	isNew := func(o *object) bool {
		return isPartition(o) && (p.present(o) == nil || p.present(o).Properties[bound] != o.Properties[bound])
	}
	return !slices.ContainsFunc(p.dependents[table], isDefault) && slices.ContainsFunc(p.dependents[p.wanted(table)], isNew)
}
