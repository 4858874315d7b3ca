package pgrestore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/replica/schema/pgdump"
	"github.com/mqbridge/mqb/internal/replica/schema/pgschema"
)

// stepSettings leave the flush to the commit that ends the handover. A function may name what comes after it.
const stepSettings = "SET LOCAL synchronous_commit = off; SET LOCAL check_function_bodies = off;\n"

// step runs statements in one transaction.
func (p *plan) step(o *object, statements ...string) db.Step {
	shown := strings.Join(statements, ";\n")
	sql, createsExtension := shown, isKind(o, "extension") && strings.HasPrefix(shown, "CREATE EXTENSION ")
	if createsExtension {
		sql = postgres.CreateExtensionSQL(shown, o.Facts["owner"])
	}

	step := db.Step{Statement: shown, Run: func(ctx context.Context) error {
		err := p.Session.Conn().PgConn().Exec(ctx, stepSettings+sql).Close()
		if refusal, ok := errors.AsType[*pgconn.PgError](err); ok && refusal.Code == codeStillNeeded {
			return fault.Permanent(fmt.Errorf("target: update %s: %w: %s", o.Key(), err, refusal.Detail), "drop what depends on it, and run the command again")
		}

		if err == nil && createsExtension {
			return p.session.Commit(ctx, db.Update{Items: map[string][]byte{madeItemOf(o): []byte("true")}})
		}

		return p.Session.WrapError("update "+string(o.Key()), err)
	}}
	if o.Is("secret") {
		step.Statement = advice("Update " + string(o.Key()))
	}

	return step
}

const codeStillNeeded = "2BP01"

func final(step db.Step, undo ...string) db.Step {
	step.IsFinal, step.Undo = true, strings.Join(undo, "; ")
	return step
}

// buildSteps creates and alters objects in the order of the dump. borrowers is from lendSchemas.
func (p *plan) buildSteps(borrowers map[*object][]string) (steps []db.Step) {
	for _, place := range ofKind(p.Source.Objects, pgschema.KindSchema) {
		if statements := p.schemaSQL(place, borrowers[place]); len(statements) > 0 {
			steps = append(steps, p.step(place, statements...))
		}
	}

	for _, group := range p.groupEntries() {
		o := p.dump.objects[group[0]]
		statements := p.entrySQL(group[0])
		if root := p.dump.tableOf(group[0]); root != nil {
			o, statements = root, p.tableSQL(root, group)
		}

		switch step := p.step(o, statements...); {
		case len(statements) == 0:
		case !p.missing[o] || !p.disturbsSync(o):
			steps = append(steps, step)
		case o.Is("inherited") || group[0].Class == 0:
			steps = append(steps, final(step))
		default:
			steps = append(steps, final(step, dropSQL(o)...))
		}
	}

	return slices.Concat(steps, p.grantSteps(borrowers), p.forceSteps())
}

// schemaSQL doesn't use the entries, since the entries for public depend on the version.
func (p *plan) schemaSQL(place *object, borrowers []string) []string {
	statements := p.complete(place)
	if p.missing[place] {
		statements = []string{"CREATE " + sqlName(place) + " AUTHORIZATION " + place.Properties["owner"]}
		if p.regranted[place] = has(place, "rights") || borrowers != nil; has(place, "comment") {
			statements = append(statements, p.alterSQL(place, "comment")...)
		}
	}

	if borrowers != nil {
		statements = append(statements, "GRANT ALL ON "+sqlName(place)+" TO "+strings.Join(borrowers, ", "))
	}

	return statements
}

// groupEntries puts together what has to be one transaction, and returns each group after those that it needs.
func (p *plan) groupEntries() [][]*pgdump.Entry {
	type group struct{ entries, needs []*pgdump.Entry }
	byEntry, byTable := map[*pgdump.Entry]*group{}, map[*object]*group{}
	for _, entry := range p.dump.entries {
		if o := p.dump.objects[entry]; o == nil || o.Kind == pgschema.KindSchema || entry.Type == "ACL" {
			continue
		}

		table := p.dump.tableOf(entry)
		if table == nil || byTable[table] == nil {
			byTable[table] = &group{}
		}

		next := byTable[table]
		byEntry[entry], next.entries, next.needs = next, append(next.entries, entry), append(next.needs, entry.Needs...)
	}

	groupsOf := func(entries []*pgdump.Entry) []*group {
		return filter(lists.Map(entries, func(entry *pgdump.Entry) *group { return byEntry[entry] }), func(g *group) bool { return g != nil })
	}
	ordered := postorder(groupsOf(p.dump.entries), func(g *group) []*group { return groupsOf(g.needs) })
	return lists.Map(ordered, func(g *group) []*pgdump.Entry { return g.entries })
}

// entrySQL returns what the target needs of an entry.
func (p *plan) entrySQL(entry *pgdump.Entry) []string {
	o := p.dump.objects[entry]
	isDefinition := entry == p.dump.definitions[o]

	switch {
	case entry.Type == "SEQUENCE OWNED BY" && !has(o, "column"): // its table is left out
		return nil
	case isDefinition && p.reused[o] != nil:
		return append([]string{reuseSQL(p.reused[o], o)}, entry.Statements[1:]...)
	case isDefinition && p.missing[o]:
		return append(statementsOf(entry), p.protectSQL(o)...)
	case p.missing[o]:
		return statementsOf(entry)
	case entry.Type == "INDEX ATTACH":
		if whole, _ := p.dump.attached(entry); p.missing[whole] && p.willExist(o) {
			return entry.Statements
		}
	case isDefinition && p.present(o) != nil:
		return p.complete(o)
	}

	return nil
}

func reuseSQL(old, wanted *object) string {
	if old.Kind == wanted.Kind {
		return "ALTER INDEX " + retiredIdentity(old) + " RENAME TO " + postgres.Quote(wanted.Name)
	}

	return "ALTER TABLE " + wanted.Parent.Identity + " ADD CONSTRAINT " + postgres.Quote(wanted.Name) + " UNIQUE USING INDEX " + postgres.Quote(retiredAs(old))
}

// disturbsSync reports whether an object would change or refuse the rows that the sync writes.
func (p *plan) disturbsSync(o *object) bool {
	isUnchecked := isConstraint(o, "cf") && strings.HasSuffix(o.Properties["definition"], " NOT VALID")
	return isUnchecked || isConstraint(o, "f") && p.IsFinalKey(o) || isKind(o, pgschema.KindTrigger, "rule", "event trigger")
}

// grantSteps gives objects their rights.
func (p *plan) grantSteps(borrowers map[*object][]string) (steps []db.Step) {
	grants := map[*object][]string{}
	for _, entry := range p.dump.entries {
		if o := p.dump.objects[entry]; entry.Type == "ACL" && (isKind(o, "extension") || o == nil && len(entry.Needs) == 0) {
			grants[nil] = append(grants[nil], statementsOf(entry)...)
		} else if entry.Type == "ACL" && o != nil {
			grants[o] = append(grants[o], statementsOf(entry)...)
		}
	}

	for _, o := range p.Source.Objects {
		var statements []string
		switch {
		case o.Kind == kindChangedRights && p.isPlanned(o): // objects of the server and of extensions
			statements, grants[nil] = grants[nil], nil
		case p.regranted[o] && (!p.missing[o] || o.Kind == pgschema.KindSchema):
			statements = append(p.resetRights(o, borrowers[o]), grants[o]...)
		case p.missing[o]:
			statements = grants[o]
		}

		if len(statements) > 0 && limitsOwner(o) {
			steps = append(steps, final(p.step(o, statements...), "GRANT ALL ON "+grantName(o)+" TO "+o.Properties["owner"]))
		} else if len(statements) > 0 {
			steps = append(steps, p.step(o, statements...))
		}
	}

	return steps
}

func (p *plan) forceSteps() (steps []db.Step) {
	for _, o := range p.Source.Objects {
		if has(o, forcedSecurity) && (p.missing[o] || slices.Contains(p.altered[o], forcedSecurity)) {
			alter := "ALTER TABLE ONLY " + o.Identity
			steps = append(steps, final(p.step(o, alter+forceClause), alter+" NO"+forceClause))
		}
	}

	return steps
}

// isPlanned reports whether the target lacks an object or has another definition, and can get the source's definition.
func (p *plan) isPlanned(wanted *object) bool {
	present := p.present(wanted)
	return p.obstacles[wanted] == nil && (present == nil || !maps.Equal(wanted.Properties, present.Properties))
}
