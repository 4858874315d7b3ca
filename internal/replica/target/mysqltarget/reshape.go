package mysqltarget

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/replica/target/sqltarget"
	"github.com/mqbridge/mqb/message"
)

// ExplainRebuild implements db.Rebuilder.
func (s *session) ExplainRebuild(ctx context.Context, placed db.Placement, retyped []int, isRekeyed bool) ([]string, error) {
	statements, err := s.explainRebuild(ctx, placed, retyped, isRekeyed)
	return statements, s.Wrap(err, "describe table", placed.Name)
}

func (s *session) explainRebuild(ctx context.Context, placed db.Placement, retyped []int, isRekeyed bool) ([]string, error) {
	typeOf := func(i int) db.Column {
		typ := s.server.typeOf(placed.From, i, false)
		return db.Column{Column: typ.Column, Details: typ.details}
	}

	r, err := s.PlanExplained(ctx, placed, retyped, isRekeyed, typeOf)
	if err != nil {
		return nil, err
	}

	for _, i := range placed.From.Key {
		if present := r.Existing.Find(placed.From.Columns[i].Name); isRekeyed && present != nil && typeOfColumn(present.Column).indexBytes() > maxKeyBytes {
			r.Retyped[present.Name] = typeOf(i)
		}
	}

	keys, err := s.ddl.foreignKeysInTheWay(ctx, r)
	if err != nil {
		return nil, err
	}

	// The statements for the table at the other end drop the same foreign key, and MySQL has no IF EXISTS for that.
	statements := []string{"SET foreign_key_checks = 0"}
	for _, key := range keys {
		statements = append(statements,
			fmt.Sprintf("SET @mqb = IF(EXISTS (SELECT 1 FROM information_schema.referential_constraints WHERE constraint_schema = %s AND constraint_name = %s), %s, 'DO 0')",
				s.QuoteText(key.Schema), s.QuoteText(key.Name), s.QuoteText(s.ddl.dropForeignKey(key))),
			"PREPARE mqb FROM @mqb", "EXECUTE mqb")
	}

	clauses, _, err := s.ddl.reshapeClauses(ctx, r)
	return append(statements, "TRUNCATE TABLE "+r.Existing.Quoted, s.ddl.alterTable(placed.Name, clauses), "SET foreign_key_checks = 1"), err
}

// reshapeClauses returns the parts of an ALTER TABLE for a table without rows. weakened has the indexes that
// they drop, or that stop being unique.
func (b *ddlBuilder) reshapeClauses(ctx context.Context, r *sqltarget.Reshaping) (clauses, weakened []string, err error) {
	for i := range r.Existing.Columns {
		present := &r.Existing.Columns[i]
		if !r.IsRetyped(present.Name) && (!r.IsRekeyed || !sqltarget.ContainsName(append(r.NewKey(), r.Existing.PrimaryKey()...), present.Name)) {
			continue
		}

		attributes, err := b.attributesOf(ctx, r.Existing, present)
		if err != nil {
			return nil, nil, err
		}

		clauses = append(clauses, "MODIFY COLUMN "+present.Quoted+" "+reshapeColumn(r, present, attributes))
	}

	definition, err := b.readDefinition(ctx, r.Existing.Name)
	if err != nil {
		return nil, nil, err
	}

	for _, index := range r.Existing.Indexes {
		item := definition.Find(binlog.ItemIndex, index.Name)
		if item == nil || !slices.ContainsFunc(item.Uses, r.IsRetyped) {
			continue
		}

		text := reshapeIndex(r, index, item)
		if clauses = append(clauses, "DROP INDEX "+b.QuoteName(index.Name)); text != "" {
			clauses = append(clauses, "ADD "+text)
		}

		if text == "" || index.IsUnique && !strings.HasPrefix(text, "UNIQUE") {
			weakened = append(weakened, index.Name)
		}
	}

	return append(clauses, b.keyClauses(r)...), weakened, nil
}

func (b *ddlBuilder) keyClauses(r *sqltarget.Reshaping) (clauses []string) {
	if !r.IsRekeyed {
		return nil
	}

	if len(r.Existing.PrimaryKey()) > 0 {
		clauses = append(clauses, "DROP PRIMARY KEY")
	}

	if slices.Contains(r.Existing.PrimaryKey(), rowNumberColumn) {
		clauses = append(clauses, "DROP COLUMN "+rowNumberColumn)
	}

	if key := b.keyDefinition(r.From); key != "" {
		clauses = append(clauses, "ADD "+key)
	}

	return clauses
}

// lastingAttributes finds the comment and the check of a column. Its default is a value of the former type.
var lastingAttributes = regexp.MustCompile(`^(?:'(?:[^'\\]|\\.)*'|[^'])*?( (?:COMMENT '|CHECK \().*)?$`)

// reshapeColumn returns what follows the name in the new definition of a column.
func reshapeColumn(r *sqltarget.Reshaping, present *sqltarget.Column, attributes string) string {
	key, typ := r.NewKey(), reshapedType(r, present)
	isNullable := (present.Nullable || r.IsRelaxed(present.Name)) && !sqltarget.ContainsName(key, present.Name)
	attributes = strings.Replace(attributes, mysql.JSONCheck(present.Name), "", 1)
	lasting := lastingAttributes.ReplaceAllString(attributes, "$1")
	isCounter := strings.Contains(strings.TrimSuffix(attributes, lasting), " AUTO_INCREMENT")

	switch {
	case present.IsComputed, !r.IsRetyped(present.Name) && isNullable == present.Nullable && !isCounter:
		return typ.String() + attributes
	case isCounter && typ.Type == message.TypeInt && (!r.IsRekeyed || slices.Index(key, present.Name) == 0):
		lasting = " AUTO_INCREMENT" + lasting
	}

	return typ.withNullability(isNullable) + lasting
}

func reshapedType(r *sqltarget.Reshaping, present *sqltarget.Column) mysqlType {
	if typ, ok := r.Retyped[present.Name]; ok {
		return typeOfColumn(typ)
	}

	return typeOfColumn(present.Column)
}

// reshapeIndex returns the definition of an index with the prefixes that the new types need, or "" if they allow no such index.
func reshapeIndex(r *sqltarget.Reshaping, existing sqltarget.Index, item *binlog.Item) string {
	if !r.Existing.HasColumns(existing.Columns) || strings.HasPrefix(item.Text, "SPATIAL") {
		return item.Text
	}

	types := lists.Map(existing.Columns, func(name string) mysqlType { return reshapedType(r, r.Existing.Find(name)) })
	isFullText := strings.HasPrefix(item.Text, "FULLTEXT")
	if slices.ContainsFunc(types, func(typ mysqlType) bool {
		return typ.Type == message.TypeJSON || isFullText && typ.Type != message.TypeText
	}) {
		return ""
	} else if isFullText {
		return item.Text
	}

	kind, parts, _ := strings.Cut(item.Text, sqltext.MySQL.QuoteName(item.Name))
	for i, room := range shareIndex(types) {
		name := sqltext.MySQL.QuoteName(existing.Columns[i])
		before, after, _ := strings.Cut(parts, name)

		prefix := 0
		if _, err := fmt.Sscanf(after, "(%d)", &prefix); err == nil {
			_, after, _ = strings.Cut(after, ")")
		}

		if room > 0 && (prefix == 0 || prefix > room) {
			kind, prefix = "KEY ", min(room, maxPrefix)
		}

		if prefix > 0 && isFlexible(&types[i].Column) && (types[i].Size == 0 || prefix < types[i].Size) {
			name += fmt.Sprintf("(%d)", prefix)
		}

		parts = before + name + after
	}

	return kind + sqltext.MySQL.QuoteName(item.Name) + parts
}

func (b *ddlBuilder) dropForeignKey(key mysql.Reference) string {
	return "ALTER TABLE " + b.QuoteTable(key.Schema, key.Table) + " DROP FOREIGN KEY " + b.QuoteName(key.Name)
}

// foreignKeysInTheWay returns those from and to a table for which the server would refuse its new shape.
func (b *ddlBuilder) foreignKeysInTheWay(ctx context.Context, r *sqltarget.Reshaping) ([]mysql.Reference, error) {
	return b.catalog.ReferencesUsing(ctx, b.target.databaseOf(r.Existing.Name), r.Existing.Name.Table, func(name string) bool {
		return r.IsRetyped(name) || r.IsRekeyed && sqltarget.ContainsName(r.Existing.PrimaryKey(), name)
	})
}
