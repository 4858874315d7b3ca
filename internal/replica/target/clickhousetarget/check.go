package clickhousetarget

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// Check implements db.Target.
func (t *target) Check(ctx context.Context, tables []db.Placement) ([]db.Problem, error) {
	problems, err := t.checkDatabases(ctx, tables)
	if err != nil {
		return nil, wrapError("check the databases", err)
	}

	term, err := t.readTerm(ctx)
	if err != nil && clickhouse.Code(err) != codeAccessDenied {
		return nil, wrapError("read the state", err)
	}

	// Looking for the rows of another sync reads whole tables, so only the first run does it. Later, another key
	// may be a change that the engine is going to follow.
	isFirstRun := err == nil && term == 0
	for _, placement := range tables {
		existing, err := t.readTable(ctx, placement.Name)
		found := t.checkTable(placement, existing)
		if err == nil && existing != nil && found == nil && isFirstRun {
			if found = t.checkKey(placement, existing); found == nil {
				found, err = t.checkVersions(ctx, placement.Name, 0)
			}
		}

		switch {
		case clickhouse.Code(err) == codeAccessDenied:
			found = append(found, t.unchecked("table "+placement.Name.String(), "SELECT ON "+t.quoteTable(placement.Name)))
		case err != nil:
			return nil, wrapError("check table "+placement.Name.String(), err)
		case existing != nil && found == nil:
			found = t.checkMerges(placement.Name, placement.From, existing.engine)
		}

		problems = append(problems, found...)
	}

	policies, err := t.checkPolicies(ctx, tables)
	return append(problems, policies...), wrapError("check the row policies", err)
}

func (t *target) user() string { return cmp.Or(t.client.User, "default") }

func (t *target) grantSQL(right string) string {
	return "GRANT " + right + " TO " + clickhouse.QuoteName(t.user()) + ";"
}

// unchecked is the warning for a check that needs another right.
func (t *target) unchecked(what, right string) db.Problem {
	return db.Problem{What: "mqb can't check the target's " + what + ", because the user " + t.user() + " lacks a right", Fix: t.grantSQL(right), IsWarning: true}
}

func (t *target) checkDatabases(ctx context.Context, tables []db.Placement) (problems []db.Problem, err error) {
	databases := []string{t.database}
	for _, placement := range tables {
		if database := t.databaseOf(placement.Name); !slices.Contains(databases, database) {
			databases = append(databases, database)
		}
	}

	rights := []string{"SELECT ON system.processes"} // for EndSessions
	for _, database := range databases {
		exists, err := t.hasDatabase(ctx, database)
		if err != nil {
			return nil, err
		}

		rights = append(rights, "SELECT, INSERT, ALTER TABLE, CREATE TABLE, DROP TABLE ON "+clickhouse.QuoteName(database)+".*")
		if !exists && database == t.database {
			problems = append(problems, db.Problem{What: "the database " + database + " doesn't exist", Fix: "CREATE DATABASE " + clickhouse.QuoteName(database) + ";"})
		} else if !exists {
			rights = append(rights, "CREATE DATABASE ON "+clickhouse.QuoteName(database)+".*")
		}
	}

	missing, err := t.checkRights(ctx, rights)
	return append(problems, missing...), err
}

func (t *target) checkRights(ctx context.Context, rights []string) (problems []db.Problem, err error) {
	for _, right := range rights {
		granted, err := t.queryNumber(ctx, "CHECK GRANT "+right)
		switch {
		case clickhouse.Code(err) == codeSyntax: // the statement is new in 24.12
			return []db.Problem{{What: "the rights of the user " + t.user() + " were not checked, because the target is too old to tell them", Fix: "-- It needs " + strings.Join(rights, ", and ") + ".", IsWarning: true}}, nil
		case err != nil:
			return nil, err
		case granted == 0:
			problems = append(problems, db.Problem{What: "the user " + t.user() + " lacks " + right, Fix: t.grantSQL(right)})
		}
	}

	return problems, nil
}

// checkTable returns what keeps a table from getting each row once. existing may be nil.
func (t *target) checkTable(placement db.Placement, existing *table) (problems []db.Problem) {
	from := placement.From
	for _, own := range []string{versionColumn, deletedColumn} {
		if from.Find(own) >= 0 {
			problems = append(problems, db.Problem{
				What: fmt.Sprintf("table %s has a column %s, which mqb needs for itself", from.Name, own),
				Fix:  "-- Rename the column in the source, or exclude it.",
			})
		}
	}

	if len(from.Key) == 0 {
		return append(problems, db.Problem{
			What: fmt.Sprintf("table %s has no key, so ClickHouse can't tell a repeated insert from a new row", from.Name),
			Fix:  fmt.Sprintf("-- Give %s a primary key in the source, or exclude the table.", from.Name),
		})
	}

	if existing != nil && !existing.isReplacing() {
		problems = append(problems, db.Problem{What: fmt.Sprintf("table %s is not a %s", placement.Name, engine), Fix: t.moveAside(placement.Name), SpoilsRows: true})
	}

	return problems
}

func (t *target) checkKey(placement db.Placement, existing *table) []db.Problem {
	if existing.hasKeyOf(placement.From) {
		return nil
	}

	return []db.Problem{{
		What: fmt.Sprintf("table %s is ordered by (%s), but the key of the source is (%s)", placement.Name, cmp.Or(strings.Join(existing.engine.KeyColumns(), ", "), strings.Join(existing.engine.SortingKey, "")), keyNames(placement.From)),
		Fix:  t.moveAside(placement.Name),
	}}
}

// moveAside returns a statement after which the sync creates a table itself.
func (t *target) moveAside(name db.Name) string {
	return "RENAME TABLE " + t.quoteTable(name) + " TO " + t.quoteTable(db.Name{Schema: name.Schema, Table: name.Table + "_old"}) + ";"
}

func (t *table) isReplacing() bool {
	version, deleted := t.engine.ReplacingColumns()
	return t.engine.IsReplacing() && version == versionColumn && deleted == deletedColumn
}

func (t *table) hasKeyOf(from *db.Table) bool {
	key := t.key()
	return len(key) == len(from.Key) && !slices.ContainsFunc(from.Key, func(column int) bool {
		return !slices.Contains(key, findColumn(t.columns, from.Columns[column].Name))
	})
}

// checkVersions finds rows that a term couldn't replace. They remain from a sync whose state is gone.
func (t *target) checkVersions(ctx context.Context, name db.Name, term uint64) ([]db.Problem, error) {
	version, err := t.highestVersion(ctx, name)
	if err != nil || version>>counterBits <= term {
		return nil, err
	}

	return []db.Problem{{
		What: fmt.Sprintf("table %s has rows of another sync, whose versions would hide the new ones", name),
		Fix:  t.moveAside(name),
	}}, nil
}

// refuse returns the first of some problems as an error, or nil.
func refuse(problems []db.Problem) error {
	if len(problems) == 0 {
		return nil
	}

	return fault.Permanent(errors.New(problems[0].What), strings.TrimPrefix(problems[0].Fix, "-- "))
}
