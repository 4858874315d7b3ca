package sqltarget

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/message"
)

// ExplainRebuild implements db.Rebuilder.
func (s *mysqlSession) ExplainRebuild(ctx context.Context, placed db.Placement, retyped []int, isRekeyed bool) ([]string, error) {
	statements, err := s.explainRebuild(ctx, placed, retyped, isRekeyed)
	return statements, s.wrap(err, "describe table", placed.Name)
}

func (s *mysqlSession) explainRebuild(ctx context.Context, placed db.Placement, retyped []int, isRekeyed bool) ([]string, error) {
	typeOf := func(i int) db.Column {
		typ := s.server.typeOf(placed.From, i, false)
		return db.Column{Column: typ.Column, Details: typ.details}
	}

	r, err := s.planExplained(ctx, placed, retyped, isRekeyed, typeOf)
	if err != nil {
		return nil, err
	}

	for _, i := range placed.From.Key {
		if present := r.existing.find(placed.From.Columns[i].Name); isRekeyed && present != nil && typeOfColumn(present.Column).indexBytes() > maxKeyBytes {
			r.retyped[present.Name] = typeOf(i)
		}
	}

	keys, err := s.foreignKeysInTheWay(ctx, r)
	if err != nil {
		return nil, err
	}

	// The statements for the table at the other end drop the same foreign key, and MySQL has no IF EXISTS for that.
	statements := []string{"SET foreign_key_checks = 0"}
	for _, key := range keys {
		statements = append(statements,
			fmt.Sprintf("SET @mqb = IF(EXISTS (SELECT 1 FROM information_schema.referential_constraints WHERE constraint_schema = %s AND constraint_name = %s), %s, 'DO 0')",
				s.QuoteText(key.child.Schema), s.QuoteText(key.constraint), s.QuoteText(s.dropForeignKey(key))),
			"PREPARE mqb FROM @mqb", "EXECUTE mqb")
	}

	clauses, _, err := s.reshapeClauses(ctx, r)
	return append(statements, "TRUNCATE TABLE "+r.existing.quoted, s.alterTable(placed.Name, clauses), "SET foreign_key_checks = 1"), err
}

// reshapeClauses returns the parts of an ALTER TABLE for a table without rows. weakened has the indexes that
// they drop, or that stop being unique.
func (s *mysqlSession) reshapeClauses(ctx context.Context, r *reshaping) (clauses, weakened []string, err error) {
	for i := range r.existing.columns {
		present := &r.existing.columns[i]
		if !r.isRetyped(present.Name) && (!r.isRekeyed || !containsName(append(r.newKey(), r.existing.primaryKey()...), present.Name)) {
			continue
		}

		attributes, err := s.attributesOf(ctx, r.existing, present)
		if err != nil {
			return nil, nil, err
		}

		clauses = append(clauses, "MODIFY COLUMN "+present.quoted+" "+reshapeColumn(r, present, attributes))
	}

	definition, err := s.readDefinition(ctx, r.existing.name)
	if err != nil {
		return nil, nil, err
	}

	for _, index := range r.existing.indexes {
		item := definition.Find(binlog.ItemIndex, index.name)
		if item == nil || !slices.ContainsFunc(item.Uses, r.isRetyped) {
			continue
		}

		text := reshapeIndex(r, index, item)
		if clauses = append(clauses, "DROP INDEX "+s.QuoteName(index.name)); text != "" {
			clauses = append(clauses, "ADD "+text)
		}

		if text == "" || index.isUnique && !strings.HasPrefix(text, "UNIQUE") {
			weakened = append(weakened, index.name)
		}
	}

	return append(clauses, s.keyClauses(r)...), weakened, nil
}

func (s *mysqlSession) keyClauses(r *reshaping) (clauses []string) {
	if !r.isRekeyed {
		return nil
	}

	if len(r.existing.primaryKey()) > 0 {
		clauses = append(clauses, "DROP PRIMARY KEY")
	}

	if slices.Contains(r.existing.primaryKey(), rowNumberColumn) {
		clauses = append(clauses, "DROP COLUMN "+rowNumberColumn)
	}

	if key := s.keyDefinition(r.from); key != "" {
		clauses = append(clauses, "ADD "+key)
	}

	return clauses
}

// lastingAttributes finds the comment and the check of a column. Its default is a value of the former type.
var lastingAttributes = regexp.MustCompile(`^(?:'(?:[^'\\]|\\.)*'|[^'])*?( (?:COMMENT '|CHECK \().*)?$`)

// reshapeColumn returns what follows the name in the new definition of a column.
func reshapeColumn(r *reshaping, present *column, attributes string) string {
	key, typ := r.newKey(), reshapedType(r, present)
	isNullable := (present.Nullable || r.isRelaxed(present.Name)) && !containsName(key, present.Name)
	attributes = strings.Replace(attributes, jsonCheck(present), "", 1)
	lasting := lastingAttributes.ReplaceAllString(attributes, "$1")
	isCounter := strings.Contains(strings.TrimSuffix(attributes, lasting), " AUTO_INCREMENT")

	switch {
	case present.isComputed, !r.isRetyped(present.Name) && isNullable == present.Nullable && !isCounter:
		return typ.String() + attributes
	case isCounter && typ.Type == message.TypeInt && (!r.isRekeyed || slices.Index(key, present.Name) == 0):
		lasting = " AUTO_INCREMENT" + lasting
	}

	return typ.withNullability(isNullable) + lasting
}

func reshapedType(r *reshaping, present *column) mysqlType {
	if typ, ok := r.retyped[present.Name]; ok {
		return typeOfColumn(typ)
	}

	return typeOfColumn(present.Column)
}

// reshapeIndex returns the definition of an index with the prefixes that the new types need, or "" if they allow no such index.
func reshapeIndex(r *reshaping, existing index, item *binlog.Item) string {
	if !r.existing.hasColumns(existing.columns) || strings.HasPrefix(item.Text, "SPATIAL") {
		return item.Text
	}

	types := lists.Map(existing.columns, func(name string) mysqlType { return reshapedType(r, r.existing.find(name)) })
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
		name := sqltext.MySQL.QuoteName(existing.columns[i])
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

type foreignKey struct {
	child      db.Name
	constraint string
}

func (s *mysqlSession) dropForeignKey(key foreignKey) string {
	return "ALTER TABLE " + s.quoteTable(key.child) + " DROP FOREIGN KEY " + s.QuoteName(key.constraint)
}

// foreignKeysInTheWay returns those from and to a table for which the server would refuse its new shape.
func (s *mysqlSession) foreignKeysInTheWay(ctx context.Context, r *reshaping) (keys []foreignKey, err error) {
	const query = "SELECT table_schema, table_name, constraint_name, %scolumn_name FROM information_schema.key_column_usage" +
		" WHERE referenced_table_name IS NOT NULL AND %[1]stable_schema = ? AND %[1]stable_name = ?"

	var key foreignKey
	var name string
	for _, side := range []string{"", "referenced_"} {
		err := sqlrows.Query(ctx, s.schema, fmt.Sprintf(query, side), s.databaseOf(r.existing.name), r.existing.name.Table).
			Each([]any{&key.child.Schema, &key.child.Table, &key.constraint, &name}, func() {
				if (r.isRetyped(name) || r.isRekeyed && containsName(r.existing.primaryKey(), name)) && !slices.Contains(keys, key) {
					keys = append(keys, key)
				}
			})
		if err != nil {
			return nil, err
		}
	}

	return keys, nil
}
