package pgtarget

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/message"
)

func (s *session) Explain(table db.Placement, change db.Alteration) string {
	alter := "ALTER TABLE " + s.quoted(table.Name)
	switch change.Kind {
	case db.AllowNull:
		return alter + " ALTER COLUMN " + postgres.Quote(change.Name) + " DROP NOT NULL"
	case db.DropIndex:
		return "DROP INDEX " + postgres.Quote(s.Resolve(table.Name).Schema, indexNames(table, change.Name)[0])
	case db.RenameTable:
		return "ALTER TABLE " + s.quoted(db.Name{Schema: table.Name.Schema, Table: change.Name}) + " RENAME TO " + postgres.Quote(table.Name.Table)
	}

	described := &table.From.Columns[change.Column]
	column := postgres.Quote(described.Name)
	switch change.Kind {
	case db.RenameColumn:
		return alter + " RENAME COLUMN " + postgres.Quote(change.Name) + " TO " + column
	case db.AddColumn:
		return alter + " ADD COLUMN " + column + " " + s.usualType(table.From, change.Column)
	}

	return alter + " ALTER COLUMN " + column + " TYPE " + s.usualType(table.From, change.Column)
}

// ancestorSQL finds the table from which $1 inherits the column $2, or $1 itself. The server alters the column only there.
const ancestorSQL = `WITH RECURSIVE line(oid, depth) AS (SELECT $1::text::regclass::oid, 0
		UNION ALL SELECT inhparent, depth + 1 FROM line JOIN pg_inherits ON inhrelid = oid JOIN pg_attribute ON attrelid = inhparent AND attname = $2)
	SELECT nspname::text, relname::text FROM line JOIN pg_class USING (oid) JOIN pg_namespace n ON n.oid = relnamespace ORDER BY depth DESC LIMIT 1`

func (s *session) Alter(ctx context.Context, table db.Placement, change db.Alteration) (err error) {
	if err := s.prepareAlter(ctx); err != nil {
		return err
	}

	if change.Kind == db.RenameColumn || change.Kind == db.ChangeType {
		heir := s.quoted(table.Name)
		if err := s.conn.QueryRow(ctx, ancestorSQL, heir, change.Name).Scan(&table.Name.Schema, &table.Name.Table); err != nil {
			return s.WrapError("describe "+table.Name.String(), err)
		}

		// The ancestor may have its new column already, and would lose it.
		if ancestor := s.quoted(table.Name); change.FreesName && ancestor != heir {
			return fault.Permanent(fmt.Errorf("the source has replaced column %s, which %s inherits from %s in the target", change.Name, heir, ancestor),
				"in the target, detach it from its parent with ALTER TABLE "+heir+" NO INHERIT PARENT")
		}
	}

	sql := s.Explain(table, change)
	switch change.Kind {
	case db.AddColumn:
		err = s.addColumn(ctx, table, change.Column, sql)
	case db.ChangeType:
		err = s.changeType(ctx, table, change.Column, sql)
	case db.DropIndex:
		err = s.dropIndex(ctx, table, change.Name)
	case db.RenameTable:
		err = s.takeName(ctx, table.Name, sql)
	default:
		err = s.exec(ctx, sql)
	}

	return s.WrapError(sql, err)
}

// addColumn gives the existing rows their value with a default, which rewrites none of them.
func (s *session) addColumn(ctx context.Context, table db.Placement, column int, sql string) error {
	if err := s.prepareType(ctx, table.From, column, true); err != nil {
		return err
	}

	added := &table.From.Columns[column]
	if added.Fill == nil {
		return s.exec(ctx, sql)
	}

	// The type of the new column is known once it exists.
	if err := s.exec(ctx, "SAVEPOINT attempt", sql); err != nil {
		return err
	}

	probe, err := s.Describe(ctx, table.Name)
	if err != nil {
		return err
	}

	text, err := s.builder.textOf(newField(table.From, column, probe), added.Fill)
	if err != nil {
		return err
	}

	if text == nil { // a zero date
		return s.exec(ctx, "RELEASE attempt")
	}

	return s.exec(ctx, "ROLLBACK TO attempt", "RELEASE attempt", sql+" DEFAULT "+postgres.QuoteText(string(text)),
		"ALTER TABLE "+s.quoted(table.Name)+" ALTER COLUMN "+postgres.Quote(added.Name)+" DROP DEFAULT")
}

func (s *session) changeType(ctx context.Context, table db.Placement, column int, sql string) error {
	if err := s.prepareType(ctx, table.From, column, true); err != nil {
		return err
	}

	existing, err := s.Describe(ctx, table.Name)
	if err != nil || s.Holds(table.From, column, &existing.Columns[existing.Find(table.From.Columns[column].Name)]) {
		return err // only labels were missing
	}

	changed := &table.From.Columns[column]
	if len(db.LabelsOf(&changed.Column)) > 0 && table.From.System == message.SystemPostgres { // there is no cast between two enums
		sql += " USING " + postgres.Quote(changed.Name) + "::text::" + postgres.DetailsOf(table.From, column).Cast
	}

	if has := &existing.Columns[existing.Find(changed.Name)].Column; table.From.System == message.SystemMySQL {
		wider := s.usualType(table.From, column)
		if has.Type == message.TypeInterval { // a time would drop its days
			wider = typeOf(table.From, column)
		}

		sql = s.widenSQL(table.Name, has, wider)
	}

	dropViews, createViews, err := s.findDependents(ctx, viewsSQL, table.Name, []string{changed.Name}, false)
	if err != nil {
		return err
	}

	return s.reshape(ctx, table.Name, slices.Concat(dropViews, []string{sql}, createViews))
}
