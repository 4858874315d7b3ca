package mysqlpg

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

// The kinds of features, as messages and featuresSQL name them.
const (
	kindDefault    = "default"
	kindComment    = "comment"
	kindSequence   = "auto-increment"
	kindIndex      = "index"
	kindCheck      = "check"
	kindForeignKey = "foreign key"
	kindTrigger    = "trigger"
)

// feature is a part of a table besides its columns, in the terms of PostgreSQL.
type feature struct {
	Kind string
	// Name is the column's name, if the feature belongs to one.
	Name string
	// Two features are equal if they have the same Expressions and Options. The Options of an index end with a digit for each
	// column, which is 1 if it descends.
	Expressions []string
	Options     string
}

func (f feature) isOfColumn() bool {
	return f.Kind == kindDefault || f.Kind == kindComment || f.Kind == kindSequence
}

func (f feature) equals(other feature) bool {
	return f.Kind == other.Kind && f.Options == other.Options && slices.Equal(f.Expressions, other.Expressions) && (!f.isOfColumn() || f.Name == other.Name)
}

// presentFeature is a feature that the target has.
type presentFeature struct {
	feature
	// Definition is for messages. For a sequence, it is the last value that was used.
	Definition string
	// Drop is the statement that removes it.
	Drop string
	// IsUnproven means NOT VALID.
	IsUnproven bool
}

const featuresSQL = `WITH t AS (SELECT $1::text::regclass AS id),
	columns AS (SELECT a.*, pg_get_serial_sequence($1, attname) AS sequence FROM t, pg_attribute a WHERE attrelid = id AND attnum > 0 AND NOT attisdropped)
	SELECT 'default' AS kind, attname::text AS name, ARRAY[format('(%s)::%s', pg_get_expr(adbin, adrelid), format_type(atttypid, atttypmod))] AS expressions, '' AS options,
		pg_get_expr(adbin, adrelid) AS definition, format('ALTER TABLE %s ALTER COLUMN %I DROP DEFAULT', $1, attname) AS drop, false AS isunproven
	FROM columns JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum WHERE sequence IS NULL
	UNION ALL SELECT 'auto-increment', attname, NULL, '', pg_sequence_last_value(sequence::regclass)::text, '', false FROM columns WHERE sequence IS NOT NULL
	UNION ALL SELECT 'comment', attname, NULL, description, description, '', false
	FROM t JOIN pg_description ON objoid = id AND classoid = 'pg_class'::regclass LEFT JOIN columns ON attnum = objsubid
	UNION ALL SELECT 'index', relname, ARRAY(SELECT pg_get_indexdef(indexrelid, n, false) FROM generate_series(1, indnkeyatts) n),
		concat(CASE WHEN relam <> 403 OR indpred IS NOT NULL OR NOT indisvalid THEN 'other ' END, CASE WHEN indisunique THEN 'UNIQUE ' END,
			array_to_string(ARRAY(SELECT flags & 1 FROM unnest(indoption) flags), '')),
		pg_get_indexdef(indexrelid), CASE WHEN NOT EXISTS (SELECT FROM pg_constraint WHERE conrelid = id AND conindid = indexrelid)
			THEN format('DROP INDEX %s.%I', relnamespace::regnamespace, relname) END, false
	FROM t JOIN pg_index ON indrelid = id JOIN pg_class c ON c.oid = indexrelid
	UNION ALL SELECT CASE contype WHEN 'c' THEN 'check' ELSE 'foreign key' END, conname,
		CASE contype WHEN 'c' THEN ARRAY[pg_get_expr(conbin, conrelid)]
			ELSE ARRAY(SELECT quote_ident(attname) FROM unnest(conkey) WITH ORDINALITY k(attnum, n) JOIN columns USING (attnum) ORDER BY n) END,
		CASE contype WHEN 'f' THEN concat_ws(' ', confrelid, array_to_string(confkey, ' '), translate(concat(confdeltype, confupdtype), 'r', 'a')) END,
		pg_get_constraintdef(c.oid), format('ALTER TABLE %s DROP CONSTRAINT %I', $1, conname), NOT convalidated
	FROM t JOIN pg_constraint c ON conrelid = id WHERE contype IN ('c', 'f') AND conparentid = 0
	UNION ALL SELECT 'trigger', tgname, NULL, CASE tgenabled WHEN 'O' THEN prosrc END, prosrc, format('DROP TRIGGER %I ON %s', tgname, $1), false
	FROM t JOIN pg_trigger ON tgrelid = id JOIN pg_proc p ON p.oid = tgfoid WHERE NOT tgisinternal
	ORDER BY 1, 2`

func (t *table) readFeatures(ctx context.Context) error {
	const ownerSQL = "SELECT coalesce(nullif(pg_get_userbyid(relowner), current_user), '') FROM pg_class WHERE oid = $1::text::regclass"
	if err := t.target.Conn().QueryRow(ctx, ownerSQL, t.quoted).Scan(&t.otherOwner); err != nil {
		return err
	}

	if err := postgres.QueryJSON(ctx, t.target.Conn(), &t.present, featuresSQL, t.quoted); err != nil {
		return err
	}

	for i := range t.present {
		if err := t.normalize(ctx, &t.present[i].feature); err != nil && !isRefusal(err) {
			return err
		}
	}

	return nil
}

// normalize lets the server spell the expressions, since it doesn't store them as they were written. That runs none of them
// on a row, and also shows whether the server accepts them.
func (t *table) normalize(ctx context.Context, f *feature) error {
	if len(f.Expressions) == 0 {
		return nil
	}

	var explained [1]struct{ Plan struct{ Output []string } }
	sql := "EXPLAIN (VERBOSE, FORMAT JSON) SELECT " + strings.Join(f.Expressions, ", ") + " FROM ONLY " + t.quoted + " WHERE false"
	if err := t.target.Conn().QueryRow(ctx, sql, pgx.QueryExecModeExec).Scan(&explained); err != nil {
		return err
	}

	f.Expressions = explained[0].Plan.Output
	return nil
}

// isRefusal reports whether the server has refused values or their types.
func isRefusal(err error) bool {
	return slices.ContainsFunc([]string{"22", "23", "428", "54"}, func(class string) bool { return strings.HasPrefix(postgres.Code(err), class) })
}

// takenNamesSQL lists the names that a new object must avoid. The names of constraints are valid only within their table.
const takenNamesSQL = `SELECT nspname AS schema, owner, name FROM (
		SELECT relnamespace, '', relname FROM pg_class UNION ALL SELECT typnamespace, '', typname FROM pg_type UNION ALL SELECT pronamespace, '', proname FROM pg_proc
		UNION ALL SELECT connamespace, conrelid::text, conname FROM pg_constraint) taken(oid, owner, name)
	JOIN pg_namespace USING (oid) WHERE nspname <> 'pg_catalog'`

// scopedName is a name in a schema, or in the table whose ID is Owner.
type scopedName struct{ Schema, Owner, Name string }

func (p *plan) readTakenNames(ctx context.Context) error {
	var names []scopedName
	err := postgres.QueryJSON(ctx, p.target.Conn(), &names, takenNamesSQL)
	for _, name := range names {
		p.isTaken[name] = true
	}

	return err
}

// claimName returns the name of a new feature, or a similar one that is free.
func (t *table) claimName(f feature) string {
	name := scopedName{Schema: t.Name.Schema, Name: f.Name}
	switch f.Kind {
	case kindDefault, kindComment:
		return f.Name
	case kindSequence:
		name.Name = t.Name.Table + "_" + f.Name + "_seq"
	case kindCheck, kindForeignKey:
		name.Owner = t.to.ID
	}

	for t.isTaken[name] || len(name.Name) > postgres.MaxNameBytes {
		name.Name = postgres.SpareName(name.Name, t.From.ID)
	}

	t.isTaken[name] = true
	return name.Name
}
