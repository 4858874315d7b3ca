package sqltarget

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/fault"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/message"
)

// SQLite can change a type or a key only by copying the table. This is the name of the copy.
const rebuiltTable = db.OwnPrefix + "rebuilt"

var (
	_ db.Rebuilder = (*sqliteSession)(nil)
	_ db.Purger    = (*sqliteSession)(nil)
)

// Rebuild implements db.Rebuilder.
func (s *sqliteSession) Rebuild(ctx context.Context, staged db.Staged) error {
	return s.changeSchema(ctx, "rebuild table", staged.Name, func() error {
		r, err := s.planRebuild(ctx, staged)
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

		fill := s.fillStatements(r, staged.Staging, db.Name{Table: rebuiltTable}, func(former *column, _ db.Column) string {
			return fmt.Sprintf("copied.%s = former.%[1]s AND CAST(copied.%[1]s AS text) = CAST(former.%[1]s AS text)", former.quoted)
		})
		if err := s.exec(ctx, swapStatements(r, definition, nil, fill...)...); err != nil {
			return err
		}

		for _, dependent := range dependents {
			if err := s.exec(ctx, dependent.SQL); err != nil {
				return fmt.Errorf("keep the %s %s: %w", dependent.Kind, dependent.Name, err)
			}
		}

		return nil
	})
}

// checkChildren refuses to replace a key that foreign keys may need.
func (s *sqliteSession) checkChildren(ctx context.Context, r *reshaping) error {
	if !r.isRekeyed || len(r.existing.primaryKey()) == 0 {
		return nil
	}

	children, err := dial.ReadChildren(ctx, s, flatName(r.existing.name))
	if len(children) > 0 {
		return fault.Permanent(fmt.Errorf("its key changes, and a foreign key of %s refers to it", strings.Join(children, ", ")), "remove that foreign key")
	}

	return err
}

// ExplainRebuild implements db.Rebuilder.
func (s *sqliteSession) ExplainRebuild(ctx context.Context, placed db.Placement, retyped []int, isRekeyed bool) ([]string, error) {
	r, err := s.planRetyping(ctx, placed, retyped, isRekeyed)
	if err != nil {
		return nil, s.wrap(err, "describe table", placed.Name)
	}

	definition, dependents, err := s.reshape(ctx, r)
	if err != nil {
		return nil, s.wrap(err, "describe table", placed.Name)
	}

	// Other columns take values of any type.
	var fill []string
	if !r.touchesKey() && !definition.hasOption("STRICT") {
		fill = append(fill, "INSERT OR IGNORE "+copyClause(r))
	}

	return slices.Concat([]string{"PRAGMA foreign_keys = OFF", "BEGIN IMMEDIATE"}, swapStatements(r, definition, dependents, fill...), []string{"COMMIT"}), nil
}

func (s *sqliteSession) planRetyping(ctx context.Context, placed db.Placement, retyped []int, isRekeyed bool) (*reshaping, error) {
	return s.planExplained(ctx, placed, retyped, isRekeyed, func(i int) db.Column {
		return db.Column{Column: dial.DescribeColumn("", sqliteTypeOf(placed.From, i))}
	})
}

// changeTypeStatements give a column another type, and keep the rows.
func (s *sqliteSession) changeTypeStatements(ctx context.Context, placed db.Placement, i int) ([]string, error) {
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

func copyClause(r *reshaping) string {
	return fmt.Sprintf("INTO %s (%s) SELECT %[2]s FROM %s", rebuiltTable, r.existing.storedColumns(), r.existing.quoted)
}

// reshape returns the new definition of a table, and its indexes and triggers.
func (s *sqliteSession) reshape(ctx context.Context, r *reshaping) (*tableDefinition, []dial.Object, error) {
	created, dependents, err := dial.ReadDefinition(ctx, s, "", flatName(r.existing.name))
	if err != nil {
		return nil, nil, err
	}

	definition := parseDefinition(created.SQL)
	if definition == nil || len(definition.items) < len(r.existing.columns) {
		return nil, nil, fault.Permanent(errors.New("it is not an ordinary table"), "create it again with the types and the key of the source")
	}

	for i, present := range r.existing.columns {
		if r.isRelaxed(present.Name) {
			definition.items[i] = definition.items[i].without("NOT", "NULL")
		}

		if typ, ok := r.retyped[present.Name]; ok {
			definition.items[i] = definition.items[i].withType(dial.TypeOf(s.system, typ.Column))
			if typ.Type == message.TypeBool || typ.Type == message.TypeUnknown { // a strict table has no such types
				definition.removeOption("STRICT")
			}
		}
	}

	switch key := r.existing.primaryKey(); {
	case r.isRekeyed:
		definition.setKey(r.newKey())
	case len(key) == 1 && r.isRetyped(key[0]): // AUTOINCREMENT is only for integers
		definition.setKey(key)
	}

	return definition, dependents, nil
}

// swapStatements create a table, fill it, and put it in the place of the existing one.
func swapStatements(r *reshaping, definition *tableDefinition, dependents []dial.Object, fill ...string) []string {
	return slices.Concat(
		[]string{"CREATE TABLE " + rebuiltTable + " " + definition.String()}, fill,
		[]string{"DROP TABLE " + r.existing.quoted}, renameQuietly(rebuiltTable, r.existing.quoted),
		lists.Map(dependents, func(dependent dial.Object) string { return dependent.SQL }))
}
