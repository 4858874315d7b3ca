package pgtarget

import (
	"context"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

const maxNameBytes = postgres.MaxNameBytes

func (s *session) Stage(ctx context.Context, table db.Staged) error {
	existing, err := s.Describe(ctx, table.Name)
	if err != nil {
		return err
	}

	widened, err := s.findWidened(ctx, table)
	if err != nil {
		return err
	}

	columns := make([]string, len(table.From.Columns))
	for i, column := range table.From.Columns {
		if err := s.prepareType(ctx, table.From, i, table.Lender(i) == ""); err != nil {
			return err
		}

		columns[i] = postgres.Quote(column.Name) + " " + s.usualType(table.From, i)
		if slices.Contains(widened, i) {
			columns[i] = postgres.Quote(column.Name) + " " + typeOf(table.From, i)
		} else if existing != nil && existing.Find(table.Lender(i)) >= 0 {
			columns[i] = postgres.Quote(column.Name) + " " + typeOf(existing, existing.Find(table.Lender(i)))
		}

		if !column.Nullable {
			columns[i] += notNullClause(table.Name.Table, column.Name)
		}
	}

	delete(s.plans, table.Staging)
	if err = s.exec(ctx); err == nil {
		err = s.createSchema(ctx, s.conn, s.Resolve(table.Staging).Schema)
	}

	if staging := s.quoted(table.Staging); err == nil {
		err = s.exec(ctx, "DROP TABLE IF EXISTS "+staging, "CREATE TABLE "+staging+" ("+strings.Join(columns, ", ")+")", postgres.RevokeDefaultsSQL(staging))
	}

	if err == nil && table.From.IsProtected && s.Choices.IsFull() {
		return s.Protect(ctx, table.Staging)
	}

	return s.WrapError("create "+table.Name.String(), err)
}

// notNullClause names the constraint. Version 18 would name it after the staging table, and earlier ones ignore the name.
func notNullClause(table, column string) string {
	if name := table + "_" + column + "_not_null"; len(name) <= maxNameBytes {
		return " CONSTRAINT " + postgres.Quote(name) + " NOT NULL"
	}

	return " NOT NULL"
}

func (s *session) Drop(ctx context.Context, staging db.Name) error {
	delete(s.plans, staging)
	return s.WrapError("drop "+staging.String(), s.exec(ctx, "DROP TABLE IF EXISTS "+s.quoted(staging)))
}

func (s *session) Reveal(ctx context.Context, table db.Staged) error {
	delete(s.plans, table.Staging)
	err := s.createIndexes(ctx, table, true)
	if err == nil {
		err = s.takeName(ctx, table.Name, "ALTER TABLE "+s.quoted(table.Staging)+" RENAME TO "+postgres.Quote(table.Name.Table))
	}

	if err == nil {
		err = s.exec(ctx, postgres.GrantDefaultsSQL(s.quoted(table.Name)))
	}

	return s.WrapError("publish "+table.Name.String(), err)
}
