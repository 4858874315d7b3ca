package clickhousetarget

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/message"
)

// Alter implements db.Session.
func (s *session) Alter(ctx context.Context, placement db.Placement, change db.Alteration) error {
	return wrapError("alter table "+placement.Name.String(), s.alter(ctx, placement, change))
}

func (s *session) alter(ctx context.Context, placement db.Placement, change db.Alteration) error {
	switch change.Kind {
	case db.DropIndex:
		return nil
	case db.RenameTable:
		return s.renameTable(ctx, db.Name{Schema: placement.Name.Schema, Table: change.Name}, placement.Name)
	}

	existing, err := s.readExisting(ctx, placement.Name)
	if err != nil {
		return err
	}

	at := findColumn(existing.columns, alteredColumn(placement, change))
	var present *clickhouse.Column
	if at >= 0 && change.Kind != db.AddColumn {
		present = &existing.columns[at]
		switch isKey := slices.Contains(existing.key(), at); { // the server can't alter the sorting key
		case isKey && change.Kind == db.AllowNull:
			return nil
		case isKey || losesZeros(placement, change, *present):
			return s.replaceColumn(ctx, placement, change, existing, at)
		}
	}

	statement, err := s.alterStatement(placement, change, present)
	if err != nil {
		return err
	}

	return explainRefusal(s.executeDDL(ctx, statement))
}

// alteredColumn returns the present name of the column that a change is about.
func alteredColumn(placement db.Placement, change db.Alteration) string {
	if change.Kind == db.RenameColumn || change.Kind == db.AllowNull {
		return change.Name
	}

	return placement.From.Columns[change.Column].Name
}

// Explain implements db.Session.
func (s *session) Explain(placement db.Placement, change db.Alteration) string {
	switch change.Kind {
	case db.DropIndex:
		return ""
	case db.RenameTable:
		return "RENAME TABLE " + s.quoteTable(db.Name{Schema: placement.Name.Schema, Table: change.Name}) + " TO " + s.quoteTable(placement.Name)
	case db.RenameColumn, db.ChangeType:
		if slices.Contains(placement.From.Key, change.Column) { // the server can't alter it
			return strings.TrimSuffix(s.moveAside(placement.Name), ";")
		}
	}

	statement, err := s.alterStatement(placement, change, nil)
	if err != nil {
		return "-- " + err.Error()
	}

	return statement
}

// alterStatement returns the statement for a change of a column. present is nil if that is missing or unknown.
func (s *session) alterStatement(placement db.Placement, change db.Alteration, present *clickhouse.Column) (string, error) {
	from, prefix := placement.From, "ALTER TABLE "+s.quoteTable(placement.Name)
	switch change.Kind {
	case db.AddColumn:
		definition, err := s.defineAddedColumn(from, change.Column)
		return prefix + " ADD COLUMN IF NOT EXISTS " + definition, err
	case db.RenameColumn:
		return prefix + " RENAME COLUMN IF EXISTS " + clickhouse.QuoteName(change.Name) + " TO " + clickhouse.QuoteName(from.Columns[change.Column].Name), nil
	case db.ChangeType:
		source := &from.Columns[change.Column].Column
		isNullable := source.Nullable
		if present != nil {
			isNullable = describeColumn(*present).Nullable
		}

		return prefix + " MODIFY COLUMN " + defineColumn(newColumn(source, isNullable)), nil
	}

	typ := "<its type>"
	if present != nil {
		typ = present.Type
	} else if at := from.Find(change.Name); at >= 0 {
		typ = clickhouse.TypeOf(&from.Columns[at].Column)
	}

	return prefix + " MODIFY COLUMN " + clickhouse.QuoteName(change.Name) + " " + nullableType(typ), nil
}

// defineAddedColumn gives a column its Fill as the default. The server uses that for the parts that lack the
// column, so it rewrites nothing.
func (s *session) defineAddedColumn(from *db.Table, index int) (string, error) {
	source := &from.Columns[index]
	column := newColumn(&source.Column, true)
	if !source.HasFill || source.Fill == nil {
		return defineColumn(column), nil
	}

	literal, err := s.literalOf(from, index, source.Fill, new(clickhouse.DescribeColumn(column.Name, column.Type)))
	column.Type += " DEFAULT " + literal
	return defineColumn(column), err
}

// literalOf returns an expression for a value of the source, in the type of a column.
func (s *session) literalOf(from *db.Table, index int, raw []byte, to *message.Column) (string, error) {
	value, err := s.encoder.appendValue(nil, from, index, raw, to)
	if err != nil || string(value) == "null" { // a zero date may become NULL
		return "NULL", err
	}

	literal := string(value) // a float stays a number, since the server would round a text badly
	if value[0] == '"' {
		value = unquote(value)
	}

	if to.Type == message.TypeInstant {
		value = bytes.TrimSuffix(value, []byte("Z"))
	}

	if to.Type != message.TypeFloat || literal[0] == '"' {
		literal = "CAST(" + clickhouse.QuoteText(string(value)) + " AS " + to.Native + ")"
	}

	return literal, nil
}

// replaceColumn renames or retypes a column by moving the rows to a new table.
func (s *session) replaceColumn(ctx context.Context, placement db.Placement, change db.Alteration, existing *table, at int) error {
	old, source := existing.columns[at], &placement.From.Columns[change.Column].Column
	wanted := clickhouse.Column{Name: source.Name, Type: old.Type, Comment: old.Comment}
	if change.Kind == db.ChangeType {
		wanted.Type = newColumn(source, describeColumn(old).Nullable).Type
	}

	if wanted.Name == old.Name && wanted.Type == old.Type {
		return nil
	}

	var values, names []string
	for _, column := range existing.columns {
		values, names = append(values, clickhouse.QuoteName(column.Name)), append(names, clickhouse.QuoteName(column.Name))
	}

	names[at] = clickhouse.QuoteName(wanted.Name)
	if losesZeros(placement, change, old) {
		values[at] = fmt.Sprintf("toDecimalString(%s, %d)", values[at], describeColumn(old).Scale)
	}

	replaced := map[string]clickhouse.Column{old.Name: wanted}
	return s.exchange(ctx, placement.Name, existing.redefine(replaced, existing.keyNames(replaced), true), func(spare db.Name) []string {
		return []string{fmt.Sprintf("%s SELECT %s, %s, 0 FROM %s FINAL", s.insertInto(spare, names...), strings.Join(values, ", "), versionColumn, s.quoteTable(placement.Name))}
	})
}

// losesZeros reports whether the server's own conversion would make "1.5" of 1.50.
func losesZeros(placement db.Placement, change db.Alteration, old clickhouse.Column) bool {
	return change.Kind == db.ChangeType && describeColumn(old).Type == message.TypeDecimal && clickhouse.TypeOf(&placement.From.Columns[change.Column].Column) == "String"
}
