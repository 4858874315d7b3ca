package sqltarget

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/fault"
)

func (s *sqliteSession) describe(ctx context.Context, name db.Name) (*table, error) {
	if !s.isWriting() && s.target.isMissing() {
		return nil, nil
	}

	t := &table{name: name, quoted: s.quoteTable(name)}
	primary := map[int]string{}

	var columnName, declared string
	var isRequired bool
	var keyPosition, hidden int
	err := s.readRows(ctx, `SELECT c.name, c.type, c."notnull", c.pk, c.hidden FROM pragma_table_xinfo(?1, 'main') c ORDER BY c.cid`, flatName(name)).
		Each([]any{&columnName, &declared, &isRequired, &keyPosition, &hidden}, func() {
			added := column{quoted: s.quote(columnName), compared: s.quote(columnName), isComputed: hidden != 0}
			added.Column.Column = dial.DescribeColumn(columnName, declared)
			added.Nullable, added.Spelling = !isRequired && keyPosition == 0, spellingOf(added.Type)
			if t.columns = append(t.columns, added); keyPosition > 0 {
				primary[keyPosition] = columnName
			}
		})
	if err != nil || len(t.columns) == 0 {
		return nil, err
	}

	var part index
	var isExact bool
	err = s.readRows(ctx, `SELECT l.name, l.origin = 'pk', l."unique", l.partial, coalesce(c.name, ''), upper(c.coll) = 'BINARY'
		FROM pragma_index_list(?1, 'main') l, pragma_index_xinfo(l.name, 'main') c WHERE c.key ORDER BY l.name, c.seqno`, flatName(name)).
		Each([]any{&part.name, &part.isPrimary, &part.isUnique, &part.isPartial, &columnName, &isExact}, func() {
			if indexed := t.find(columnName); !isExact && indexed != nil {
				part.isPartial, indexed.compared = true, indexed.quoted+" COLLATE BINARY"
			}

			t.addIndexPart(part, columnName)
		})
	if err != nil {
		return nil, err
	}

	// An INTEGER PRIMARY KEY has no index.
	if len(primary) == 1 && !slices.ContainsFunc(t.indexes, func(i index) bool { return i.isPrimary }) {
		t.indexes = append(t.indexes, index{isPrimary: true, isUnique: true, columns: []string{primary[1]}})
	}

	return t, nil
}

func (s *sqliteSession) isView(ctx context.Context, name db.Name) (isView bool, err error) {
	err = s.readRows(ctx, "SELECT 1 FROM sqlite_schema WHERE type = 'view' AND name = ? COLLATE NOCASE", flatName(name)).Each([]any{&isView}, func() {})
	return isView, err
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
			typ, isNullable := sqliteTypeOf(staged.From, i), column.Nullable
			if existing != nil && existing.find(column.Name) != nil {
				present := existing.find(column.Name)
				typ, isNullable = dial.TypeOf(s.system, present.Column.Column), present.Nullable
			}

			if !isNullable {
				typ += " NOT NULL"
			}

			parts = append(parts, s.quote(column.Name)+" "+typ)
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

		return s.exec(ctx, renameQuietly(s.quoteTable(staged.Staging), s.quoteTable(staged.Name)))
	})
}

// renameQuietly returns statements that rename a table without looking at views and triggers. These may need a
// table that is still missing.
func renameQuietly(from, to string) string {
	return "PRAGMA legacy_alter_table = ON; ALTER TABLE " + from + " RENAME TO " + to + "; PRAGMA legacy_alter_table = OFF"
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
		isTaken := false
		err := s.readRows(ctx, "SELECT 1 FROM sqlite_schema WHERE name = ? COLLATE NOCASE", name).Each([]any{&isTaken}, func() {})
		if !isTaken {
			return name, err
		}
	}
}

func (t *table) findSourceIndex(name string) int {
	return slices.IndexFunc(t.indexes, func(i index) bool { return !i.isPrimary && sourceIndexName(i.name) == name })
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

		err = s.exec(ctx, fmt.Sprintf("CREATE %sINDEX %s ON %s (%s)", uniqueWord(isUnique), s.quote(name), staging.quoted, joinEach(index.Columns, ", ", s.quote)))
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
		return []string{alter + " RENAME COLUMN " + s.quote(change.Name) + " TO " + s.quote(placed.From.Columns[change.Column].Name)}, nil
	case db.ChangeType:
		if present := existing.find(placed.From.Columns[change.Column].Name); present != nil && s.Holds(placed.From, change.Column, &present.Column) {
			return nil, nil
		}

		return s.rebuildStatements(ctx, existing, placed.From.Columns[change.Column].Name, sqliteTypeOf(placed.From, change.Column))
	case db.AllowNull:
		return []string{alter + " ALTER COLUMN " + s.quote(change.Name) + " DROP NOT NULL"}, nil
	case db.DropIndex:
		// The index of a UNIQUE constraint has a name of SQLite's, so it isn't found.
		if i := existing.findSourceIndex(change.Name); i >= 0 {
			return []string{"DROP INDEX " + s.quote(existing.indexes[i].name)}, nil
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
	name, typ, table := s.quote(placed.From.Columns[i].Name), sqliteTypeOf(placed.From, i), s.quoteTable(placed.Name)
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

// rebuildStatements gives a column another type. SQLite can do that only by copying the table.
func (s *sqliteSession) rebuildStatements(ctx context.Context, existing *table, name, typ string) ([]string, error) {
	changed := existing.find(name)
	if changed == nil {
		return nil, missingColumnError(name)
	}

	var definition, kind, text string
	var dependents []string
	err := s.readRows(ctx, "SELECT type, sql FROM sqlite_schema WHERE tbl_name = ? COLLATE NOCASE AND sql IS NOT NULL", flatName(existing.name)).
		Each([]any{&kind, &text}, func() {
			if kind == "table" {
				definition = text
			} else {
				dependents = append(dependents, text)
			}
		})
	if err != nil {
		return nil, err
	}

	position := slices.IndexFunc(existing.columns, func(c column) bool { return c.Name == changed.Name })
	body, ok := replaceType(definition, position, changed.Native, typ)
	if !ok {
		return nil, fault.Permanent(fmt.Errorf("can't find the type of column %s in the table's definition", name), "create the table again with the type "+typ)
	}

	const rebuilt = db.OwnPrefix + "rebuilt"
	return append([]string{
		"CREATE TABLE " + rebuilt + " " + body,
		fmt.Sprintf("INSERT INTO %s (%s) SELECT %[2]s FROM %s", rebuilt, existing.storedColumns(), existing.quoted),
		"DROP TABLE " + existing.quoted,
		renameQuietly(rebuilt, existing.quoted),
	}, dependents...), nil
}

// sqliteToken matches a comment, a quoted text, a word or any other character.
var sqliteToken = regexp.MustCompile("(?s)--[^\n]*|/\\*.*?\\*/|(?:'[^']*')+|(?:\"[^\"]*\")+|(?:`[^`]*`)+|\\[[^\\]]*\\]|[\\w$[:^ascii:]]+|\\S")

// replaceType returns a CREATE TABLE from its first parenthesis on, with another type for the column at a position.
func replaceType(definition string, position int, declared, typ string) (body string, ok bool) {
	depth, start, tokensOfColumn := 0, 0, 0
	for _, span := range sqliteToken.FindAllStringIndex(definition, -1) {
		token := definition[span[0]:span[1]]
		if strings.HasPrefix(token, "--") || strings.HasPrefix(token, "/*") {
			continue
		}

		// The type follows the column's name.
		if depth == 1 && position == 0 {
			if tokensOfColumn++; tokensOfColumn == 2 {
				rest := definition[span[0]:]
				if len(rest) < len(declared) || !strings.EqualFold(rest[:len(declared)], declared) {
					return "", false
				}

				return definition[start:span[0]] + " " + typ + " " + rest[len(declared):], true
			}
		}

		switch {
		case token == "(" && depth == 0:
			depth, start = 1, span[0]
		case token == "(":
			depth++
		case token == ")":
			depth--
		case token == "," && depth == 1:
			position--
		}
	}

	return "", false
}
