package sqltarget

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/sqlite"
)

func (s *sqliteSession) describe(ctx context.Context, name db.Name) (*table, error) {
	if !s.isWriting() && s.target.isMissing() {
		return nil, nil
	}

	found, err := dial.ReadTable(ctx, s, "", flatName(name))
	if found == nil {
		return nil, err
	}

	t := &table{name: name, quoted: s.quoteTable(name)}
	for _, read := range found.Columns {
		read.Nullable, read.Spelling = !read.IsRequired && !slices.Contains(found.Key, read.Name), spellingOf(read.Type)
		t.columns = append(t.columns, column{Column: db.Column{Column: read.Column}, quoted: s.QuoteName(read.Name), compared: s.QuoteName(read.Name), isComputed: read.IsComputed})
	}

	for _, read := range found.Indexes {
		t.indexes = append(t.indexes, index{name: read.Name, isPrimary: read.IsPrimary, isUnique: read.IsUnique, columns: read.Columns, isPartial: read.IsPartial || read.Collated != nil})
		for _, collated := range read.Collated {
			t.find(collated).compared = s.QuoteName(collated) + " COLLATE BINARY"
		}
	}

	return t, nil
}

func (s *sqliteSession) isView(ctx context.Context, name db.Name) (bool, error) {
	found, _, err := dial.ReadDefinition(ctx, s, "", flatName(name))
	return found.Kind == "view", err
}

func sqliteTypeOf(from *db.Table, i int) string {
	return dial.TypeOf(from.System, from.Columns[i].Column)
}

// Holds compares what matters in SQLite, which is the kind of a type.
func (s *sqliteSession) Holds(from *db.Table, i int, existing *db.Column) bool {
	return dial.DescribeColumn("", sqliteTypeOf(from, i)).Type == existing.Type
}

// changeSchema runs a function with the write lock, so that what it reads about tables stays true.
func (s *sqliteSession) changeSchema(ctx context.Context, action string, name db.Name, change func() error) error {
	clear(s.plans)
	err := s.begin(ctx)
	if err == nil {
		err = change()
	}

	return s.wrap(err, action, name)
}

// Stage creates the key at once, since SQLite can't add one.
func (s *sqliteSession) Stage(ctx context.Context, staged db.Staged) error {
	return s.changeSchema(ctx, "create a copy of table", staged.Name, func() error {
		existing, err := s.describe(ctx, staged.Name)
		if err != nil {
			return err
		}

		var parts []string
		for i, column := range staged.From.Columns {
			typ := sqliteTypeOf(staged.From, i)
			if lender := existing.lender(staged, i); lender != nil {
				typ = dial.TypeOf(s.system, lender.Column.Column)
			}

			if !column.Nullable {
				typ += " NOT NULL"
			}

			parts = append(parts, s.QuoteName(column.Name)+" "+typ)
		}

		if len(staged.From.Key) > 0 {
			parts = append(parts, "PRIMARY KEY ("+s.quoteColumns(staged.From, staged.From.Key)+")")
		}

		staging := s.quoteTable(staged.Staging)
		return s.exec(ctx, "DROP TABLE IF EXISTS "+staging, "CREATE TABLE "+staging+" ("+strings.Join(parts, ", ")+")")
	})
}

func (s *sqliteSession) Index(ctx context.Context, staged db.Staged) error {
	return s.changeSchema(ctx, "index table", staged.Name, func() error {
		if existing, err := s.describe(ctx, staged.Name); existing != nil || err != nil {
			return err
		}

		return s.createIndexes(ctx, staged, false)
	})
}

func (s *sqliteSession) Reveal(ctx context.Context, staged db.Staged) error {
	return s.changeSchema(ctx, "create table", staged.Name, func() error {
		if err := s.createIndexes(ctx, staged, true); err != nil {
			return err
		}

		return s.exec(ctx, renameQuietly(s.quoteTable(staged.Staging), s.quoteTable(staged.Name))...)
	})
}

// renameQuietly returns statements that rename a table without looking at views and triggers. These may need a
// table that is still missing.
func renameQuietly(from, to string) []string {
	return []string{"PRAGMA legacy_alter_table = ON", "ALTER TABLE " + from + " RENAME TO " + to, "PRAGMA legacy_alter_table = OFF"}
}

func (s *sqliteSession) Drop(ctx context.Context, staging db.Name) error {
	return s.changeSchema(ctx, "drop table", staging, func() error { return s.exec(ctx, "DROP TABLE IF EXISTS "+s.quoteTable(staging)) })
}

// sourceIndexName returns the name in the source of an index that was created for it. Tables and indexes
// of SQLite share their names, so the index by_name of the table people is called by_name@people.
func sourceIndexName(name string) string {
	if at := strings.LastIndexByte(name, '@'); at >= 0 {
		return name[:at]
	}

	return name
}

func (s *sqliteSession) freeIndexName(ctx context.Context, index string, table db.Name) (string, error) {
	usual := index + "@" + strings.ReplaceAll(flatName(table), "@", "_")
	for name, attempt := usual, 2; ; name, attempt = usual+strconv.Itoa(attempt), attempt+1 {
		if isTaken, err := dial.IsNameTaken(ctx, s, name); !isTaken {
			return name, err
		}
	}
}

func (t *table) findSourceIndex(name string) int {
	return slices.IndexFunc(t.indexes, func(i index) bool { return i.name != name && sourceIndexName(i.name) == name })
}

// createIndexes creates either the unique indexes of a staging table or the others.
func (s *sqliteSession) createIndexes(ctx context.Context, staged db.Staged, isUnique bool) error {
	staging, err := s.describeExisting(ctx, staged.Staging)
	if err != nil {
		return err
	}

	for _, index := range staged.From.Indexes {
		if index.IsUnique != isUnique || staging.findSourceIndex(index.Name) >= 0 {
			continue
		}

		if !staging.hasColumns(index.Columns) {
			s.warnOfIndex(staged.Name, index, errOtherSystem)
			continue
		}

		name, err := s.freeIndexName(ctx, index.Name, staged.Name)
		if err != nil {
			return err
		}

		err = s.exec(ctx, fmt.Sprintf("CREATE %sINDEX %s ON %s (%s)", uniqueWord(isUnique), s.QuoteName(name), staging.quoted, joinEach(index.Columns, ", ", s.QuoteName)))
		if s.isConflict(err) {
			s.warnOfIndex(staged.Name, index, err)
		} else if err != nil {
			return err
		}
	}

	return nil
}

func (s *sqliteSession) Alter(ctx context.Context, placed db.Placement, change db.Alteration) error {
	return s.changeSchema(ctx, "alter table", placed.Name, func() error {
		existing, err := s.tableToAlter(ctx, placed, change)
		if existing == nil {
			return err
		}

		statements, err := s.alterStatements(ctx, existing, placed, change)
		if err != nil {
			return err
		}

		return s.exec(ctx, statements...)
	})
}

// alterStatements returns the statements for a change. existing has no columns if the table is unknown.
func (s *sqliteSession) alterStatements(ctx context.Context, existing *table, placed db.Placement, change db.Alteration) ([]string, error) {
	alter := "ALTER TABLE " + existing.quoted
	switch change.Kind {
	case db.AddColumn:
		return s.addColumnStatements(placed, change.Column)
	case db.RenameColumn:
		return []string{alter + " RENAME COLUMN " + s.QuoteName(change.Name) + " TO " + s.QuoteName(placed.From.Columns[change.Column].Name)}, nil
	case db.ChangeType:
		if present := existing.find(placed.From.Columns[change.Column].Name); present != nil && s.Holds(placed.From, change.Column, &present.Column) {
			return nil, nil
		}

		return s.changeTypeStatements(ctx, placed, change.Column)
	case db.AllowNull:
		return []string{alter + " ALTER COLUMN " + s.QuoteName(change.Name) + " DROP NOT NULL"}, nil
	case db.DropIndex:
		if i := existing.findSourceIndex(change.Name); i >= 0 {
			return []string{"DROP INDEX " + s.QuoteName(existing.indexes[i].name)}, nil
		}

		return nil, nil
	case db.RenameTable:
		// SQLite refuses a new name that differs only in letter case.
		const passing = db.OwnPrefix + "renamed"
		return []string{alter + " RENAME TO " + passing, "ALTER TABLE " + passing + " RENAME TO " + s.quoteTable(placed.Name)}, nil
	}

	return nil, unknownAlterationError(change)
}

func (s *sqliteSession) addColumnStatements(placed db.Placement, i int) ([]string, error) {
	name, typ, table := s.QuoteName(placed.From.Columns[i].Name), sqliteTypeOf(placed.From, i), s.quoteTable(placed.Name)
	add := "ALTER TABLE " + table + " ADD COLUMN " + name + " " + typ

	fill, err := s.fillOf(placed.From, i, dial.DescribeColumn("", typ))
	switch {
	case err != nil || fill == "":
		return []string{add}, err
	case fill[0] == '(': // a default has to be a literal
		return []string{add, "UPDATE " + table + " SET " + name + " = " + fill}, nil
	}

	return []string{add + " DEFAULT " + fill}, nil
}
