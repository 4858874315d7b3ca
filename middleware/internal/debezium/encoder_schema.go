package debezium

import (
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/typed/connect"
	"github.com/mqbridge/mqb/message"
)

// tablePlan has what all events of a table share.
type tablePlan struct {
	table   *message.Table
	columns []column
	indexes map[string]int
	// head and keyHead are the texts before the payloads of events and keys. In optionalHead, all columns may
	// be null: a change may be older than the NOT NULL that its input has found in the catalog.
	head, optionalHead, keyHead string
	// sourceName and sourceTable are the members of source that never change.
	sourceName, sourceTable string
}

func (e *Encoder) newPlan(table *message.Table) (*tablePlan, error) {
	plan := &tablePlan{table: table, indexes: indexColumns(table.Columns)}
	fields := make([]schema, len(table.Columns))
	for i := range table.Columns {
		source := &table.Columns[i]
		fields[i] = e.columnSchema(source, table.System)
		fields[i].Field, fields[i].Optional = source.Name, source.Nullable

		values, _, err := fields[i].describe(table.System)
		if err != nil {
			return nil, err
		}

		if source.Type == message.TypeUnknown && !e.options.HasSchemas {
			values.kind = connect.KindAny
		}

		plan.columns = append(plan.columns, newColumn(source.Name, values))
		plan.columns[i].isText = values.base == connect.String && (source.Type == message.TypeText || source.Type == message.TypeUUID) &&
			source.Spelling != message.SpellingExtendedJSON
	}

	plan.sourceName = `"version":"mqb","connector":` + quote(connectorOf(table.System)) + `,"name":` + quote(e.options.Name)
	plan.sourceTable = `,"db":` + quote(e.options.Database) + `,"schema":` + quote(table.Schema) + `,"table":` + quote(table.Name)
	if table.System == message.SystemMySQL {
		plan.sourceTable = `,"db":` + quote(table.Schema) + `,"table":` + quote(table.Name)
	}

	if e.options.HasSchemas {
		plan.setHeads(e.options.Name+"."+table.QualifiedName(), fields)
	}

	return plan, nil
}

func connectorOf(system message.System) string { return strings.ToLower(string(system)) }

func (p *tablePlan) setHeads(topic string, fields []schema) {
	p.keyHead = `{"schema":null,"payload":`
	if key := p.table.Key; len(key) > 0 {
		p.keyHead = headOf(schema{Type: connect.Struct, Name: topic + ".Key", Fields: lists.Map(key, func(i int) schema { return fields[i] })})
	}

	p.head = headOf(eventSchema(topic, p.table.System, fields))
	for i := range fields {
		fields[i].Optional = true
	}

	p.optionalHead = headOf(eventSchema(topic, p.table.System, fields))
}

func headOf(described schema) string {
	text, _ := json.Marshal(described) // it has no value that could fail
	return `{"schema":` + string(text) + `,"payload":`
}

func required(typ, name string) schema { return schema{Type: typ, Field: name} }
func optional(typ, name string) schema { return schema{Type: typ, Field: name, Optional: true} }

func eventSchema(topic string, system message.System, fields []schema) schema {
	row := func(name string) schema {
		return schema{Type: connect.Struct, Fields: fields, Optional: true, Name: topic + ".Value", Field: name}
	}

	transaction := schema{
		Type: connect.Struct, Optional: true, Name: "event.block", Version: 1, Field: "transaction",
		Fields: []schema{required(connect.String, "id"), required(connect.Int64, "total_order"), required(connect.Int64, "data_collection_order")},
	}

	return schema{Type: connect.Struct, Name: topic + ".Envelope", Version: 2, Fields: []schema{
		row("before"), row("after"), sourceSchema(system), transaction, required(connect.String, "op"),
		optional(connect.Int64, "ts_ms"), optional(connect.Int64, "ts_us"), optional(connect.Int64, "ts_ns"),
	}}
}

func sourceSchema(system message.System) schema {
	snapshot := schema{
		Type: connect.String, Optional: true, Name: connect.NameEnum, Version: 1, Default: json.RawMessage(`"false"`), Field: "snapshot",
		Parameters: map[string]string{connect.ParameterAllowed: "true,first,first_in_data_collection,last_in_data_collection,last,false,incremental"},
	}

	fields := []schema{
		required(connect.String, "version"), required(connect.String, "connector"), required(connect.String, "name"), required(connect.Int64, "ts_ms"),
		snapshot, required(connect.String, "db"), optional(connect.String, "sequence"), optional(connect.Int64, "ts_us"), optional(connect.Int64, "ts_ns"),
	}
	if system == message.SystemMySQL {
		fields = append(fields, optional(connect.String, "table"), required(connect.Int64, "server_id"), optional(connect.String, "gtid"),
			required(connect.String, "file"), required(connect.Int64, "pos"), required(connect.Int32, "row"), optional(connect.Int64, "thread"), optional(connect.String, "query"))
	} else {
		fields = append(fields, required(connect.String, "schema"), required(connect.String, "table"),
			optional(connect.Int64, "txId"), optional(connect.Int64, "lsn"), optional(connect.Int64, "xmin"))
	}

	return schema{Type: connect.Struct, Fields: fields, Name: "io.debezium.connector." + connectorOf(system) + ".Source", Version: 1, Field: "source"}
}

// columnSchema returns the type that Debezium gives a column.
func (e *Encoder) columnSchema(column *message.Column, system message.System) schema {
	if special, ok := e.nativeSchema(column, system); ok {
		return special
	}

	switch column.Type {
	case message.TypeBool:
		return newSchema(connect.Boolean)
	case message.TypeInt:
		return e.integerSchema(column)
	case message.TypeDecimal:
		return e.decimalSchema(column.Size, column.Scale, column.Size > 0)
	case message.TypeFloat:
		if column.Size == 32 {
			return newSchema(connect.Float)
		}

		return newSchema(connect.Double)
	case message.TypeBytes:
		return newSchema(connect.Bytes)
	case message.TypeBits:
		return bitsSchema(column)
	case message.TypeDate, message.TypeTime, message.TypeTimestamp, message.TypeInstant, message.TypeInterval:
		return newSchema(e.timeName(column, system))
	case message.TypeUUID:
		return newSchema(connect.NameUUID)
	case message.TypeJSON:
		return newSchema(connect.NameJSON)
	case message.TypeEnum:
		return labelSchema(connect.NameEnum, column.Labels, system)
	case message.TypeArray:
		if column.Element != nil {
			element := e.columnSchema(column.Element, system)
			return schema{Type: connect.Array, Items: &element, Optional: true}
		}
	}

	return newSchema(connect.String)
}

// moneyScale is the default of Debezium's money.fraction.digits.
const moneyScale = 2

func isMoney(column *message.Column) bool {
	return column.Type == message.TypeOther && column.Native == "money"
}

var mysqlGeometries = []string{"geometry", "linestring", "polygon", "multipoint", "multilinestring", "multipolygon", "geometrycollection", "geomcollection"}

// nativeSchema returns the types that depend on more than the column's Type.
func (e *Encoder) nativeSchema(column *message.Column, system message.System) (_ schema, ok bool) {
	geometry := []schema{required(connect.Bytes, "wkb"), optional(connect.Int32, "srid")}
	isMySQL, isPostgres := system == message.SystemMySQL, system == message.SystemPostgres

	var special schema
	switch base := mysql.BaseType(column.Native); {
	case base == "point" && (isMySQL || isPostgres):
		special = newSchema(connect.NamePoint)
		special.Fields = []schema{required(connect.Double, "x"), required(connect.Double, "y"), optional(connect.Bytes, "wkb"), geometry[1]}
	case isMySQL && slices.Contains(mysqlGeometries, base):
		special = newSchema(connect.NameGeometry)
		special.Fields = geometry
	case isMySQL && base == "year":
		special = newSchema(connect.NameYear)
	case isMySQL && base == "set":
		special = labelSchema(connect.NameEnumSet, mysql.Labels(column.Native), system)
	case !isPostgres || column.Type != message.TypeOther:
	case isMoney(column):
		special = e.decimalSchema(0, moneyScale, true)
	case base == "xml":
		special = newSchema(connect.NameXML)
	case base == "time" && strings.HasSuffix(column.Native, " with time zone"):
		special = newSchema(connect.NameZonedTime)
	}

	return special, special.Type != ""
}

func (e *Encoder) integerSchema(column *message.Column) schema {
	size := column.Size
	if column.Unsigned {
		size++
	}

	switch {
	case column.Size == 0 || column.Size > 64 || size > 64 && e.options.PreciseUnsigned:
		return withParameter(newSchema(connect.NameDecimal), connect.ParameterScale, "0")
	case size <= 16:
		return newSchema(connect.Int16)
	case size <= 32:
		return newSchema(connect.Int32)
	}

	return newSchema(connect.Int64)
}

func (e *Encoder) decimalSchema(digits, scale int, hasScale bool) schema {
	switch {
	case e.options.Decimals == DecimalsString:
		return newSchema(connect.String)
	case e.options.Decimals == DecimalsDouble:
		return newSchema(connect.Double)
	case !hasScale:
		variable := newSchema(connect.NameVariableDecimal)
		variable.Fields = []schema{required(connect.Int32, "scale"), required(connect.Bytes, "value")}
		return variable
	}

	fixed := withParameter(newSchema(connect.NameDecimal), connect.ParameterScale, strconv.Itoa(scale))
	if digits > 0 {
		fixed.Parameters[connect.ParameterPrecision] = strconv.Itoa(digits)
	}

	return fixed
}

func bitsSchema(column *message.Column) schema {
	length := column.Size
	switch {
	case length == 1 && column.Padded:
		return newSchema(connect.Boolean)
	case length == 0:
		length = math.MaxInt32
	}

	return withParameter(newSchema(connect.NameBits), connect.ParameterLength, strconv.Itoa(length))
}

// timeName follows Debezium's time.precision.mode adaptive, and for MySQL adaptive_time_microseconds.
func (e *Encoder) timeName(column *message.Column, system message.System) string {
	unit := ""
	switch {
	case column.Scale > 6:
		unit = "Nano"
	case column.Scale > 3, column.Type == message.TypeTime && system == message.SystemMySQL:
		unit = "Micro"
	}

	switch column.Type {
	case message.TypeDate:
		return connect.NameDate
	case message.TypeTime:
		return connect.TimePrefix + unit + "Time"
	case message.TypeTimestamp:
		return connect.TimePrefix + unit + "Timestamp"
	case message.TypeInstant:
		return connect.NameZonedTimestamp
	}

	if e.options.StringIntervals {
		return connect.NameInterval
	}

	return connect.TimePrefix + "MicroDuration"
}

func labelSchema(name string, labels []string, system message.System) schema {
	if system == message.SystemMySQL {
		labels = lists.Map(labels, func(label string) string { return strings.ReplaceAll(label, ",", `\,`) })
	}

	return withParameter(newSchema(name), connect.ParameterAllowed, strings.Join(labels, ","))
}

func withParameter(typ schema, name, value string) schema {
	typ.Parameters = map[string]string{name: value}
	return typ
}
