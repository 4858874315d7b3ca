package capture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/db/postgres/schema"
)

// feature is something of a table that only applications which write need.
type feature struct {
	Table uint32
	// Kind is one of featureOrder. Name is that of the column, the index or the constraint.
	Kind, Name, Definition string
	// Columns are those that it needs.
	Columns []string
	// Refers is the table of a foreign key or the sequence of a default, and RefersText its name in the Definition.
	Refers     uint32
	RefersText string
}

// featureOrder lets each feature come after those that it needs. The letters are kinds of constraints.
var featureOrder = []string{"generated", "not null", "default", "identity", "index", "p", "u", "x", "c", "f"}

const featuresSQL = `WITH t AS (SELECT unnest($1::int8[])::oid AS oid),
	f(oid, kind, name, definition, class, object, own, refers) AS (
		SELECT t.oid, CASE WHEN attgenerated = '' THEN 'default' ELSE 'generated' END, attname, CASE WHEN attgenerated = '' THEN pg_get_expr(adbin, adrelid)
				ELSE format('%s GENERATED ALWAYS AS (%s) %s', format_type(atttypid, atttypmod), pg_get_expr(adbin, adrelid), CASE attgenerated WHEN 's' THEN 'STORED' END) END,
			'pg_attrdef'::regclass, d.oid, attname, (SELECT min(refobjid::int8) FROM pg_depend JOIN pg_sequence ON seqrelid = refobjid WHERE classid = 'pg_attrdef'::regclass AND objid = d.oid)
		FROM t JOIN pg_attrdef d ON adrelid = t.oid JOIN pg_attribute ON attrelid = t.oid AND attnum = adnum
		UNION ALL
		SELECT t.oid, kind, attname, CASE attidentity WHEN 'a' THEN 'ALWAYS' ELSE 'BY DEFAULT' END, NULL, NULL, attname, NULL
		FROM t JOIN pg_attribute ON attrelid = t.oid AND attnum > 0 AND NOT attisdropped, (VALUES ('not null'), ('identity')) k(kind)
		WHERE CASE kind WHEN 'identity' THEN attidentity <> '' ELSE attnotnull END
		UNION ALL
		SELECT t.oid, 'index', x.relname, CASE WHEN indisunique THEN 'UNIQUE' ELSE '' END ||
				substr(pg_get_indexdef(x.oid), strpos(pg_get_indexdef(x.oid), '.' || quote_ident(c.relname) || ' USING ') + length(quote_ident(c.relname)) + 1),
			'pg_class'::regclass, x.oid, NULL, NULL
		FROM t JOIN pg_class c USING (oid) JOIN pg_index ON indrelid = t.oid JOIN pg_class x ON x.oid = indexrelid
		WHERE indisvalid AND NOT EXISTS (SELECT FROM pg_constraint WHERE conindid = x.oid AND conrelid = t.oid AND contype <> 'f')
		UNION ALL
		SELECT t.oid, contype::text, conname, pg_get_constraintdef(c.oid), 'pg_constraint'::regclass, c.oid, NULL, nullif(confrelid, 0)::int8
		FROM t JOIN pg_constraint c ON conrelid = t.oid AND conparentid = 0)
	SELECT oid::int8 AS table, kind, name, definition, refers, refers::oid::regclass::text AS referstext,
		ARRAY(SELECT attname FROM pg_depend JOIN pg_attribute ON attrelid = refobjid AND attnum = refobjsubid
			WHERE classid = class AND objid = object AND refclassid = 'pg_class'::regclass AND refobjid = f.oid UNION SELECT own WHERE own IS NOT NULL) AS columns
	FROM f ORDER BY 1, name`

// sequence is one of the source.
type sequence struct {
	OID                   uint32
	Schema, Name, Options string
	Type                  string
	// Table and Column own it, if they are set.
	Table      uint32
	Column     string
	IsIdentity bool
}

const sequencesSQL = `SELECT c.oid::int8 AS oid, nspname AS schema, relname AS name, format_type(seqtypid, NULL) AS type, d.refobjid::int8 AS table, attname AS column, deptype = 'i' AS isidentity,
		format('INCREMENT %s MINVALUE %s MAXVALUE %s START %s CACHE %s%s', seqincrement, seqmin, seqmax, seqstart, seqcache, CASE WHEN seqcycle THEN ' CYCLE' END) AS options
	FROM pg_sequence JOIN pg_class c ON c.oid = seqrelid JOIN pg_namespace n ON n.oid = relnamespace
	LEFT JOIN pg_depend d ON classid = 'pg_class'::regclass AND objid = c.oid AND refclassid = 'pg_class'::regclass AND deptype IN ('a', 'i')
	LEFT JOIN pg_attribute ON attrelid = refobjid AND attnum = refobjsubid
	WHERE relpersistence <> 't' AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e') ORDER BY 2, 3`

// domainStepsSQL has the rules of domains, which a sync leaves out since it can't follow their changes.
const domainStepsSQL = `SELECT format('ALTER DOMAIN %s %s', format_type(t.oid, NULL), step) FROM pg_type t, LATERAL (
		SELECT format('ADD CONSTRAINT %I %s', conname, pg_get_constraintdef(oid)) FROM pg_constraint WHERE contypid = t.oid AND contype = 'c'
		UNION ALL SELECT 'SET NOT NULL' WHERE typnotnull UNION ALL SELECT 'SET DEFAULT ' || pg_get_expr(typdefaultbin, 0) WHERE typdefaultbin IS NOT NULL) s(step)
	WHERE typtype = 'd' AND format_type(t.oid, NULL) = ANY ($1::text[]) ORDER BY t.oid`

// targetSession is the session of a PostgreSQL target.
type targetSession interface {
	Conn() *pgx.Conn
	Resolve(name db.Name) db.Name
	WrapError(operation string, err error) error
}

// finisher compares the features of both sides.
type finisher struct {
	source *pgx.Conn
	target targetSession
	// tables and present are by the OID in the source. present has the features of the target.
	tables  map[uint32]db.Placement
	present map[uint32][]feature
	// schemas has the target's name for each schema with a synced table.
	schemas  map[string]string
	features []feature
	// sequenceNames has the quoted name in the target, by OID.
	sequenceNames map[uint32]string
}

// finishingStatements implements db.Finisher.
func (s *source) finishingStatements(ctx context.Context, target db.Session, tables []db.Placement) (steps []string, err error) {
	own, ok := target.(targetSession)
	if !ok {
		return nil, errors.New("the target is not PostgreSQL")
	}

	f := &finisher{target: own, tables: map[uint32]db.Placement{}, present: map[uint32][]feature{}, schemas: map[string]string{}, sequenceNames: map[uint32]string{}}
	if err := f.readTarget(ctx, tables); err != nil {
		return nil, own.WrapError("read the constraints", err)
	}

	err = s.query(ctx, "read the sequences and constraints", func(conn *pgx.Conn) (err error) {
		f.source = conn
		steps, err = f.steps(ctx, tables)
		return err
	})
	return steps, err
}

func (f *finisher) readTarget(ctx context.Context, tables []db.Placement) error {
	for _, table := range tables {
		table.Name = f.target.Resolve(table.Name)
		f.tables[postgres.OIDOf(table.From)], f.schemas[table.From.Name.Schema] = table, table.Name.Schema

		var oid uint32
		if err := f.target.Conn().QueryRow(ctx, "SELECT $1::text::regclass::oid", postgres.QuoteName(table.Name)).Scan(&oid); err != nil {
			return err
		}

		var present []feature
		if err := postgres.QueryJSON(ctx, f.target.Conn(), &present, featuresSQL, []uint32{oid}); err != nil {
			return err
		}

		f.present[postgres.OIDOf(table.From)] = present
	}

	return nil
}

func (f *finisher) steps(ctx context.Context, tables []db.Placement) ([]string, error) {
	oids := make([]uint32, len(tables))
	for i, table := range tables {
		oids[i] = postgres.OIDOf(table.From)
	}

	if err := postgres.QueryJSON(ctx, f.source, &f.features, featuresSQL, oids); err != nil {
		return nil, err
	}

	var sequences []sequence
	if err := postgres.QueryJSON(ctx, f.source, &sequences, sequencesSQL); err != nil {
		return nil, err
	}

	sequences = slices.DeleteFunc(sequences, func(s sequence) bool { return !f.needs(s) })
	steps, err := f.domainSteps(ctx, tables)
	if err != nil {
		return nil, err
	}

	steps = append(steps, f.createSequences(sequences)...)
	for _, kind := range featureOrder {
		for _, wanted := range f.features {
			if wanted.Kind == kind && f.isMissing(wanted) {
				steps = append(steps, f.featureSQL(wanted, sequences))
			}
		}
	}

	for _, s := range sequences {
		step, err := f.setSequence(ctx, s)
		if err != nil {
			return nil, err
		}

		steps = append(steps, step)
	}

	return steps, nil
}

func (f *finisher) domainSteps(ctx context.Context, tables []db.Placement) ([]string, error) {
	var names []string
	for _, table := range tables {
		for i := range table.From.Columns {
			for _, needed := range postgres.DetailsOf(table.From, i).Needs {
				names = append(names, needed.Name)
			}
		}
	}

	var steps [2][]string
	for i, conn := range []*pgx.Conn{f.source, f.target.Conn()} {
		rows, _ := conn.Query(ctx, domainStepsSQL, names)
		var err error
		if steps[i], err = pgx.CollectRows(rows, pgx.RowTo[string]); err != nil {
			return nil, err
		}
	}

	return slices.DeleteFunc(steps[0], func(step string) bool { return slices.Contains(steps[1], step) }), nil
}

// needs reports whether a synced table uses a sequence, or applications may use it by itself.
func (f *finisher) needs(s sequence) bool {
	owner, isOwned := f.tables[s.Table]
	_, isInSchema := f.schemas[s.Schema]
	return isOwned && owner.From.Find(s.Column) >= 0 || s.Table == 0 && isInSchema ||
		slices.ContainsFunc(f.features, func(other feature) bool { return other.Refers == s.OID })
}

func (f *finisher) createSequences(sequences []sequence) (steps []string) {
	for _, s := range sequences {
		if s.IsIdentity {
			continue
		}

		schema, isKnown := f.schemas[s.Schema]
		if !isKnown {
			schema, steps = s.Schema, append(steps, "CREATE SCHEMA IF NOT EXISTS "+postgres.Quote(s.Schema))
		}

		f.sequenceNames[s.OID] = postgres.Quote(schema, s.Name)
		step := "CREATE SEQUENCE IF NOT EXISTS " + f.sequenceNames[s.OID] + " AS " + s.Type + " " + s.Options
		if owner, isOwned := f.tables[s.Table]; isOwned {
			step += " OWNED BY " + postgres.QuoteName(owner.Name) + "." + postgres.Quote(s.Column)
		}

		steps = append(steps, step)
	}

	return steps
}

func (f *finisher) setSequence(ctx context.Context, s sequence) (string, error) {
	var value int64
	var isCalled bool
	if err := f.source.QueryRow(ctx, "SELECT last_value, is_called FROM "+postgres.Quote(s.Schema, s.Name)).Scan(&value, &isCalled); err != nil {
		return "", err
	}

	name := postgres.QuoteText(f.sequenceNames[s.OID])
	if s.IsIdentity {
		name = "pg_get_serial_sequence(" + postgres.QuoteText(postgres.QuoteName(f.tables[s.Table].Name)) + ", " + postgres.QuoteText(s.Column) + ")"
	}

	return fmt.Sprintf("SELECT setval(%s, %d, %t)", name, value, isCalled), nil
}

// isMissing reports whether the target lacks a feature, and has all that it needs.
func (f *finisher) isMissing(wanted feature) bool {
	if _, isSynced := f.tables[wanted.Refers]; wanted.Kind == "f" && !isSynced {
		return false
	}

	table := f.tables[wanted.Table].From
	isLeftOut := func(column string) bool {
		return table.Find(column) < 0 && !slices.ContainsFunc(f.features, func(other feature) bool {
			return other.Table == wanted.Table && other.Kind == "generated" && other.Name == column
		})
	}
	isOfColumn := slices.Index(featureOrder, wanted.Kind) < slices.Index(featureOrder, "index")
	return !slices.ContainsFunc(wanted.Columns, isLeftOut) && !slices.ContainsFunc(f.present[wanted.Table], func(has feature) bool {
		return has.Kind == wanted.Kind && (has.Name == wanted.Name || has.Kind == "p" || !isOfColumn && has.Definition == wanted.Definition)
	})
}

func (f *finisher) featureSQL(wanted feature, sequences []sequence) string {
	table, name := postgres.QuoteName(f.tables[wanted.Table].Name), postgres.Quote(wanted.Name)
	alter, column, definition := "ALTER TABLE "+table, " ALTER COLUMN "+name, wanted.Definition
	switch wanted.Kind {
	case "generated":
		return alter + " ADD COLUMN " + name + " " + definition
	case "not null":
		return alter + column + " SET NOT NULL"
	case "default":
		if wanted.Refers != 0 {
			definition = strings.ReplaceAll(definition, postgres.QuoteText(wanted.RefersText), postgres.QuoteText(f.sequenceNames[wanted.Refers]))
		}

		return alter + column + " SET DEFAULT " + definition
	case "identity":
		at := slices.IndexFunc(sequences, func(s sequence) bool { return s.IsIdentity && s.Table == wanted.Table && s.Column == wanted.Name })
		return alter + column + " ADD GENERATED " + definition + " AS IDENTITY (" + sequences[at].Options + ")"
	case "index":
		unique, method, _ := strings.Cut(definition, " ")
		return strings.TrimSpace("CREATE "+unique) + " INDEX " + name + " ON " + table + " " + method
	case "u":
		if slices.ContainsFunc(f.present[wanted.Table], func(has feature) bool { return has.Kind == "index" && has.Name == wanted.Name }) {
			definition = "UNIQUE USING INDEX " + name
		}
	case "f":
		definition = strings.Replace(definition, ") REFERENCES "+wanted.RefersText+"(", ") REFERENCES "+postgres.QuoteName(f.tables[wanted.Refers].Name)+"(", 1)
	}

	return alter + " ADD CONSTRAINT " + name + " " + definition
}

// FinishingSteps implements db.Finisher.
func (s *source) FinishingSteps(ctx context.Context, target db.Session, handover db.Handover) ([]db.Step, error) {
	statements, err := s.finishingStatements(ctx, target, handover.Tables)
	return db.StepsOf(statements...), err
}

// CompareSchemas implements db.Finisher.
func (*source) CompareSchemas(context.Context, db.Session, db.Handover) ([]db.Mismatch, error) {
	return []db.Mismatch{{Object: "the schema", What: "was not compared"}}, nil
}

func (s *source) schemaSource() schema.Source {
	return schema.Source{Query: s.queryYielding, Selection: s.Selection, Parsed: &s.parsed}
}
