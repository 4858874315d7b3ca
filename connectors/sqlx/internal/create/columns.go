package create

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

// inferredColumn is a column for a field of the first messages.
type inferredColumn struct {
	name  string
	isKey bool
	// source describes the field in the words of system. If it has TypeUnknown, kind decides.
	source message.Column
	system message.System
	kind   inferredKind

	hasTypedValue, hasPlainValue bool

	// Only a Plan sets these.
	guess             tabular.Guess
	hasUnguessedValue bool
}

type inferredKind uint8

const (
	kindNull inferredKind = iota
	kindBoolean
	kindBigint
	kindNumeric // whole numbers beyond bigint
	kindDouble
	kindJSON
	kindText
)

// maxNameBytes is the longest name that PostgreSQL doesn't truncate, and maxNameChars the longest in MySQL.
// maxCreatedColumns limits the fields that no table describes; PostgreSQL's limit is 1600.
const maxNameBytes, maxNameChars, maxCreatedColumns = 63, 64, 1000

// systemColumns are columns that every table of PostgreSQL has.
var systemColumns = []string{"tableoid", "ctid", "xmin", "cmin", "xmax", "cmax"}

// columnFinder collects the columns for some messages.
type columnFinder struct {
	dialect   dialect.Dialect
	plan      *Plan // nil unless it has chosen the names
	columns   []*inferredColumn
	byName    map[string]*inferredColumn
	tables    map[*message.Table]map[string]*message.Column // with their columns by name
	converter colconv.Converter
}

// findColumns returns the columns of the rows' tables and the other fields of the payloads, in the order of
// their first use. Other strings become text even if they look like dates, since later ones may not.
func findColumns(cfg *config.Endpoint, messages *message.Batch, plan *Plan) []*inferredColumn {
	finder := columnFinder{dialect: cfg.Dialect(), plan: plan, byName: map[string]*inferredColumn{}, tables: map[*message.Table]map[string]*message.Column{}}
	for i := range messages.Len() {
		table := messages.Row(i).Table
		described := finder.addTable(table)
		gjson.ParseBytes(messages.Payload(i)).ForEach(func(name, value gjson.Result) bool {
			switch column, source := finder.column(name.Str, false), described[name.Str]; {
			case column == nil:
			case value.Type != gjson.Null:
				finder.addValue(column, value, table, source)
			case source != nil && table.System == "" && !column.hasTypedValue:
				column.source = *source // see addTable
			}

			return true
		})
	}

	return finder.columns
}

// inferColumns returns the columns of a new table. plan may be nil.
func inferColumns(cfg *config.Endpoint, messages *message.Batch, plan *Plan) ([]inferredColumn, error) {
	found := findColumns(cfg, messages, plan)

	var columns []inferredColumn
	for _, name := range cfg.Key {
		i := slices.IndexFunc(found, func(column *inferredColumn) bool { return column.name == name })
		if i < 0 {
			i = slices.IndexFunc(found, func(column *inferredColumn) bool { return changes.SameName(column.name, name) })
		}

		if i < 0 {
			return nil, fmt.Errorf("no message of the first transaction has the field %q of the key", name)
		}

		// The key comes first, unless a table has decided the order.
		key := found[i]
		if key.name, key.isKey = name, true; key.system == "" {
			columns = append(columns, *key)
		}
	}

	for _, column := range found {
		if (!column.isKey || column.system != "") && column.name != cfg.ExtraColumn && column.name != cfg.DeletedColumn {
			columns = append(columns, *column)
		}
	}

	for i := range columns {
		columns[i].settleType(plan)
	}

	return columns, nil
}

// settleType comes after the last value. plan may be nil.
func (c *inferredColumn) settleType(plan *Plan) {
	// A middleware has changed some values, which may not fit the source's type.
	if c.hasPlainValue && c.source.Type != message.TypeBytes {
		c.source, c.system = message.Column{}, ""
	}

	if plan != nil {
		plan.useGuess(c)
	}

	if plan != nil && plan.Config.InfersTypes() {
		c.useTimeType(plan.converter.Target)
	}
}

// addTable adds all columns of a table, since a delete or an update may lack their fields.
func (f *columnFinder) addTable(table *message.Table) map[string]*message.Column {
	described, isKnown := f.tables[table]
	if isKnown || table == nil {
		return described
	}

	described = map[string]*message.Column{}
	for i := range table.Columns {
		source := &table.Columns[i]
		if described[source.Name] = source; table.System == "" && table.Name == "" {
			continue // a step has typed some fields of CSV or JSON, whose payloads decide the order
		}

		if column := f.column(source.Name, true); column != nil && column.system == "" {
			column.source, column.system = *source, table.System
		}
	}

	f.tables[table] = described
	return described
}

// column returns the column for a field, or nil if the table can't have one.
func (f *columnFinder) column(field string, isDescribed bool) *inferredColumn {
	if f.plan != nil {
		return f.plannedColumn(field)
	}

	name := field
	if f.dialect != dialect.Postgres {
		name = strings.ToLower(name) // "id" and "ID" would be one column
	}

	if column := f.byName[name]; column != nil {
		return column
	}

	isRefused := utf8.RuneCountInString(name) > maxNameChars
	if f.dialect == dialect.Postgres {
		isRefused = len(name) > maxNameBytes || slices.Contains(systemColumns, name)
	}

	if isRefused || name == "" || strings.IndexByte(name, 0) >= 0 || !isDescribed && len(f.columns) >= maxCreatedColumns {
		return nil
	}

	column := &inferredColumn{name: strings.Clone(field)}
	f.columns, f.byName[name] = append(f.columns, column), column
	return column
}

// addValue widens a column for a value that isn't null. source is nil if the table has no column for it.
func (f *columnFinder) addValue(column *inferredColumn, value gjson.Result, table *message.Table, source *message.Column) {
	if f.plan != nil {
		f.plan.guessValue(column, value.Raw, table, source)
	}

	if source != nil && source.Type == message.TypeUnknown && source.Spelling == message.SpellingExtendedJSON {
		source = nil // the _id of a document has a column, but only its values have types
	}

	kind := kindOf(value)
	if source == nil && kind == kindJSON && table != nil && table.Rest != nil && table.Rest.Spelling == message.SpellingExtendedJSON {
		kind, source = f.describeExtended(value, table.Rest)
	}

	column.kind = column.kind.commonKind(kind)
	switch {
	case source == nil:
		column.hasPlainValue = true
	case !column.hasTypedValue:
		column.source, column.hasTypedValue = *source, true
		if len(table.Columns) > 0 {
			column.system = table.System
		}
	default:
		column.source = commonColumn(column.source, *source, column.system)
	}
}

// describeExtended returns what an object of MongoDB stands for, such as {"$date": …}.
func (f *columnFinder) describeExtended(value gjson.Result, rest *message.Column) (inferredKind, *message.Column) {
	typed, _ := f.converter.Read([]byte(value.Raw), rest)
	switch typed.Type {
	case message.TypeText:
		return kindText, nil
	case message.TypeInt:
		return kindBigint, nil
	case message.TypeFloat:
		return kindDouble, nil
	case message.TypeDecimal, message.TypeBytes, message.TypeUUID:
		return kindText, &message.Column{Type: typed.Type}
	case message.TypeInstant:
		return kindText, &message.Column{Type: typed.Type, Scale: 3}
	}

	return kindJSON, nil
}

// commonColumn describes the values of two columns, such as those of two versions of a table.
func commonColumn(a, b message.Column, system message.System) message.Column {
	if a.Type == b.Type && a.Native == b.Native && a.Unit.Type == b.Unit.Type {
		return a
	}

	common := message.Column{Type: message.TypeText}
	if system == message.SystemSQLite && a.Native == b.Native { // which holds values of any type
		common.Native = a.Native
	}

	both := func(types ...message.Type) bool {
		return slices.Contains(types, a.Type) && slices.Contains(types, b.Type)
	}

	switch {
	case both(message.TypeBytes, message.TypeText) && (a.Type == message.TypeBytes || b.Type == message.TypeBytes) && common.Native == "":
		common.Type = message.TypeBytes
	case a.Type == message.TypeBytes: // no type holds both, so the bytes will be refused
		return b
	case b.Type == message.TypeBytes:
		return a
	case both(message.TypeInt, message.TypeBool) && !a.Unsigned && !b.Unsigned:
		common.Type, common.Size = message.TypeInt, 64
		if a.Unit.Type == b.Unit.Type {
			common.Unit = a.Unit
		}
	case both(message.TypeFloat):
		common.Type, common.Size = message.TypeFloat, 64
	case both(message.TypeInt, message.TypeDecimal, message.TypeFloat):
		common.Type = message.TypeDecimal
	case both(message.TypeDate, message.TypeTimestamp):
		common.Type, common.Scale = message.TypeTimestamp, max(a.Scale, b.Scale)
	case both(message.TypeTimestamp, message.TypeInstant):
		common.Type, common.Scale = message.TypeInstant, max(a.Scale, b.Scale)
	case both(message.TypeJSON):
		common.Type = message.TypeJSON
	}

	return common
}

func kindOf(v gjson.Result) inferredKind {
	switch v.Type {
	case gjson.Null:
		return kindNull
	case gjson.True, gjson.False:
		return kindBoolean
	case gjson.JSON:
		return kindJSON
	case gjson.Number:
		if strings.ContainsAny(v.Raw, ".eE") {
			return kindDouble
		}

		if _, err := strconv.ParseInt(v.Raw, 10, 64); err != nil {
			return kindNumeric
		}

		return kindBigint
	}

	return kindText
}

// commonKind returns the kind that can hold values of both.
func (k inferredKind) commonKind(o inferredKind) inferredKind {
	number := func(k inferredKind) bool { return k == kindBigint || k == kindNumeric || k == kindDouble }
	switch {
	case k == o || o == kindNull:
		return k
	case k == kindNull:
		return o
	case number(k) && number(o):
		return max(k, o)
	}

	return kindText
}

// typeIn returns the type of a column for values of this kind.
func (k inferredKind) typeIn(d dialect.Dialect) string {
	types := d.Phrases().PlainTypes
	return [...]string{kindNull: types.Text, kindBoolean: types.Boolean, kindBigint: types.Bigint, kindNumeric: types.Numeric, kindDouble: types.Double, kindJSON: types.JSON, kindText: types.Text}[k]
}
