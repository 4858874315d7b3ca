package create

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/url"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/tableinfo"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

// With column_types: infer, the first transaction chooses the types, and later records may prove them wrong. The
// table itself has all that is needed to correct them, so any partition can do it, also after a crash. Its comment
// names the route that has created it, and a column that has had no value yet has the type of a placeholder.

// placeholders are types of text that no values are inferred as.
var placeholders = map[dialect.Dialect]string{dialect.Postgres: "character varying", dialect.MySQL: "mediumtext", dialect.SQLite: "varchar"}

func creatorComment(routeUID string) string {
	return fmt.Sprintf("types inferred by mqb (%.8x)", sha256.Sum256([]byte(routeUID)))
}

// withComment adds creatorComment to a CREATE TABLE. It must not reach a table that somebody else has just created.
func (p *Plan) withComment(statement string) string {
	if p == nil || !p.Config.InfersTypes() {
		return statement
	}

	table, comment := p.Config.QuotedTable(), creatorComment(p.RouteUID)
	switch p.Config.Dialect() {
	case dialect.Postgres:
		return strings.Replace(statement, " IF NOT EXISTS", "", 1) + "; COMMENT ON TABLE " + table + " IS '" + comment + "'"
	case dialect.MySQL:
		return statement + " COMMENT '" + comment + "'"
	}

	return strings.Replace(statement, table+" (", table+" /* "+comment+" */ (", 1)
}

// IsCreator reports whether a route has created a table with inferred types.
func IsCreator(ctx context.Context, server Server, table *tableinfo.Table, routeUID string) (bool, error) {
	text, err := server.describe(ctx, table)
	return strings.Contains(text, creatorComment(routeUID)), err
}

func isCell(from *message.Column) bool { return from != nil && from.Spelling == message.SpellingCell }

func isDeclared(from *message.Column) bool { return from != nil && from.Type != message.TypeUnknown }

// isPlain reports whether a value comes from CSV or JSON, and no step has given it a type.
func isPlain(table *message.Table, from *message.Column) bool {
	return !isDeclared(from) && (table == nil || table.System == "")
}

// hasInferred reports whether the route has chosen the type for such values, and may correct it.
func (p *Plan) hasInferred(from *message.Column) bool {
	return p.Freedom == MayRetype && isPlain(p.source, from)
}

// settles reports whether a value is the first one of a placeholder.
func (p *Plan) settles(column *plannedColumn, raw []byte, from *message.Column) bool {
	return p.Freedom == MayRetype && !isDeclared(from) && column.Type.Column.Native == p.placeholder &&
		p.guesser.Add(tabular.Guess{}, raw, from) != tabular.Guess{}
}

// isOfKind reports whether a value like this one could have led to a type. Others would be read as something
// that they may not mean, such as "n" as false.
func (p *Plan) isOfKind(raw []byte, from, to *message.Column) bool {
	if to.Type == message.TypeText {
		return true
	}

	switch typ := p.typeOf(raw, from).Type; {
	case isBoolean(to):
		return typ == message.TypeBool
	case typ == message.TypeInstant && p.converter.Target == message.SystemMySQL:
		return to.Type == message.TypeTimestamp
	default:
		return typ == to.Type || isNumber(typ) && isNumber(to.Type)
	}
}

func (p *Plan) typeOf(raw []byte, from *message.Column) message.Column {
	return p.guesser.Add(tabular.Guess{}, raw, from).Column()
}

// keepsSpelling reports whether the server prints each value of an inferred type like its cell.
func keepsSpelling(typ message.Type, from *message.Column) bool {
	notation := cmp.Or(from.Notation, &message.Notation{})
	return typ == message.TypeBool || typ == message.TypeInt && !notation.DecimalComma || typ == message.TypeDate && notation.DateOrder == ""
}

// lacksType reports whether the server has no type for a cell, as with nanoseconds, or NaN in MySQL.
func (p *Plan) lacksType(raw []byte, from *message.Column) bool {
	own := p.typeOf(raw, from)
	if own.Type != message.TypeFloat && own.Type != message.TypeTimestamp && own.Type != message.TypeInstant {
		return false
	}

	own.Scale, own.Native = min(own.Scale, microDigits), "inferred" // in SQLite, a type without a name takes anything
	_, err := p.converter.Convert(raw, from, &own)

	return err != nil
}

func isBoolean(column *message.Column) bool {
	return column.Type == message.TypeBool || column.Native == "tinyint(1)"
}

// makeText gives up the inferred type of a column, unless its earlier values would change their meaning, or
// cells their spelling. Outside of PostgreSQL, true is stored as 1, and an instant without its zone.
// SQLite can't replace the column of an index.
func (p *Plan) makeText(c int, raw []byte, from *message.Column) error {
	d, typ := p.Config.Dialect(), p.columns[c].Type
	if p.columns[c].Name == p.Config.Version {
		return fmt.Errorf("has the value %.60s, but it is the version, and its column is %s", raw, typ.Column.Native)
	}

	respells := isCell(from) && !keepsSpelling(p.Table.Columns[c].Type.Column.Type, from)
	if respells || d != dialect.Postgres && (isBoolean(typ.Column) || typ.Is(message.TypeTimestamp)) || d == dialect.SQLite && typ.Field.IsKey {
		return fmt.Errorf("has the value %.60s, but earlier records have made its column %s (drop the table, add the step cast?%s=string, and read the input again from its start)",
			raw, typ.Column.Native, url.QueryEscape(p.columns[c].lastField))
	}

	column := p.edit(c)
	column.Type.Column, column.change = &message.Column{Type: message.TypeText}, becomesText

	return nil
}

// Warnings says which columns lose their inferred type.
func (p *Plan) Warnings() (texts []string) {
	for c, column := range p.columns {
		if column.change != becomesText {
			continue
		}

		earlier := p.Table.Columns[c].Type.Column
		text := fmt.Sprintf("column %q of table %s became text, since a value doesn't fit %s", column.Name, p.Config.QuotedTable(), earlier.Native)
		if isBoolean(earlier) {
			text += " (its earlier values are now in lower case)"
		}

		texts = append(texts, text)
	}

	return texts
}

// plannedColumn is columnFinder.column for the columns whose types a plan needs.
func (f *columnFinder) plannedColumn(field string) *inferredColumn {
	c := f.plan.findColumn(field)
	if c < 0 || f.plan.columns[c].change != isNew && f.plan.columns[c].change != settled {
		return nil
	}

	name := f.plan.columns[c].Name
	if f.byName[name] == nil {
		f.byName[name] = &inferredColumn{name: name, guess: f.plan.Surveyed[field]}
		f.columns = append(f.columns, f.byName[name])
	}

	return f.byName[name]
}

// guessValue lets a value of CSV or JSON choose the type as it does in Parquet. Cells need column_types: infer.
func (p *Plan) guessValue(column *inferredColumn, raw string, table *message.Table, from *message.Column) {
	if from == nil && table != nil {
		from = table.Rest
	}

	if isPlain(table, from) && (!isCell(from) || p.Config.InfersTypes() && !p.lacksType([]byte(raw), from)) {
		column.guess = p.guesser.Add(column.guess, []byte(raw), from)
	} else {
		column.hasUnguessedValue = true
	}
}

// useGuess chooses the type of a column after all of its values.
func (p *Plan) useGuess(column *inferredColumn) {
	if column.hasUnguessedValue || column.system != "" || isDeclared(&column.source) {
		return
	}

	switch guessed := column.guess.Column(); {
	case guessed.Type == message.TypeText:
		column.kind = kindText
	case guessed.Type != message.TypeUnknown:
		column.source = guessed
	case p.Freedom == MayRetype && !column.isKey:
		column.system, column.source = p.converter.Target, message.Column{Type: message.TypeText, Native: p.placeholder}
	}
}

// HasOnlyCells reports whether the first message is a row of a CSV file without any type.
func HasOnlyCells(messages *message.Batch) bool {
	table := messages.Row(0).Table
	return table != nil && len(table.Columns) == 0 && isCell(table.Rest)
}
