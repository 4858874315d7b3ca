package sqlitetarget

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
	"github.com/mqbridge/mqb/message"
)

// SQLite can change a type or a key only by copying the table. This is the name of the copy.
const rebuiltTable = db.OwnPrefix + "rebuilt"

var (
	_ db.Rebuilder = (*session)(nil)
	_ db.Purger    = (*session)(nil)
)

// Rebuild implements db.Rebuilder.
func (s *session) Rebuild(ctx context.Context, staged db.Staged) error {
	return s.changeSchema(ctx, "rebuild table", staged.Name, func() error {
		r, err := s.PlanRebuild(ctx, staged)
		if err != nil {
			return err
		}

		if err := s.checkChildren(ctx, r); err != nil {
			return err
		}

		definition, dependents, err := s.reshape(ctx, r)
		if err != nil {
			return err
		}

		fill := s.FillStatements(r, staged.Staging, db.Name{Table: rebuiltTable}, func(former *sqltarget.Column, _ db.Column) string {
			return fmt.Sprintf("copied.%s = former.%[1]s AND CAST(copied.%[1]s AS text) = CAST(former.%[1]s AS text)", former.Quoted)
		})
		if err := s.Exec(ctx, swapStatements(r, definition, nil, fill...)...); err != nil {
			return err
		}

		for _, dependent := range dependents {
			if err := s.Exec(ctx, dependent.SQL); err != nil {
				return fmt.Errorf("keep the %s %s: %w", dependent.Kind, dependent.Name, err)
			}
		}

		return nil
	})
}

// checkChildren refuses to replace a key that foreign keys may need.
func (s *session) checkChildren(ctx context.Context, r *sqltarget.Reshaping) error {
	if !r.IsRekeyed || len(r.Existing.PrimaryKey()) == 0 {
		return nil
	}

	children, err := sqlite.ReadChildren(ctx, s, sqltarget.FlatName(r.Existing.Name))
	if len(children) > 0 {
		return fault.Permanent(fmt.Errorf("its key changes, and a foreign key of %s refers to it", strings.Join(children, ", ")), "remove that foreign key")
	}

	return err
}

// ExplainRebuild implements db.Rebuilder.
func (s *session) ExplainRebuild(ctx context.Context, placed db.Placement, retyped []int, isRekeyed bool) ([]string, error) {
	r, err := s.planRetyping(ctx, placed, retyped, isRekeyed)
	if err != nil {
		return nil, s.Wrap(err, "describe table", placed.Name)
	}

	definition, dependents, err := s.reshape(ctx, r)
	if err != nil {
		return nil, s.Wrap(err, "describe table", placed.Name)
	}

	// Other columns take values of any type.
	var fill []string
	if !r.TouchesKey() && !definition.hasOption("STRICT") {
		fill = append(fill, "INSERT OR IGNORE "+copyClause(r))
	}

	return slices.Concat([]string{"PRAGMA foreign_keys = OFF", "BEGIN IMMEDIATE"}, swapStatements(r, definition, dependents, fill...), []string{"COMMIT"}), nil
}

func (s *session) planRetyping(ctx context.Context, placed db.Placement, retyped []int, isRekeyed bool) (*sqltarget.Reshaping, error) {
	return s.PlanExplained(ctx, placed, retyped, isRekeyed, func(i int) db.Column {
		return db.Column{Column: sqlite.DescribeColumn("", sqliteTypeOf(placed.From, i))}
	})
}

// changeTypeStatements give a column another type, and keep the rows.
func (s *session) changeTypeStatements(ctx context.Context, placed db.Placement, i int) ([]string, error) {
	r, err := s.planRetyping(ctx, placed, []int{i}, false)
	if err != nil {
		return nil, err
	}

	definition, dependents, err := s.reshape(ctx, r)
	if err != nil {
		return nil, err
	}

	return swapStatements(r, definition, dependents, "INSERT "+copyClause(r)), nil
}

func copyClause(r *sqltarget.Reshaping) string {
	return fmt.Sprintf("INTO %s (%s) SELECT %[2]s FROM %s", rebuiltTable, r.Existing.StoredColumns(), r.Existing.Quoted)
}

// reshape returns the new definition of a table, and its indexes and triggers.
func (s *session) reshape(ctx context.Context, r *sqltarget.Reshaping) (*tableDefinition, []sqlite.Object, error) {
	created, dependents, err := sqlite.ReadDefinition(ctx, s, "", sqltarget.FlatName(r.Existing.Name))
	if err != nil {
		return nil, nil, err
	}

	definition := parseDefinition(created.SQL)
	if definition == nil || len(definition.items) < len(r.Existing.Columns) {
		return nil, nil, fault.Permanent(errors.New("it is not an ordinary table"), "create it again with the types and the key of the source")
	}

	for i, present := range r.Existing.Columns {
		if r.IsRelaxed(present.Name) {
			definition.items[i] = definition.items[i].without("NOT", "NULL")
		}

		if typ, ok := r.Retyped[present.Name]; ok {
			definition.items[i] = definition.items[i].withType(sqlite.TypeOf(s.System, typ.Column))
			if typ.Type == message.TypeBool || typ.Type == message.TypeUnknown { // a strict table has no such types
				definition.removeOption("STRICT")
			}
		}
	}

	switch key := r.Existing.PrimaryKey(); {
	case r.IsRekeyed:
		definition.setKey(r.NewKey())
	case len(key) == 1 && r.IsRetyped(key[0]): // AUTOINCREMENT is only for integers
		definition.setKey(key)
	}

	return definition, dependents, nil
}

// swapStatements create a table, fill it, and put it in the place of the existing one.
func swapStatements(r *sqltarget.Reshaping, definition *tableDefinition, dependents []sqlite.Object, fill ...string) []string {
	return slices.Concat(
		[]string{"CREATE TABLE " + rebuiltTable + " " + definition.String()}, fill,
		[]string{"DROP TABLE " + r.Existing.Quoted}, renameQuietly(rebuiltTable, r.Existing.Quoted),
		lists.Map(dependents, func(dependent sqlite.Object) string { return dependent.SQL }))
}
