package pgrestore

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
)

// retiredAs returns the name of an object that waits for its successor.
func retiredAs(o *object) string {
	name := retiredName.ReplaceAllString(o.Name, "")
	return fmt.Sprintf("%s_dropped_%d", strings.ToValidUTF8(name[:min(len(name), 40)], ""), o.OID)
}

func retiredIdentity(o *object) string { return postgres.Quote(o.Schema, retiredAs(o)) }

// isRetired reports whether a stale object only loses its name at first.
func (p *plan) isRetired(o *object) bool {
	return shapesValues(o) || p.reused[o] != nil || isKey(o) && p.keepsRows(o.Parent)
}

// keepsRows reports whether a table of the target has rows of the sync that the source has too.
func (p *plan) keepsRows(table *object) bool {
	wanted := p.wanted(table.Root())
	return wanted != nil && isSynced(wanted)
}

// staleInOrder has each stale object before those that it needs.
func (p *plan) staleInOrder() []*object {
	isStale := func(o *object) bool { return p.stale[o] }
	return postorder(filter(p.Target.Objects, isStale), func(o *object) []*object {
		return filter(slices.Concat(o.Members, p.dependents[o]), func(next *object) bool { return p.stale[next] && !isInDefault(o, next) })
	})
}

// dropSteps frees the names of the stale objects. Defaults go first, since a column and its sequence need each other.
func (p *plan) dropSteps() (steps []db.Step) {
	for _, o := range p.Target.Objects {
		switch isOutdated := p.stale[o] || slices.Contains(p.altered[p.wanted(o)], "default"); {
		case !isOutdated:
		case hasValues(o) && has(o, "default"):
			steps = append(steps, p.step(o, alterColumnSQL(o)+" DROP DEFAULT"))
		case isType(o, "d") && has(o, "default"):
			steps = append(steps, p.step(o, "ALTER DOMAIN "+o.Identity+" DROP DEFAULT"))
		case o.Kind == pgschema.KindTable && !isPartition(o):
			for _, base := range o.Bases() {
				steps = append(steps, p.step(o, "ALTER TABLE "+o.Identity+" NO INHERIT "+base.Identity))
			}
		}
	}

	// The names of functions have the names of their types, so these keep theirs for longer.
	var renames []db.Step
	for _, o := range p.staleInOrder() {
		if statements := p.removeSQL(o); len(statements) > 0 && shapesValues(o) {
			renames = append(renames, p.step(o, statements...))
		} else if len(statements) > 0 {
			steps = append(steps, p.step(o, statements...))
		}
	}

	return append(steps, renames...)
}

// removeSQL returns nothing for an object that goes with another, or later.
func (p *plan) removeSQL(o *object) []string {
	switch {
	case o.Is("inherited") && (isPartition(o.Parent) || !p.stale[o.Parent]): // a stale child has left its parents
		return nil
	case o.Kind == pgschema.KindSchema, isKind(o.Parent, "operator family"), p.isRetired(o) && o.Name == retiredAs(o):
		return nil
	case isPartitionedIdentity(o):
		return nil
	case shapesValues(o):
		return []string{"ALTER " + sqlName(o) + " RENAME TO " + postgres.Quote(retiredAs(o))}
	case p.isRetired(o):
		return []string{"ALTER INDEX " + postgres.QuoteName(o.FullName()) + " RENAME TO " + postgres.Quote(retiredAs(o))}
	case o.Kind == pgschema.KindTable && p.keepsRows(o), o.Kind == pgschema.KindColumn && p.stale[o.Parent] && !has(o, "generated"):
		return nil
	}

	return dropSQL(o)
}

func dropSQL(o *object) []string {
	switch {
	case isKind(o, pgschema.KindColumn, pgschema.KindConstraint, pgschema.KindDomainConstraint):
		return []string{pgschema.AlterSQL(o.Parent) + " DROP " + strings.ToUpper(strings.TrimPrefix(o.Kind, "domain ")) + " IF EXISTS " + postgres.Quote(o.Name)}
	case o.Kind == pgschema.KindSequence && o.Is("identity"):
		return []string{strings.Replace(alterColumnSQL(pgschema.OwnerColumn(o)), " ONLY", "", 1) + " DROP IDENTITY"}
	case o.Kind == kindDefaultRights:
		return dropDefaultRights(o)
	case o.Kind == "publication relation":
		return []string{"ALTER " + sqlName(ofKind(o.Needs, "publication")[0]) + " DROP TABLE ONLY " + o.Parent.Identity}
	case o.Kind == "publication namespace":
		return []string{"ALTER " + sqlName(ofKind(o.Needs, "publication")[0]) + " DROP TABLES IN " + sqlName(schemaOf(o))}
	case o.Kind == "user mapping":
		return []string{"DROP USER MAPPING FOR " + strings.Replace(o.Identity, " on server ", " SERVER ", 1)}
	}

	return []string{"DROP " + strings.TrimSuffix(sqlName(o), o.Identity) + "IF EXISTS " + o.Identity}
}

// dropRetiredSQL drops an object under the name that removeSQL has given it.
func dropRetiredSQL(o *object) []string {
	retired := *o
	retired.Name, retired.Identity = retiredAs(o), retiredIdentity(o)
	return dropSQL(&retired)
}

// sweepSteps drops what the replaced tables have needed.
func (p *plan) sweepSteps() (steps []db.Step) {
	for _, o := range p.staleInOrder() {
		if shapesValues(o) {
			steps = append(steps, p.step(o, dropRetiredSQL(o)...))
		} else if o.Kind == pgschema.KindSchema && p.wanted(o) == nil {
			steps = append(steps, p.step(o, dropSQL(o)...))
		}
	}

	return steps
}
