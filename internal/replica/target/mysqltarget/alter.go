package mysqltarget

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
	"github.com/mqbridge/mqb/message"
)

func (s *session) Alter(ctx context.Context, placed db.Placement, change db.Alteration) error {
	return s.changeSchema(ctx, "alter table", placed.Name, func() error {
		return s.alterLoosely(ctx, placed.Name, func() error { return s.alter(ctx, placed, change) })
	})
}

func (s *session) alter(ctx context.Context, placed db.Placement, change db.Alteration) error {
	existing, err := s.TableToAlter(ctx, placed, change)
	if existing == nil {
		return err
	}

	if err := s.checkLinkedTables(ctx, existing.Name); err != nil {
		return err
	}

	if err := s.loosenBefore(ctx, existing, change); err != nil {
		return err
	}

	for _, isNarrow := range []bool{false, true} {
		var clause string
		if clause, err = s.ddl.alterClause(ctx, existing, placed, change, isNarrow); clause == "" {
			break
		}

		if err = s.define(ctx, existing.Name, "ALTER TABLE "+existing.Quoted+" "+clause); mysql.Code(err) != codeRowTooLarge {
			break
		}
	}

	if isCollationRefused(err) && s.ddl.changesOnlyCollation(existing, placed.From, change) {
		s.Log.Warn("a column keeps its collation in the target", "table", placed.Name.String(), "column", placed.From.Columns[change.Column].Name, "reason", err.Error())
		return nil
	}

	if change.Kind == db.ChangeType && needsRebuild(err) {
		return fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}

	return err
}

// needsRebuild reports whether a type was refused because of something that a rebuild adapts.
func needsRebuild(err error) bool {
	switch mysql.Code(err) {
	case 1067, 1101, 1071, 1170: // the default, the length of an index
		return true
	}

	return false
}

// isCollationRefused reports whether rows or foreign keys don't allow a collation. The target may still have
// rows that the source has deleted. The old collation is safe, since UpsertClause then compares keys exactly.
func isCollationRefused(err error) bool {
	switch mysql.Code(err) {
	case mysql.CodeDuplicate, codeDuplicateInName, 1366, 1832, 1833, 3780: // keys, characters, foreign keys
		return true
	}

	return false
}

func (b *ddlBuilder) changesOnlyCollation(existing *sqltarget.Table, from *db.Table, change db.Alteration) bool {
	if change.Kind != db.ChangeType {
		return false
	}

	present := existing.Find(from.Columns[change.Column].Name)
	return present != nil && isSameType(&present.Column.Column, new(b.server.typeOf(from, change.Column, false).Column))
}

// checkLinkedTables returns db.ErrTouched if a foreign key links a table to one in the transaction.
// ALTER TABLE locks both, so it would wait for our own transaction.
func (s *session) checkLinkedTables(ctx context.Context, name db.Name) error {
	if len(s.touched) == 0 {
		return nil
	}

	qualified := func(name db.Name) string { return strings.ToLower(s.target.databaseOf(name) + "." + name.Table) }
	touched := map[string]bool{}
	for table := range s.touched {
		touched[qualified(table)] = true
	}

	keys, err := s.catalog().References(ctx, name.Table)
	for _, key := range keys {
		child, parent := qualified(db.Name{Schema: key.Schema, Table: key.Table}), qualified(db.Name{Schema: key.ParentSchema, Table: key.ParentTable})
		if altered := qualified(name); child == altered && touched[parent] || parent == altered && touched[child] {
			return db.ErrTouched
		}
	}

	return err
}

func (s *session) AlterStatements(ctx context.Context, existing *sqltarget.Table, placed db.Placement, change db.Alteration) ([]string, error) {
	clause, err := s.ddl.alterClause(ctx, existing, placed, change, false)
	if clause == "" {
		return nil, err
	}

	return []string{"ALTER TABLE " + existing.Quoted + " " + clause}, nil
}

// alterClause returns what follows the table's name in ALTER TABLE, or "" if there is nothing to do.
func (b *ddlBuilder) alterClause(ctx context.Context, existing *sqltarget.Table, placed db.Placement, change db.Alteration, isNarrow bool) (string, error) {
	switch change.Kind {
	case db.AddColumn:
		return b.addColumnClause(placed.From, change.Column, isNarrow)
	case db.RenameColumn:
		return "RENAME COLUMN " + b.QuoteName(change.Name) + " TO " + b.QuoteName(placed.From.Columns[change.Column].Name), nil
	case db.ChangeType:
		return b.changeTypeClause(ctx, existing, placed, change.Column, isNarrow)
	case db.AllowNull:
		return b.allowNullClause(ctx, existing, change.Name)
	case db.DropIndex:
		if !hasCreatedIndex(existing, placed.From, sqltarget.ShortName(change.Name)) {
			return "", nil
		}

		return "DROP INDEX " + b.QuoteName(sqltarget.ShortName(change.Name)), nil
	case db.RenameTable:
		return "RENAME TO " + b.QuoteName(b.target.databaseOf(placed.Name)) + "." + b.QuoteName(placed.Name.Table), nil
	}

	return "", sqltarget.UnknownAlterationError(change)
}

// hasCreatedIndex reports whether a table has an index with a name, unless a user has given that name to an
// index on other columns than the source's unique one.
func hasCreatedIndex(existing *sqltarget.Table, from *db.Table, name string) bool {
	at := slices.IndexFunc(existing.Indexes, func(i sqltarget.Index) bool { return strings.EqualFold(i.Name, name) })
	return at >= 0 && !slices.ContainsFunc(from.Indexes, func(source db.Index) bool {
		return indexName(source) == name && source.IsUnique && existing.HasColumns(source.Columns) && !slices.EqualFunc(source.Columns, existing.Indexes[at].Columns, strings.EqualFold)
	})
}

// addColumnClause fills the column through its default, so that one statement does it all.
func (b *ddlBuilder) addColumnClause(from *db.Table, i int, isNarrow bool) (string, error) {
	typ := b.server.typeOf(from, i, isNarrow)
	add := "ADD COLUMN " + b.QuoteName(from.Columns[i].Name) + " " + typ.withNullability(true)

	fill, err := b.shared.FillOf(from, i, typ.Column)
	switch {
	case err != nil:
		return "", err
	case fill == "":
		return add, nil
	case !isFlexible(&typ.Column) || typ.Size > 0:
		return add + " DEFAULT " + fill, nil
	}

	// A long type takes only an expression. The server stores that as text, and damages quotes and backslashes in it.
	value, err := b.shared.Converter.ValueFor(from, i, from.Columns[i].Fill, &typ.Column)
	if typ.Type == message.TypeBytes {
		return fmt.Sprintf("%s DEFAULT (UNHEX('%x'))", add, value.Text), err
	}

	return fmt.Sprintf("%s DEFAULT (CONVERT(UNHEX('%x') USING utf8mb4))", add, value.Text), err
}

func (b *ddlBuilder) changeTypeClause(ctx context.Context, existing *sqltarget.Table, placed db.Placement, i int, isNarrow bool) (string, error) {
	name, typ := placed.From.Columns[i].Name, b.server.typeOf(placed.From, i, isNarrow)
	present := existing.Find(name)
	if present == nil {
		return "MODIFY COLUMN " + b.QuoteName(name) + " " + typ.withNullability(placed.From.Columns[i].Nullable), nil
	}

	attributes, err := b.attributesOf(ctx, existing, present)
	if err != nil {
		return "", err
	}

	// Another system has no say in the collation that the target's owner has chosen.
	if placed.From.System != b.System && present.Type == typ.Type && present.Details != "" && typ.details != "" {
		typ.details = present.Details
	}

	attributes = strings.Replace(attributes, mysql.JSONCheck(present.Name), "", 1)
	if isFlexible(&typ.Column) && typ.Size == 0 {
		attributes = literalDefault.ReplaceAllString(attributes, "$1 DEFAULT ($2)")
	}

	clause := "MODIFY COLUMN " + present.Quoted + " " + typ.String() + attributes
	if !isFlexible(&typ.Column) {
		return clause, nil
	}

	// An index may no longer have room for the whole column.
	changed := *existing
	changed.Columns = slices.Clone(existing.Columns)
	column := changed.Find(name)
	typ.Name = column.Name
	column.Column = db.Column{Column: typ.Column, Details: typ.details}

	for _, index := range placed.From.Indexes {
		if !sqltarget.ContainsName(index.Columns, name) || !existing.HasIndex(indexName(index)) {
			continue
		}

		clause += ", DROP INDEX " + b.QuoteName(indexName(index))
		if definition, err := b.indexDefinition(&changed, placed, index); err != nil {
			b.shared.WarnOfIndex(placed.Name, index, err)
		} else {
			clause += ", ADD " + definition
		}
	}

	return clause, nil
}

func (b *ddlBuilder) allowNullClause(ctx context.Context, existing *sqltarget.Table, name string) (string, error) {
	present := existing.Find(name)
	if present == nil {
		return "", sqltarget.MissingColumnError(name)
	}

	attributes, err := b.attributesOf(ctx, existing, present)
	if err != nil {
		return "", err
	}

	typ := mysqlType{Column: present.Column.Column, details: present.Details}
	return "MODIFY COLUMN " + present.Quoted + " " + typ.String() + strings.Replace(attributes, " NOT NULL", " NULL", 1), nil
}

var (
	leadingDetails = regexp.MustCompile(`^( CHARACTER SET \w+)?( COLLATE \w+)?`)
	// literalDefault matches a default that a long type takes only in parentheses.
	literalDefault = regexp.MustCompile(`^((?: NOT NULL| NULL)?) DEFAULT ('(?:[^'\\]|''|\\.)*')`)
)

// attributesOf returns what follows the type in the definition of a column, such as its default and its
// comment. MODIFY COLUMN removes what it doesn't repeat.
func (b *ddlBuilder) attributesOf(ctx context.Context, t *sqltarget.Table, of *sqltarget.Column) (string, error) {
	definition, err := b.catalog.ShowCreate(ctx, t.Name.Schema, t.Name.Table)
	if err != nil {
		return "", err
	}

	_, rest, ok := strings.Cut(definition, "\n  "+of.Quoted+" "+of.Native)
	if !ok {
		return "", fault.Permanent(fmt.Errorf("can't find column %s in the table's definition", of.Name), "change the column by hand")
	}

	line, _, _ := strings.Cut(rest, "\n")
	return leadingDetails.ReplaceAllString(strings.TrimSuffix(line, ","), ""), nil
}
