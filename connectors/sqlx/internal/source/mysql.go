package source

import (
	"context"
	"database/sql"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/sqltext"
	"github.com/mqbridge/mqb/message"
)

func (t *sqlTable) mysqlCatalog() mysql.Catalog { return mysql.Catalog{DB: t.db} }

// describeMySQL finds the primary key and the types of the columns.
func (t *sqlTable) describeMySQL(ctx context.Context) error {
	if err := dialect.CursorVersions.CheckServer(ctx, t.dialect, t.db); err != nil {
		return err
	}

	var key []string
	if t.cfg.SelectQuery == "" {
		var err error
		if key, err = t.mysqlCatalog().KeyColumns(ctx, t.name.Schema, t.name.Table); err != nil {
			return err
		}
	}

	names := t.placeNames(key)
	fields, placeFields, err := t.describeResult(ctx, names)
	if err != nil {
		return err
	}

	declared, err := t.declaredColumns(ctx)
	if err != nil {
		return err
	}

	table := &message.Table{System: message.SystemMySQL, Schema: t.name.Schema, Name: t.name.Table}
	for _, field := range fields {
		table.Columns = append(table.Columns, t.describeField(field, declared))
	}

	table.Key = keyIndexes(table, key)
	t.sqlRows = newSQLRows(t.cfg, table)

	for i, field := range placeFields {
		column := t.describeField(field, declared)
		if column.Type == message.TypeJSON || field.DatabaseTypeName() == "GEOMETRY" || field.DatabaseTypeName() == "VECTOR" {
			return connectors.Permanent(fmt.Errorf("column %s has the type %s, which has no usable order", names[i], column.Native), "use another cursor_column")
		}

		operand, err := t.sortedAs(ctx, names[i], field)
		if err != nil {
			return err
		}

		labels := mysql.Labels(declared[strings.ToLower(names[i])].Native)
		t.place = append(t.place, mysqlPlaceColumn(operand, column, field.DatabaseTypeName(), labels))
		if i == 0 {
			t.isInteger, t.isNullable = strings.Contains(field.DatabaseTypeName(), "INT"), column.Nullable
			t.mayBeEqual = key == nil && hasEqualSpellings(column.Type)
		}
	}

	return nil
}

// sortedAs returns the expression by which a column is sorted. An index of MariaDB pads a CHAR with spaces
// even if its collation says otherwise, so it has "a" and "a\t" in the wrong order. An expression avoids it.
func (t *sqlTable) sortedAs(ctx context.Context, name string, field *sql.ColumnType) (string, error) {
	column := t.column(name)
	if field.DatabaseTypeName() != "CHAR" {
		return column, nil
	}

	var collation string
	err := t.db.QueryRowContext(ctx, "SELECT COLLATION((SELECT "+column+" FROM "+t.from+" t LIMIT 0))").Scan(&collation)
	if strings.Contains(collation, "nopad") {
		return "CONCAT(" + column + ")", err
	}

	return column, err
}

// declaredColumns returns the columns of the table by their names in lower case. It warns of invisible ones.
func (t *sqlTable) declaredColumns(ctx context.Context) (map[string]message.Column, error) {
	found, err := t.mysqlCatalog().Columns(ctx, t.name.Schema, t.name.Table)
	if err != nil && (t.cfg.SelectQuery == "" || mysql.Code(err) == 0) { // a query need not read this table
		return nil, err
	}

	columns := map[string]message.Column{}
	for _, column := range found.Columns {
		columns[strings.ToLower(column.Name)] = column.Column
		if column.IsInvisible && t.cfg.SelectQuery == "" {
			t.hiddenColumns = append(t.hiddenColumns, fmt.Sprintf("column %s of table %s is invisible, and is not read (to read it, name it in a select_query)", column.Name, t.cfg.Table))
		}
	}

	return columns, nil
}

// describeField describes a column of the result. The result of a select_query has few details. A column
// of the table with the same name supplies those that no expression can change.
func (t *sqlTable) describeField(field *sql.ColumnType, declared map[string]message.Column) message.Column {
	column, isDeclared := declared[strings.ToLower(field.Name())]
	if t.cfg.SelectQuery != "" || !isDeclared {
		result := mysql.DescribeColumn(field.Name(), resultType(field))
		isSameDecimal := result.Type == message.TypeDecimal && result.Scale == column.Scale && result.Size <= column.Size+1
		if result.Type != column.Type || result.Type != message.TypeBits && !isSameDecimal {
			column = result
		}

		if column.Nullable = true; column.Native == "null" {
			column.Type, column.Native = message.TypeUnknown, ""
		}
	}

	column.Name = field.Name()
	switch {
	case column.Type == message.TypeBytes, column.Type == message.TypeBits:
		column.Spelling = message.SpellingHex
	case column.Type == message.TypeJSON, t.cfg.IsText():
		column.Spelling = message.SpellingQuoted
	}

	return column
}

// resultType returns a type that holds each value of a column of a result.
func resultType(field *sql.ColumnType) string {
	name := strings.ToLower(field.DatabaseTypeName())
	digits, scale, _ := field.DecimalSize()
	switch name {
	case "decimal": // earlier releases have created columns with one spare digit
		return fmt.Sprintf("decimal(%d,%d)", min(digits+1, 65), min(scale, 30))
	case "time", "datetime", "timestamp":
		return fmt.Sprintf("%s(%d)", name, min(scale, 6))
	case "bit":
		return "bit(64)"
	case "char", "varchar", "text", "enum", "set", "":
		return "longtext"
	case "binary", "varbinary", "blob", "vector":
		return "longblob"
	}

	if integer, ok := strings.CutPrefix(name, "unsigned "); ok {
		return integer + " unsigned"
	}

	return name
}

var decimalLiteral = regexp.MustCompile(`^-?\d+(\.\d+)?$`)

// mysqlPlaceColumn writes the values of places as literals of the column's own type. The server compares
// a number with a string as floats, and an enum with a string as texts, though it sorts it by its number.
func mysqlPlaceColumn(name string, column message.Column, fieldType string, labels []string) sqlPlaceColumn {
	place := sqlPlaceColumn{operand: name, selected: "CAST(" + name + " AS CHAR)"}
	literal := textLiteral
	switch {
	case fieldType == "ENUM" || fieldType == "SET":
		place.operand, place.isOrdinal = "CAST("+name+" AS UNSIGNED)", true
		place.selected = "CAST(" + place.operand + " AS CHAR)"
		literal = func(text string) (string, bool) { return ordinalLiteral(text, labels, fieldType == "SET") }
	case column.Type == message.TypeInt, column.Type == message.TypeDecimal:
		literal = func(text string) (string, bool) { return text, decimalLiteral.MatchString(text) }
	case column.Type == message.TypeFloat:
		place.selected = name
		literal = func(text string) (string, bool) {
			number, err := strconv.ParseFloat(text, column.Size)
			return strconv.FormatFloat(number, 'e', -1, 64), err == nil
		}
	case column.Type == message.TypeBytes, column.Type == message.TypeBits:
		place.selected, place.isBinary = name, true
		literal = func(text string) (string, bool) {
			value, ok := cutHex(text, binaryMark)
			if column.Type == message.TypeBits {
				return new(big.Int).SetBytes(value).String(), ok
			}

			return fmt.Sprintf("X'%X'", value), ok
		}
	case column.Type == message.TypeTime:
		literal = func(text string) (string, bool) {
			quoted, ok := textLiteral(text)
			return "CAST(" + quoted + " AS TIME(6))", ok
		}
	}

	place.bind = func(text string) (string, []any, error) {
		if value, ok := literal(text); ok {
			return value, nil, nil
		}

		return "", nil, fmt.Errorf("%w: the stored position has %q, which is not a value of %s %s", errAltered, text, column.Name, column.Native)
	}
	return place
}

func textLiteral(text string) (string, bool) {
	if value, ok := cutHex(text, textMark); ok {
		text = string(value)
	}

	return sqltext.MySQL.QuoteText(text), true
}

// ordinalLiteral returns the number of an enum or a set. Older positions have its labels.
func ordinalLiteral(text string, labels []string, isSet bool) (string, bool) {
	if number, ok := strings.CutPrefix(text, ordinalMark); ok {
		return number, decimalLiteral.MatchString(number)
	}

	if text == "" {
		return "0", true
	}

	if !isSet {
		i := slices.Index(labels, text)
		return strconv.Itoa(i + 1), i >= 0
	}

	var members uint64
	for label := range strings.SplitSeq(text, ",") {
		i := slices.Index(labels, label)
		if i < 0 {
			return "", false
		}

		members |= 1 << i
	}

	return strconv.FormatUint(members, 10), true
}
