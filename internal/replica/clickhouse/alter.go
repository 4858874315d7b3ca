package clickhouse

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/fault"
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

	existing, err := s.readTable(ctx, placement.Name)
	if err != nil {
		return err
	} else if existing == nil {
		return errors.New("the table doesn't exist")
	}

	at := findColumn(existing.columns, alteredColumn(placement, change))
	var present *dial.Column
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

	return s.executeDDL(ctx, statement)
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
func (s *session) alterStatement(placement db.Placement, change db.Alteration, present *dial.Column) (string, error) {
	from, prefix := placement.From, "ALTER TABLE "+s.quoteTable(placement.Name)
	switch change.Kind {
	case db.AddColumn:
		definition, err := s.defineAddedColumn(from, change.Column)
		return prefix + " ADD COLUMN IF NOT EXISTS " + definition, err
	case db.RenameColumn:
		return prefix + " RENAME COLUMN IF EXISTS " + quoteName(change.Name) + " TO " + quoteName(from.Columns[change.Column].Name), nil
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
		typ = typeOf(&from.Columns[at].Column)
	}

	return prefix + " MODIFY COLUMN " + quoteName(change.Name) + " " + nullableType(typ), nil
}

// defineAddedColumn gives a column its Fill as the default. The server uses that for the parts that lack the
// column, so it rewrites nothing.
func (s *session) defineAddedColumn(from *db.Table, index int) (string, error) {
	source := &from.Columns[index]
	column := newColumn(&source.Column, true)
	if !source.HasFill || source.Fill == nil {
		return defineColumn(column), nil
	}

	to := dial.DescribeColumn(column.Name, column.Type)
	value, err := s.encoder.appendValue(nil, from, index, source.Fill, &to)
	if err != nil {
		return "", err
	}

	literal := string(value) // a float stays a number, since the server would round a text badly
	if value[0] == '"' {
		value = unquote(value)
	}

	if to.Type == message.TypeInstant {
		value = bytes.TrimSuffix(value, []byte("Z"))
	}

	if to.Type != message.TypeFloat || literal[0] == '"' {
		literal = "CAST(" + quoteText(string(value)) + " AS " + column.Type + ")"
	}

	column.Type += " DEFAULT " + literal
	return defineColumn(column), nil
}

// replaceColumn renames or retypes a column by moving the rows to a new table.
func (s *session) replaceColumn(ctx context.Context, placement db.Placement, change db.Alteration, existing *table, at int) error {
	old, source := existing.columns[at], &placement.From.Columns[change.Column].Column
	wanted := dial.Column{Name: source.Name, Type: old.Type}
	if change.Kind == db.ChangeType {
		wanted.Type = newColumn(source, describeColumn(old).Nullable).Type
	}

	if wanted.Name == old.Name && wanted.Type == old.Type {
		return nil
	}

	definition, ok := existing.withColumn(old, wanted)
	if !ok {
		return fault.Permanent(fmt.Errorf("ClickHouse can't change the column %s", old.Name), s.moveAside(placement.Name))
	}

	var values, names []string
	for _, column := range existing.columns {
		values, names = append(values, quoteName(column.Name)), append(names, quoteName(column.Name))
	}

	names[at] = quoteName(wanted.Name)
	if losesZeros(placement, change, old) {
		values[at] = fmt.Sprintf("toDecimalString(%s, %d)", values[at], describeColumn(old).Scale)
	}

	return s.rebuild(ctx, placement.Name, definition, values, names)
}

// losesZeros reports whether the server's own conversion would make "1.5" of 1.50.
func losesZeros(placement db.Placement, change db.Alteration, old dial.Column) bool {
	return change.Kind == db.ChangeType && describeColumn(old).Type == message.TypeDecimal && typeOf(&placement.From.Columns[change.Column].Column) == "String"
}

// withColumn returns the table's definition after its name, with another name or type for a column.
// It keeps what a user has added, such as an index.
func (t *table) withColumn(old, wanted dial.Column) (definition string, ok bool) {
	first := "(" + quoteName(t.columns[0].Name) + " "
	start, oldColumn := strings.Index(t.definition, " "+first), quoteName(old.Name)+" "+old.Type
	if start < 0 || !strings.Contains(t.definition[start:], oldColumn) {
		return "", false
	}

	var key []string
	for _, at := range t.key() {
		if name := t.columns[at].Name; name == old.Name {
			key = append(key, quoteName(wanted.Name))
		} else {
			key = append(key, quoteName(name))
		}
	}

	definition = strings.Replace(t.definition[start:], oldColumn, quoteName(wanted.Name)+" "+wanted.Type, 1)
	for _, oldKey := range []string{"(" + t.sortingKey + ")", t.sortingKey} {
		if before, after, ok := strings.Cut(definition, " ORDER BY "+oldKey+" "); ok {
			return before + " ORDER BY (" + strings.Join(key, ", ") + ") " + after, true
		}
	}

	return "", false
}

// rebuild copies a table's rows with their versions to a table with another definition, and swaps the two.
func (s *session) rebuild(ctx context.Context, name db.Name, definition string, values, columns []string) error {
	hash := fnv.New64a()
	hash.Write([]byte(name.Table))
	prefix := fmt.Sprintf("%srebuild_%016x_", db.OwnPrefix, hash.Sum64())
	spare := db.Name{Schema: name.Schema, Table: fmt.Sprint(prefix, s.term)}

	// Without its table, the late EXCHANGE of an earlier term fails.
	var leftovers []db.Name
	tables := fmt.Sprintf("FROM system.tables WHERE database = %s AND startsWith(name, %s)", quoteText(s.databaseOf(name)), quoteText(prefix))
	err := s.selectRows(ctx, []string{"name"}, tables, func(row db.Row) error {
		leftovers = append(leftovers, db.Name{Schema: name.Schema, Table: string(unquote(row[0]))})
		return nil
	})
	if err != nil {
		return err
	}

	for _, leftover := range leftovers {
		if err := s.dropTable(ctx, leftover); err != nil {
			return err
		}
	}

	for _, statement := range []string{
		"CREATE TABLE " + s.quoteTable(spare) + definition,
		fmt.Sprintf("%s SELECT %s, %s, 0 FROM %s FINAL", s.insertInto(spare, columns...), strings.Join(values, ", "), versionColumn, s.quoteTable(name)),
		"EXCHANGE TABLES " + s.quoteTable(spare) + " AND " + s.quoteTable(name),
	} {
		if err := s.executeDDL(ctx, statement); err != nil {
			return err
		}
	}

	return s.dropTable(ctx, spare)
}
