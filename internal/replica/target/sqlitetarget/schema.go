package sqlitetarget

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
)

func (s *session) ReadTable(ctx context.Context, name db.Name) (*sqltarget.Table, error) {
	if !s.isWriting() && s.target.isMissing() {
		return nil, nil
	}

	found, err := sqlite.ReadTable(ctx, s, "", sqltarget.FlatName(name))
	if found == nil {
		return nil, err
	}

	t := &sqltarget.Table{Name: name, Quoted: s.QuotePlaced(name)}
	for _, read := range found.Columns {
		read.Nullable, read.Spelling = !read.IsRequired && !slices.Contains(found.Key, read.Name), sqltarget.SpellingOf(read.Type)
		t.Columns = append(t.Columns, sqltarget.Column{Column: db.Column{Column: read.Column}, Quoted: s.QuoteName(read.Name), Compared: s.QuoteName(read.Name), IsComputed: read.IsComputed})
	}

	for _, read := range found.Indexes {
		t.Indexes = append(t.Indexes, sqltarget.Index{Name: read.Name, IsPrimary: read.IsPrimary, IsUnique: read.IsUnique, Columns: read.Columns, IsPartial: read.IsPartial || read.Collated != nil})
		for _, collated := range read.Collated {
			t.Find(collated).Compared = s.QuoteName(collated) + " COLLATE BINARY"
		}
	}

	for i, column := range t.Columns { // only an index tells the collation of a column
		isIndexed := slices.ContainsFunc(t.Indexes, func(index sqltarget.Index) bool { return slices.Contains(index.Columns, column.Name) })
		if !isIndexed && !slices.Contains(found.Key, column.Name) {
			t.Columns[i].Compared += " COLLATE BINARY"
		}
	}

	return t, nil
}

func (s *session) IsView(ctx context.Context, name db.Name) (bool, error) {
	found, _, err := sqlite.ReadDefinition(ctx, s, "", sqltarget.FlatName(name))
	return found.Kind == "view", err
}

func sqliteTypeOf(from *db.Table, i int) string {
	return sqlite.TypeOf(from.System, from.Columns[i].Column)
}

// Holds compares what matters in SQLite, which is the kind of a type.
func (s *session) Holds(from *db.Table, i int, existing *db.Column) bool {
	return sqlite.DescribeColumn("", sqliteTypeOf(from, i)).Type == existing.Type
}

// changeSchema runs a function with the write lock, so that what it reads about tables stays true.
func (s *session) changeSchema(ctx context.Context, action string, name db.Name, change func() error) error {
	clear(s.Plans)
	err := s.begin(ctx)
	if err == nil {
		err = change()
	}

	return s.Wrap(err, action, name)
}

// Stage creates the key at once, since SQLite can't add one.
func (s *session) Stage(ctx context.Context, staged db.Staged) error {
	return s.changeSchema(ctx, "create a copy of table", staged.Name, func() error {
		existing, err := s.ReadTable(ctx, staged.Name)
		if err != nil {
			return err
		}

		var parts []string
		for i, column := range staged.From.Columns {
			typ := sqliteTypeOf(staged.From, i)
			if lender := existing.Lender(staged, i); lender != nil {
				typ = sqlite.TypeOf(s.System, lender.Column.Column)
			}

			if !column.Nullable {
				typ += " NOT NULL"
			}

			parts = append(parts, s.QuoteName(column.Name)+" "+typ)
		}

		if len(staged.From.Key) > 0 {
			parts = append(parts, "PRIMARY KEY ("+s.QuoteColumns(staged.From, staged.From.Key)+")")
		}

		staging := s.QuotePlaced(staged.Staging)
		return s.Exec(ctx, "DROP TABLE IF EXISTS "+staging, "CREATE TABLE "+staging+" ("+strings.Join(parts, ", ")+")")
	})
}

func (s *session) Index(ctx context.Context, staged db.Staged) error {
	return s.changeSchema(ctx, "index table", staged.Name, func() error {
		if existing, err := s.ReadTable(ctx, staged.Name); existing != nil || err != nil {
			return err
		}

		return s.createIndexes(ctx, staged, false)
	})
}

func (s *session) Reveal(ctx context.Context, staged db.Staged) error {
	return s.changeSchema(ctx, "create table", staged.Name, func() error {
		if err := s.createIndexes(ctx, staged, true); err != nil {
			return err
		}

		if err := s.freeTableName(ctx, staged.Name); err != nil {
			return err
		}

		return s.Exec(ctx, renameQuietly(s.QuotePlaced(staged.Staging), s.QuotePlaced(staged.Name))...)
	})
}

// renameQuietly returns statements that rename a table without looking at views and triggers. These may need a
// table that is still missing.
func renameQuietly(from, to string) []string {
	return []string{"PRAGMA legacy_alter_table = ON", "ALTER TABLE " + from + " RENAME TO " + to, "PRAGMA legacy_alter_table = OFF"}
}

func (s *session) Drop(ctx context.Context, staging db.Name) error {
	return s.changeSchema(ctx, "drop table", staging, func() error { return s.Exec(ctx, "DROP TABLE IF EXISTS "+s.QuotePlaced(staging)) })
}

func (s *session) freeIndexName(ctx context.Context, index string, table db.Name) (string, error) {
	usual := index + "@" + strings.ReplaceAll(sqltarget.FlatName(table), "@", "_")
	for name, attempt := usual, 2; ; name, attempt = usual+strconv.Itoa(attempt), attempt+1 {
		if isTaken, err := sqlite.IsNameTaken(ctx, s, name); !isTaken {
			return name, err
		}
	}
}

// freeTableName creates an index of the sync again under another name, if a table needs its present one.
func (s *session) freeTableName(ctx context.Context, table db.Name) error {
	if !strings.Contains(sqltarget.FlatName(table), "@") {
		return nil
	}

	var name, owner, create string
	rows := sqlrows.Query(ctx, s, "SELECT name, tbl_name, sql FROM sqlite_schema WHERE type = 'index' AND name = ? COLLATE NOCASE", sqltarget.FlatName(table))
	if err := rows.Each([]any{&name, &owner, &create}, func() {}); err != nil || name == "" {
		return err
	}

	spare, err := s.freeIndexName(ctx, sqltarget.SourceIndexName(name), db.Name{Table: owner})
	if err != nil {
		return err
	}

	return s.Exec(ctx, strings.Replace(create, s.QuoteName(name), s.QuoteName(spare), 1), "DROP INDEX "+s.QuoteName(name))
}

func findSourceIndex(t *sqltarget.Table, name string) int {
	return slices.IndexFunc(t.Indexes, func(i sqltarget.Index) bool { return i.Name != name && sqltarget.SourceIndexName(i.Name) == name })
}

// createIndexes creates either the unique indexes of a staging table or the others.
func (s *session) createIndexes(ctx context.Context, staged db.Staged, isUnique bool) error {
	staging, err := s.DescribeExisting(ctx, staged.Staging)
	if err != nil {
		return err
	}

	for _, index := range staged.From.Indexes {
		if index.IsUnique != isUnique || findSourceIndex(staging, index.Name) >= 0 {
			continue
		}

		if !staging.HasColumns(index.Columns) {
			s.WarnOfIndex(staged.Name, index, sqltarget.ErrOtherSystem)
			continue
		}

		name, err := s.freeIndexName(ctx, index.Name, staged.Name)
		if err != nil {
			return err
		}

		err = s.Exec(ctx, fmt.Sprintf("CREATE %sINDEX %s ON %s (%s)", sqltarget.UniqueWord(isUnique), s.QuoteName(name), staging.Quoted, sqltarget.JoinEach(index.Columns, ", ", s.QuoteName)))
		if s.IsConflict(err) {
			s.WarnOfIndex(staged.Name, index, err)
		} else if err != nil {
			return err
		}
	}

	return nil
}

func (s *session) Alter(ctx context.Context, placed db.Placement, change db.Alteration) error {
	return s.changeSchema(ctx, "alter table", placed.Name, func() error {
		existing, err := s.TableToAlter(ctx, placed, change)
		if existing == nil {
			return err
		}

		if change.Kind == db.RenameTable {
			if err := s.freeTableName(ctx, placed.Name); err != nil {
				return err
			}
		}

		statements, err := s.AlterStatements(ctx, existing, placed, change)
		if err != nil {
			return err
		}

		return s.Exec(ctx, statements...)
	})
}

// AlterStatements returns the statements for a change. existing has no columns if the table is unknown.
func (s *session) AlterStatements(ctx context.Context, existing *sqltarget.Table, placed db.Placement, change db.Alteration) ([]string, error) {
	alter := "ALTER TABLE " + existing.Quoted
	switch change.Kind {
	case db.AddColumn:
		return s.addColumnStatements(placed, change.Column)
	case db.RenameColumn:
		return []string{alter + " RENAME COLUMN " + s.QuoteName(change.Name) + " TO " + s.QuoteName(placed.From.Columns[change.Column].Name)}, nil
	case db.ChangeType:
		if present := existing.Find(placed.From.Columns[change.Column].Name); present != nil && s.Holds(placed.From, change.Column, &present.Column) {
			return nil, nil
		}

		return s.changeTypeStatements(ctx, placed, change.Column)
	case db.AllowNull:
		return []string{alter + " ALTER COLUMN " + s.QuoteName(change.Name) + " DROP NOT NULL"}, nil
	case db.DropIndex:
		if i := findSourceIndex(existing, change.Name); i >= 0 {
			return []string{"DROP INDEX " + s.QuoteName(existing.Indexes[i].Name)}, nil
		}

		return nil, nil
	case db.RenameTable:
		// SQLite refuses a new name that differs only in letter case.
		const passing = db.OwnPrefix + "renamed"
		return []string{alter + " RENAME TO " + passing, "ALTER TABLE " + passing + " RENAME TO " + s.QuotePlaced(placed.Name)}, nil
	}

	return nil, sqltarget.UnknownAlterationError(change)
}

func (s *session) addColumnStatements(placed db.Placement, i int) ([]string, error) {
	name, typ, table := s.QuoteName(placed.From.Columns[i].Name), sqliteTypeOf(placed.From, i), s.QuotePlaced(placed.Name)
	add := "ALTER TABLE " + table + " ADD COLUMN " + name + " " + typ

	fill, err := s.FillOf(placed.From, i, sqlite.DescribeColumn("", typ))
	switch {
	case err != nil || fill == "":
		return []string{add}, err
	case fill[0] == '(': // a default has to be a literal
		return []string{add, "UPDATE " + table + " SET " + name + " = " + fill}, nil
	}

	return []string{add + " DEFAULT " + fill}, nil
}
