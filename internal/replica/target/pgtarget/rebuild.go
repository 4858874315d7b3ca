package pgtarget

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

// reshaping gives a table other types or another key. It stays the same table, so its rights, indexes, triggers and
// policies stay too. The server refuses a step that one of them can't take.
type reshaping struct {
	db.Placement
	existing *postgres.Relation
	// retyped has the names of columns, and types their new types.
	retyped, types []string
	isRekeyed      bool
}

func (s *session) findExisting(ctx context.Context, name db.Name) (*postgres.Relation, error) {
	found, err := s.findRelation(ctx, name)
	if err == nil && found == nil {
		err = fault.Permanent(&db.MissingError{Table: name}, "")
	}

	return found, err
}

// statements discards the values of the retyped columns, or with isEmptied all rows.
func (r *reshaping) statements(isEmptied bool) (statements []string) {
	table, key := postgres.QuoteName(r.existing.FullName()), primaryKey(r.existing)
	alter := func(clause string) { statements = append(statements, "ALTER TABLE "+table+" "+clause) }
	if isEmptied {
		statements = append(statements, "TRUNCATE "+postgres.FromClause(targetTable(r.existing)))
	}

	constraint := ""
	if r.isRekeyed && key != nil {
		constraint = "CONSTRAINT " + postgres.Quote(key.Name) + " "
		alter("DROP CONSTRAINT " + postgres.Quote(key.Name))
		for _, name := range key.Columns {
			if at := r.From.Find(name); at < 0 || r.From.Columns[at].Nullable {
				alter("ALTER COLUMN " + postgres.Quote(name) + " DROP IDENTITY IF EXISTS")
				alter("ALTER COLUMN " + postgres.Quote(name) + " DROP NOT NULL")
			}
		}
	}

	var clauses []string
	for i, name := range r.retyped {
		if !isEmptied && r.existing.Attribute(name).NotNull {
			alter("ALTER COLUMN " + postgres.Quote(name) + " DROP NOT NULL")
		}

		clauses = append(clauses, "ALTER COLUMN "+postgres.Quote(name)+" TYPE "+r.types[i]+" USING NULL")
	}

	if len(clauses) > 0 {
		alter(strings.Join(clauses, ", "))
	}

	if r.isRekeyed && len(r.From.Key) > 0 {
		alter("ADD " + constraint + "PRIMARY KEY (" + postgres.QuoteColumns(r.From, r.From.Key) + ")")
	}

	return statements
}

// ExplainRebuild drops the rules that may not fit a new type. FinishingSteps adds those that the source has.
func (s *session) ExplainRebuild(ctx context.Context, table db.Placement, retyped []int, isRekeyed bool) ([]string, error) {
	existing, err := s.findExisting(ctx, table.Name)
	if err != nil {
		return nil, err
	}

	r := &reshaping{Placement: table, existing: existing, isRekeyed: isRekeyed}
	isEmptied := isRekeyed
	for _, i := range retyped {
		if err := s.prepareType(ctx, table.From, i, true); err != nil {
			return nil, err
		}

		name := table.From.Columns[i].Name
		r.retyped, r.types = append(r.retyped, name), append(r.types, s.usualType(table.From, i))
		isEmptied = isEmptied || slices.ContainsFunc(existing.Indexes, func(index postgres.Index) bool {
			return (index.IsPrimary || index.IsIdentity) && slices.Contains(index.Columns, name)
		})
	}

	dropViews, createViews, viewsErr := s.findDependents(ctx, viewsSQL, table.Name, r.retyped, isRekeyed)
	dropKeys, _, keysErr := s.findDependents(ctx, foreignKeysSQL, table.Name, r.retyped, isEmptied)
	dropRules, _, rulesErr := s.findDependents(ctx, rulesSQL, table.Name, r.retyped, false)
	return slices.Concat([]string{"BEGIN"}, dropViews, dropKeys, dropRules, r.statements(isEmptied), createViews, []string{"COMMIT"}),
		s.WrapError("describe "+table.Name.String(), cmp.Or(viewsErr, keysErr, rulesErr))
}

func (s *session) Rebuild(ctx context.Context, table db.Staged) error {
	if err := s.prepareAlter(ctx); err != nil {
		return err
	}

	r, err := s.planRebuild(ctx, table)
	if err != nil {
		return err
	}

	dropViews, createViews, viewsErr := s.findDependents(ctx, viewsSQL, table.Name, r.retyped, r.isRekeyed)
	dropKeys, createKeys, keysErr := s.findDependents(ctx, foreignKeysSQL, table.Name, r.retyped, true)
	save, refill := s.refillStatements(table, r.existing)
	if err = cmp.Or(viewsErr, keysErr); err == nil {
		err = s.reshape(ctx, table.Name, slices.Concat(dropViews, dropKeys, save, r.statements(true), refill, createKeys, createViews))
	}

	if err == nil {
		err = s.addMissingIndexes(ctx, table, r.existing)
	}

	return s.WrapError("rebuild "+table.Name.String(), err)
}

func (s *session) planRebuild(ctx context.Context, table db.Staged) (*reshaping, error) {
	existing, err := s.findExisting(ctx, table.Name)
	if err != nil {
		return nil, err
	}

	staging, err := s.findExisting(ctx, table.Staging)
	if err != nil {
		return nil, err
	}

	has, wanted := targetTable(existing), targetTable(staging)
	r := &reshaping{Placement: table.Placement, existing: existing, isRekeyed: postgres.QuoteColumns(has, has.Key) != postgres.QuoteColumns(wanted, wanted.Key)}
	for _, column := range table.From.Columns {
		if next := typeOf(wanted, wanted.Find(column.Name)); next != typeOf(has, has.Find(column.Name)) {
			r.retyped, r.types = append(r.retyped, column.Name), append(r.types, next)
		}
	}

	return r, nil
}

// refill empties a table and fills it again. insert serves if the table has no columns of its own.
func (s *session) refill(ctx context.Context, table db.Staged, empty, insert string) error {
	existing, err := s.findExisting(ctx, table.Name)
	if err != nil {
		return err
	}

	if save, refill := s.refillStatements(table, existing); save != nil {
		return s.exec(ctx, slices.Concat(save, []string{empty}, refill)...)
	}

	return s.exec(ctx, empty, insert)
}

// refillStatements returns those that save the columns which only the table has, and those that insert the new rows.
// A row gets its saved values back if its former key has the same text.
func (s *session) refillStatements(table db.Staged, existing *postgres.Relation) (save, refill []string) {
	isGenerated := func(i int) bool { return existing.Attribute(table.From.Columns[i].Name).Generated }
	columns := postgres.QuoteColumns(table.From, slices.DeleteFunc(postgres.AllColumns(table.From), isGenerated))
	insert := func(columns, rest string) string {
		return "INSERT INTO " + s.quoted(table.Name) + " (" + columns + ") OVERRIDING SYSTEM VALUE SELECT " + columns +
			" FROM (SELECT " + postgres.QuoteColumns(table.From, postgres.AllColumns(table.From)) + " FROM " + s.quoted(table.Staging) + ") copied" + rest
	}

	own := ""
	for _, column := range existing.Attributes {
		if table.From.Find(column.Name) < 0 && !column.Generated {
			own += ", " + postgres.Quote(column.Name)
		}
	}

	key := primaryKey(existing)
	if own == "" || key == nil || slices.ContainsFunc(key.Columns, func(name string) bool { return table.From.Find(name) < 0 }) {
		if own != "" {
			s.Log.Warn("columns that only the target has lose their values, since no key finds their rows", "table", table.Name.String(), "columns", own[2:])
		}

		return nil, []string{insert(columns, "")}
	}

	saved := s.quoted(db.Name{Schema: table.Staging.Schema, Table: table.Staging.Table + "_own"})
	keyText := "ROW(" + strings.Join(lists.Map(key.Columns, func(name string) string { return postgres.Quote(name) }), ", ") + ")::text"
	return []string{"CREATE UNLOGGED TABLE " + saved + " AS SELECT " + keyText + " AS __mqb_key" + own + " FROM " + postgres.FromClause(targetTable(existing))}, []string{
		insert(columns+own, " JOIN "+saved+" ON __mqb_key = "+keyText),
		insert(columns, " WHERE NOT EXISTS (SELECT FROM "+saved+" WHERE __mqb_key = "+keyText+")"),
		"DROP TABLE " + saved,
	}
}

// addMissingIndexes creates the indexes that the source has got or redefined since the table was created.
func (s *session) addMissingIndexes(ctx context.Context, table db.Staged, existing *postgres.Relation) error {
	missing := *table.From
	missing.Indexes = nil
	for _, index := range table.From.Indexes {
		index.Name = index.TargetName()
		names := indexNames(table.Placement, index.Name)
		if !slices.ContainsFunc(existing.Indexes, func(has postgres.Index) bool {
			return slices.Contains(names[:], has.Name) || !has.IsPrimary && has.Columns != nil && slices.Equal(has.Columns, index.Columns)
		}) {
			missing.Indexes = append(missing.Indexes, index)
		}
	}

	table.From, table.Staging = &missing, table.Name
	if err := s.createIndexes(ctx, table, false); err != nil {
		return err
	}

	return s.createIndexes(ctx, table, true)
}

// refusalClasses begin the SQLSTATEs with which a view, an index or a constraint refuses a new definition.
var refusalClasses = []string{"0A", "22", "23", "2B", "42"}

// reshape runs statements one by one, so that an error can name the one that a user's object has refused.
func (s *session) reshape(ctx context.Context, table db.Name, statements []string) error {
	for _, sql := range statements {
		err := s.exec(ctx, sql)
		if refusal, ok := errors.AsType[*pgconn.PgError](err); ok && slices.Contains(refusalClasses, refusal.Code[:2]) {
			if refusal.Code[:2] == "0A" || refusal.Code[:2] == "2B" { // other details quote rows
				err = fmt.Errorf("%w: %s", err, refusal.Detail)
			}

			return fault.Permanent(fmt.Errorf("target: %s can't get its new definition without losing something that was added to it: %.200s: %w", table, strings.Join(strings.Fields(sql), " "), err),
				"drop the view, index or constraint that needs the old one, or let the sync's role own it; the table is unchanged")
		} else if err != nil {
			return err
		}
	}

	return nil
}
