package pgschema

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

func isSequence(object *Object) bool { return object.Kind == KindSequence }

// planSequences creates those that synced tables use, and those beside them that applications may use by themselves. Any
// other is only kept up to date.
func (p *planner) planSequences() {
	schemas := map[string]bool{}
	for _, table := range p.tables {
		schemas[table.Schema] = true
	}

	for _, wanted := range filter(p.Source.Objects, isSequence) {
		column, present := OwnerColumn(wanted), p.future.Find(wanted.key)
		isNeeded := p.used[wanted] || p.used[column] || column == nil && schemas[wanted.Schema]
		switch {
		case wanted.Is("identity") && p.used[column]:
			p.identities[column] = wanted
		case present != nil && (isNeeded || wanted.Is("readable") && isAlterable(present)):
			p.updateSequence(wanted, present)
		case isNeeded:
			p.updateSequence(wanted, p.findOrCreate(wanted))
		}
	}
}

// findOrCreate returns the sequence that a column had before the source renamed it, or a new one.
func (p *planner) findOrCreate(wanted *Object) *Object {
	column := p.columnFor(wanted)
	if earlier := first(p.future.dependents[column], isSequence); earlier != nil && !earlier.Is("identity") && p.Source.Find(earlier.key) == nil {
		return earlier
	}

	role := postgres.Quote(p.Target.Role)
	if schema := p.Source.Find(keyOf(KindSchema, postgres.Quote(wanted.Schema))); schema != nil && p.future.Find(schema.key) == nil {
		p.run("CREATE SCHEMA IF NOT EXISTS " + schema.Identity)
		p.future.add(schema).Properties["owner"] = role
	}

	statement := "CREATE SEQUENCE " + wanted.Identity + " AS " + wanted.Properties["type"] + " " + wanted.Properties["options"]
	if column != nil && column.Parent.Properties["owner"] != role {
		role = column.Parent.Properties["owner"]
		statement += "; " + AlterSQL(wanted) + " OWNER TO " + role
	}

	p.run(statement)
	added := p.future.add(wanted, "type", "options")
	added.Properties["owner"] = role
	return added
}

// columnFor returns the column of the target that should own a sequence, or nil.
func (p *planner) columnFor(wanted *Object) *Object {
	if column := OwnerColumn(wanted); column != nil {
		return p.future.Find(column.key)
	}

	return nil
}

func (p *planner) updateSequence(wanted, present *Object) {
	if p.counters[wanted] = present; !isAlterable(present) {
		return
	}

	if present.key != wanted.key && p.freeSequenceName(wanted) {
		p.run(p.rename(present, wanted.Name))
	}

	// A user who has made a column wider wants its sequence wider, too. The old value may be outside of the new limits.
	column := p.columnFor(wanted)
	isRetyped := column != nil && !p.isSame(OwnerColumn(wanted), column, "type")
	if !isRetyped && !(p.isSame(wanted, present, "type") && p.isSame(wanted, present, "options")) {
		p.run(AlterSQL(present) + " AS " + wanted.Properties["type"] + " " + wanted.Properties["options"] + " RESTART")
		present.take(wanted, "type", "options")
	}

	if column != nil && !p.isSame(wanted, present, "column") && !present.Is("identity") && p.isSame(column.Parent, present, "owner") {
		p.run(AlterSQL(present) + " OWNED BY " + column.Identity)
		present.take(wanted, "column")
	}
}

// freeSequenceName takes a name from the sequence of another column of the sync, such as one of a dropped table.
func (p *planner) freeSequenceName(wanted *Object) bool {
	holder := p.future.holder(wanted)
	if holder != nil && OwnerColumn(holder) != nil && p.isOfSync(OwnerColumn(holder)) && isAlterable(holder) {
		p.moveAside(holder)
	}

	return p.future.holder(wanted) == nil
}

func (p *planner) planIdentity(wanted, present *Object) {
	sequence, mode := p.identities[wanted], wanted.Properties["identity"]
	if sequence == nil || mode == "" {
		return
	}

	if existing := first(p.future.dependents[present], func(other *Object) bool { return other.Is("identity") }); existing != nil {
		if !p.isSame(wanted, present, "identity") && isAlterable(present) {
			p.run(AlterSQL(present) + " SET GENERATED " + mode)
			present.take(wanted, "identity")
		}

		p.updateSequence(sequence, existing)
		return
	}

	named := *sequence
	if !p.freeSequenceName(sequence) {
		named.Name = spareName(sequence)
		named.Identity = postgres.QuoteName(named.FullName())
		named.key = keyOf(KindSequence, named.Identity)
	}

	p.run(AlterSQL(present) + " ADD GENERATED " + mode + " AS IDENTITY (SEQUENCE NAME " + named.Identity + " " + sequence.Properties["options"] + ")")
	present.take(wanted, "identity")

	added := p.future.add(&named, "options", "column")
	added.take(present, "type")
	added.take(present.Parent, "owner")
	added.Facts["identity"] = "true"
	p.updateSequence(sequence, added)
}

// unsetSequences returns the sequences of both sides that get no value.
func (p *planner) unsetSequences() (mismatches []db.Mismatch) {
	for _, wanted := range filter(p.Source.Objects, isSequence) {
		if p.counters[wanted] == nil && p.future.Find(wanted.key) != nil {
			mismatches = append(mismatches, db.Mismatch{Object: string(wanted.key), What: "doesn't get the source's value, because the role may not read or set it"})
		}
	}

	return mismatches
}

// sequencesPerStep saves round trips while applications wait, and bounds the locks of a transaction.
const sequencesPerStep = 100

// SetSequences returns the final steps that copy the values of some sequences of the source.
func (c *Comparison) SetSequences(ctx context.Context, sequences []*Object) (steps []db.Step, err error) {
	err = c.from.Query(ctx, "read the sequences", func(ctx context.Context, conn *pgx.Conn) error {
		steps = nil
		for chunk := range slices.Chunk(sequences, sequencesPerStep) {
			statements := make([]string, len(chunk))
			for i, sequence := range chunk {
				statements[i] = "SELECT last_value, is_called::text FROM " + sequence.Facts["origin"]
			}

			results, err := conn.PgConn().Exec(ctx, strings.Join(statements, "; ")).ReadAll()
			if err != nil {
				return err
			}

			for i, result := range results {
				statements[i] = fmt.Sprintf("SELECT setval(%s, %s, %s)", postgres.QuoteText(chunk[i].Identity), result.Rows[0][0], result.Rows[0][1])
			}

			steps = append(steps, db.Step{Statement: strings.Join(statements, ";\n"), IsFinal: true})
		}

		return nil
	})
	return steps, err
}
