package source

import (
	"context"
	"database/sql"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// writesOnlySQLite reports whether all rows go into columns of SQLite. Two spellings of a time are two
// values there, and perhaps two keys.
func writesOnlySQLite(spec *route.Spec) bool {
	return spec.HasOnlyTypedOutputs() && !slices.ContainsFunc(spec.Outputs(), func(leg route.OutputLeg) bool {
		output := config.Of(leg.Endpoint.Config)
		return output == nil || output.Dialect() != dialect.SQLite
	})
}

// describeSQLite finds the primary key and the declared types of the columns. keepsTimes means that times
// are read as they are spelled.
func (t *sqlTable) describeSQLite(ctx context.Context, keepsTimes bool) error {
	catalog, err := t.readSQLiteCatalog(ctx)
	if err != nil {
		return err
	}

	key := catalog.primaryKey
	if key == nil && catalog.rowID != "" {
		key = []string{catalog.rowID}
	}

	names := t.placeNames(key)
	fields, placeFields, err := t.describeResult(ctx, names)
	if err != nil {
		if strings.Contains(err.Error(), "no such table") {
			return dialect.MissingTable(t.name)
		}

		return err
	}

	table := &message.Table{System: message.SystemSQLite, Name: t.name.Table}
	for _, field := range fields {
		table.Columns = append(table.Columns, t.describeSQLiteField(field, catalog.required))
	}

	table.Key = keyIndexes(table, catalog.primaryKey)
	t.sqlRows = newSQLRows(t.cfg, table)

	for i, field := range placeFields {
		t.place = append(t.place, sqlitePlaceColumn(t.column(names[i]), field))
	}

	for i, field := range fields {
		if keepsTimes && isParsedTime(field) {
			t.fields[i].index = len(fields) + len(t.place) + len(t.extras)
			t.extras = append(t.extras, "+"+t.column(field.Name()))
		}
	}

	t.isInteger = strings.Contains(placeFields[0].DatabaseTypeName(), "INT")
	t.isNullable, t.mayBeEqual = true, key == nil && !t.isInteger
	return nil
}

func (t *sqlTable) describeSQLiteField(field *sql.ColumnType, required []string) message.Column {
	column := sqlite.DescribeColumn(field.Name(), field.DatabaseTypeName())
	column.Nullable = !slices.Contains(required, field.Name())
	column.Spelling = sqliteSpelling(column.Type, t.cfg.IsText())

	return column
}

// keepsSQLiteTimes reports whether times are read as they are spelled.
func keepsSQLiteTimes(cfg *config.Endpoint, spec *route.Spec) bool {
	return cfg.IsText() || cfg.Timestamps != "rfc3339" && writesOnlySQLite(spec)
}

// isParsedTime reports whether the driver parses the texts of a column. A + before the column hides its type.
func isParsedTime(field *sql.ColumnType) bool {
	return slices.Contains([]string{"DATE", "DATETIME", "TIMESTAMP"}, field.DatabaseTypeName())
}

func sqliteSpelling(typ message.Type, isText bool) message.Spelling {
	switch {
	case typ == message.TypeBytes:
		return message.SpellingHex
	case typ == message.TypeJSON, isText && typ != message.TypeUnknown:
		return message.SpellingQuoted
	}

	return message.SpellingPlain
}

// sqliteCatalog is what SQLite knows about a table. It is empty for a select_query.
type sqliteCatalog struct {
	primaryKey []string
	required   []string // columns with NOT NULL
	rowID      string   // a name for the rowid that no column hides; "" in a view
}

func (t *sqlTable) readSQLiteCatalog(ctx context.Context) (catalog sqliteCatalog, err error) {
	if t.cfg.SelectQuery != "" {
		return catalog, nil
	}

	found, err := sqlite.ReadColumns(ctx, t.db, t.name.Schema, t.name.Table)
	if found == nil {
		return catalog, err
	}

	catalog.primaryKey = found.Key
	rowIDs := []string{"rowid", "_rowid_", "oid"}
	for _, column := range found.Columns {
		rowIDs = slices.DeleteFunc(rowIDs, func(rowID string) bool { return strings.EqualFold(rowID, column.Name) })
		if column.IsRequired {
			catalog.required = append(catalog.required, column.Name)
		}
	}

	definition, _, err := sqlite.ReadDefinition(ctx, t.db, t.name.Schema, t.name.Table)
	if definition.Kind != "view" && len(rowIDs) > 0 {
		catalog.rowID = rowIDs[0]
	}

	return catalog, err
}

// sqlitePlaceColumn binds each value of a place in its own storage class. NULL sorts before numbers, numbers
// before texts, and texts before blobs.
func sqlitePlaceColumn(name string, field *sql.ColumnType) sqlPlaceColumn {
	hasNumbers := sqlite.DescribeColumn("", field.DatabaseTypeName()).Type != message.TypeText
	bind := func(text string) (string, []any, error) {
		var value any = text
		if text == nullMark {
			return "", nil, nil
		} else if data, ok := cutHex(text, binaryMark); ok {
			value = data
		} else if data, ok := cutHex(text, textMark); ok {
			value = string(data)
		} else if number := sqliteNumber(text); number != nil && hasNumbers {
			value = number
		}

		return "?", []any{value}, nil
	}

	// + hides the type of the column from the driver, which would parse dates.
	return sqlPlaceColumn{operand: name, selected: "+" + name, isBinary: true, marksNumbers: hasNumbers, bind: bind}
}

// sqliteNumber returns the integer or the float that has this text in a place, or nil.
func sqliteNumber(text string) any {
	if number, err := strconv.ParseInt(text, 10, 64); err == nil && strconv.FormatInt(number, 10) == text {
		return number
	}

	if number, err := strconv.ParseFloat(text, 64); err == nil && text != "NaN" && strconv.FormatFloat(number, 'g', -1, 64) == text {
		return number
	}

	return nil
}
