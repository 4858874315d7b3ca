package postgres

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mqbridge/mqb/message"
)

// ColumnType is a column as a result, a replication stream or pg_attribute describes it.
type ColumnType struct {
	Name     string
	OID      uint32
	Modifier int32 // -1 if there is none
}

// typeStep is a type on the way from a column, through domains and arrays, to the type of single values.
type typeStep struct {
	Column    int      `json:"col"`
	OID       uint32   `json:"oid"`
	Modifier  int32    `json:"modifier"`
	Name      string   `json:"name"`
	Native    string   `json:"native"`
	Kind      string   `json:"kind"`
	IsArray   bool     `json:"is_array"`
	Delimiter string   `json:"delimiter"`
	Labels    []string `json:"labels"`
}

// typeStepsSQL needs no rights. An array hands its modifier to its elements, and a domain has its own.
const typeStepsSQL = `WITH RECURSIVE step(col, depth, oid, modifier) AS (
		SELECT n - 1, 0, oid::oid, modifier FROM ROWS FROM (unnest($1::int8[]), unnest($2::int4[])) WITH ORDINALITY c(oid, modifier, n)
		UNION ALL
		SELECT col, depth + 1, CASE t.typtype WHEN 'd' THEN t.typbasetype ELSE t.typelem END, CASE t.typtype WHEN 'd' THEN t.typtypmod ELSE modifier END
		FROM step JOIN pg_catalog.pg_type t ON t.oid = step.oid WHERE t.typtype = 'd' OR t.typoutput = 'pg_catalog.array_out'::regproc)
	SELECT coalesce(json_agg(s ORDER BY col, depth), '[]')::text FROM (
		SELECT col, depth, step.oid::int8, modifier, t.typname AS name, format_type(t.oid, modifier) AS native, t.typtype AS kind,
			t.typoutput = 'pg_catalog.array_out'::regproc AS is_array, t.typdelim AS delimiter,
			(SELECT array_agg(enumlabel ORDER BY enumsortorder) FROM pg_catalog.pg_enum WHERE enumtypid = t.oid) AS labels
		FROM step JOIN pg_catalog.pg_type t ON t.oid = step.oid) s`

// DescribeColumns looks up the types of columns in the catalog. A domain is described as its base type, with
// its own name as Native. A type that was dropped is TypeOther. The caller sets Spelling and Nullable.
func DescribeColumns(ctx context.Context, db Querier, types []ColumnType) ([]message.Column, error) {
	oids, modifiers := make([]int64, len(types)), make([]int32, len(types))
	for i, column := range types {
		oids[i], modifiers[i] = int64(column.OID), column.Modifier
	}

	var text string
	if err := db.QueryRow(ctx, typeStepsSQL, oids, modifiers).Scan(&text); err != nil {
		return nil, fmt.Errorf("look up the types of columns: %w", err)
	}

	var all []typeStep
	if err := json.Unmarshal([]byte(text), &all); err != nil {
		return nil, fmt.Errorf("look up the types of columns: %w", err)
	}

	steps := make([][]typeStep, len(types))
	for _, step := range all {
		steps[step.Column] = append(steps[step.Column], step)
	}

	columns := make([]message.Column, len(types))
	for i := range columns {
		columns[i] = describeSteps(steps[i])
		columns[i].Name = types[i].Name
	}

	return columns, nil
}

func describeSteps(steps []typeStep) message.Column {
	if len(steps) == 0 {
		return message.Column{Type: message.TypeOther}
	}

	var column message.Column
	switch step := steps[0]; {
	case step.Kind == "d":
		column = describeSteps(steps[1:])
	case step.Kind == "e":
		column = message.Column{Type: message.TypeEnum, Labels: step.Labels}
	case step.IsArray && step.Delimiter == ",":
		element := describeSteps(steps[1:])
		element.Nullable = true
		column = message.Column{Type: message.TypeArray, Element: &element}
		if element.Type == message.TypeArray { // of a domain, whose values are not a further dimension
			column = message.Column{Type: message.TypeOther}
		}
	case step.Name == "citext":
		column = message.Column{Type: message.TypeText}
	default:
		column = describeBuiltin(step.OID, int(step.Modifier))
	}

	column.Native = steps[0].Native
	return column
}

const (
	// headerSize is added to the modifiers of texts and decimals.
	headerSize = 4
	// maxSecondDigits is the most digits after the point of a second, and the default.
	maxSecondDigits = 6
	maxVarchar      = 10 << 20
	maxNumeric      = 1000
)

func describeBuiltin(oid uint32, modifier int) message.Column {
	secondDigits := maxSecondDigits
	if modifier >= 0 {
		secondDigits = min(modifier&0xFFFF, maxSecondDigits) // an interval has its fields in the upper half
	}

	switch oid {
	case pgtype.BoolOID:
		return message.Column{Type: message.TypeBool}
	case pgtype.Int2OID:
		return message.Column{Type: message.TypeInt, Size: 16}
	case pgtype.Int4OID:
		return message.Column{Type: message.TypeInt, Size: 32}
	case pgtype.Int8OID:
		return message.Column{Type: message.TypeInt, Size: 64}
	case pgtype.OIDOID:
		return message.Column{Type: message.TypeInt, Size: 32, Unsigned: true}
	case pgtype.Float4OID:
		return message.Column{Type: message.TypeFloat, Size: 32}
	case pgtype.Float8OID:
		return message.Column{Type: message.TypeFloat, Size: 64}
	case pgtype.NumericOID:
		if modifier < headerSize {
			return message.Column{Type: message.TypeDecimal}
		}

		// The scale has 11 bits and a sign.
		modifier -= headerSize
		return message.Column{Type: message.TypeDecimal, Size: modifier >> 16, Scale: (modifier&0x7FF ^ 0x400) - 0x400}
	case pgtype.TextOID:
		return message.Column{Type: message.TypeText}
	case pgtype.NameOID:
		return message.Column{Type: message.TypeText, Size: 63}
	case pgtype.VarcharOID, pgtype.BPCharOID:
		return message.Column{Type: message.TypeText, Size: max(0, modifier-headerSize), Padded: oid == pgtype.BPCharOID && modifier > 0}
	case pgtype.ByteaOID:
		return message.Column{Type: message.TypeBytes}
	case pgtype.BitOID, pgtype.VarbitOID:
		return message.Column{Type: message.TypeBits, Size: max(0, modifier), Padded: oid == pgtype.BitOID && modifier > 0}
	case pgtype.DateOID:
		return message.Column{Type: message.TypeDate}
	case pgtype.TimeOID:
		return message.Column{Type: message.TypeTime, Scale: secondDigits}
	case pgtype.TimestampOID:
		return message.Column{Type: message.TypeTimestamp, Scale: secondDigits}
	case pgtype.TimestamptzOID:
		return message.Column{Type: message.TypeInstant, Scale: secondDigits}
	case pgtype.IntervalOID:
		return message.Column{Type: message.TypeInterval, Scale: secondDigits}
	case pgtype.UUIDOID:
		return message.Column{Type: message.TypeUUID}
	case pgtype.JSONOID, pgtype.JSONBOID:
		return message.Column{Type: message.TypeJSON}
	}

	return message.Column{Type: message.TypeOther}
}

// HasType reports whether the role can use a type, such as the Native of a column from another database.
func HasType(ctx context.Context, db Querier, native string) (bool, error) {
	var isUsable bool
	err := db.QueryRow(ctx, `SELECT coalesce(has_type_privilege(to_regtype($1)::oid, 'USAGE'), false)
		AND (SELECT typtype <> 'p' FROM pg_catalog.pg_type WHERE oid = to_regtype($1))`, native).Scan(&isUsable)
	if Code(err) == "42501" { // the type's schema
		return false, nil
	}

	return isUsable, err
}

// TypeOf returns the type to create for a column of a system: its own within PostgreSQL, and otherwise the
// closest one that holds its values exactly. If the database lacks the type (see HasType), clear Native
// first. It returns "" for TypeUnknown.
func TypeOf(from message.System, column message.Column) string {
	if from == message.SystemPostgres && column.Native != "" {
		return column.Native
	}

	seconds := ""
	if column.Scale < maxSecondDigits {
		seconds = "(" + strconv.Itoa(column.Scale) + ")"
	}

	switch column.Type {
	case message.TypeUnknown:
		return ""
	case message.TypeBool:
		return "boolean"
	case message.TypeInt:
		return integerType(column)
	case message.TypeDecimal:
		if column.Size == 0 || column.Size > maxNumeric || column.Scale < 0 || column.Scale > column.Size {
			return "numeric"
		}

		return fmt.Sprintf("numeric(%d,%d)", column.Size, column.Scale)
	case message.TypeFloat:
		if column.Size == 32 {
			return "real"
		}

		return "double precision"
	case message.TypeText: // not char, which would add spaces
		if column.Size > 0 && column.Size <= maxVarchar {
			return fmt.Sprintf("varchar(%d)", column.Size)
		}
	case message.TypeBytes:
		return "bytea"
	case message.TypeBits:
		if column.Padded {
			return fmt.Sprintf("bit(%d)", column.Size)
		}

		return "varbit"
	case message.TypeDate:
		return "date"
	case message.TypeTime:
		if from == message.SystemMySQL { // from -838 to 838 hours
			return "interval" + seconds
		}

		return "time" + seconds
	case message.TypeTimestamp:
		return "timestamp" + seconds
	case message.TypeInstant:
		return "timestamptz" + seconds
	case message.TypeInterval:
		return "interval" + seconds
	case message.TypeUUID:
		return "uuid"
	case message.TypeJSON:
		return "jsonb"
	case message.TypeArray:
		if column.Element == nil || column.Element.Type == message.TypeUnknown {
			return "jsonb"
		}

		element := *column.Element
		element.Native = ""
		return TypeOf(from, element) + "[]"
	}

	return "text"
}

func integerType(column message.Column) string {
	bits := column.Size
	if column.Unsigned {
		bits++
	}

	switch {
	case column.Size == 0 || column.Size > 64:
		return "numeric"
	case bits <= 16:
		return "smallint"
	case bits <= 32:
		return "integer"
	case bits <= 64:
		return "bigint"
	}

	return "numeric(20,0)"
}
