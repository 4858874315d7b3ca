package pgsource

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// findUnlogged says which changes of a table the log lacks, or returns nil.
func (s *source) findUnlogged(table *postgres.Relation) *db.Problem {
	var causes, fixes []string
	for _, leaf := range table.Leaves {
		if leaf.IsUnlogged {
			causes = []string{"has an unlogged partition, whose changes are not synced"}
			fixes = append(fixes, "ALTER TABLE "+leaf.QuotedName+" SET LOGGED;")
		}
	}

	if !table.LogsUpdates() {
		causes = append(causes, "has no usable key, so only its inserts are synced, and not its updates and deletes")
		fixes = append(fixes, cmp.Or(s.identitySQL(table), s.keyAdvice(table)))
	}

	if len(causes) == 0 {
		return nil
	}

	return &db.Problem{What: table.FullName().String() + " " + strings.Join(causes, "; it also "), Fix: strings.Join(fixes, " "), IsWarning: true}
}

func (s *source) keyAdvice(table *postgres.Relation) string {
	if table.IsPartitioned && !s.Choices.IsFull() {
		return "-- Add a primary key. A move within PostgreSQL can do without one if it has --schema full."
	}

	return "-- Add a primary key."
}

// identitySQL returns the statements after which the log has the updates and deletes of a table, or "" if it needs a key.
func (s *source) identitySQL(table *postgres.Relation) string {
	alter := "ALTER TABLE " + postgres.QuoteName(table.FullName()) + " REPLICA IDENTITY "
	keys := slices.DeleteFunc(slices.Clone(table.Indexes), func(index postgres.Index) bool {
		return !index.IsUnique || index.IsLate || index.Columns == nil || slices.ContainsFunc(index.Columns, func(name string) bool {
			column := table.Attribute(name)
			return !column.NotNull || !s.isSynced(table, *column)
		})
	})

	switch {
	case slices.ContainsFunc(keys, func(index postgres.Index) bool { return index.IsPrimary }):
		return defaultIdentitySQL(table, alter)
	case table.MayPublishLeaves:
		return fullIdentitySQL(table, alter)
	case table.IsPartitioned:
		return ""
	case len(keys) > 0:
		narrowest := slices.MinFunc(keys, func(a, b postgres.Index) int { return len(a.Columns) - len(b.Columns) })
		return alter + "USING INDEX " + postgres.Quote(narrowest.Name) + ";"
	case table.HasVirtualColumn():
		return ""
	}

	return alter + "FULL;"
}

func defaultIdentitySQL(table *postgres.Relation, alter string) string {
	var statements []string
	if table.Identity != "d" && (table.Identity != "f" || table.HasVirtualColumn()) {
		statements = append(statements, alter+"DEFAULT;")
	}

	for _, leaf := range table.Leaves {
		if !leaf.LogsKey {
			statements = append(statements, "ALTER TABLE "+leaf.QuotedName+" REPLICA IDENTITY DEFAULT;")
		}
	}

	return strings.Join(statements, " ")
}

func fullIdentitySQL(table *postgres.Relation, alter string) string {
	var statements []string
	if table.Identity != "f" {
		statements = append(statements, alter+"FULL;")
	}

	for _, leaf := range table.Leaves {
		if !leaf.LogsWholeRows {
			statements = append(statements, "ALTER TABLE "+leaf.QuotedName+" REPLICA IDENTITY FULL;")
		}
	}

	return strings.Join(statements, " ")
}

// setIdentity makes the log have the updates of a table, and returns its storage afterwards. A table that is in use
// stays as it is.
func (s *source) setIdentity(ctx context.Context, conn *pgx.Conn, table *db.Table) (stored postgres.Storage, err error) {
	found, err := postgres.ReadRelations(ctx, conn, s.catalogQuery(postgres.OIDOf(table)))
	if err != nil || len(found) == 0 {
		return stored, err
	}

	sql, stored := s.identitySQL(found[0]), found[0].FullStorage()
	if sql == "" || stored.LogsUpdates {
		return stored, nil
	}

	switch _, err = conn.Exec(ctx, tryLockSQL(table, "ACCESS EXCLUSIVE")+sql); {
	case err == nil:
		s.Log.Info("the replica identity of a table was set in the source", "statement", sql)
		if found, err = postgres.ReadRelations(ctx, conn, s.catalogQuery(postgres.OIDOf(table))); len(found) > 0 {
			stored = found[0].FullStorage()
		}

		return stored, err
	case hasYielded(err):
		s.Log.Warn("a table is in use, so its replica identity was not set (run the statement, or start the sync again)", "statement", sql)
		return stored, nil
	case postgres.Code(err) == postgres.CodeNoRights:
		return stored, fmt.Errorf("set the replica identity of %s: %w", table.Name, err)
	}

	// A migration may have come in between.
	return stored, &fault.Error{Class: fault.ClassRetryable, Err: fmt.Errorf("source: set the replica identity of %s: %w", table.Name, err)}
}
