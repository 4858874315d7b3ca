package debezium

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/connect"
	"github.com/mqbridge/mqb/message"
)

// DecoderOptions configure a Decoder.
type DecoderOptions struct {
	// NeedsSchema refuses events without a schema.
	NeedsSchema bool
	// ColumnTypes has the types for events without a schema, by "column" or "table.column".
	ColumnTypes map[string]ColumnType
	// Placeholder is Debezium's unavailable.value.placeholder.
	Placeholder string
	// KeepsLineBreaks is for JSON columns. Without it, they become spaces, so that a row is one line.
	KeepsLineBreaks bool
}

// Decoder turns change events into rows. It is not safe for concurrent use.
type Decoder struct {
	options      DecoderOptions
	placeholders placeholders
	values, keys unwrapper

	tables     map[string]*eventTable // see identify
	tableBytes int                    // of their keys

	// The others are scratch.
	identity, old, content, decoded []byte
	row, before                     rowFields
	unchanged, jsonNulls            []int
	decimals                        decimals
}

// NewDecoder returns a decoder.
func NewDecoder(options DecoderOptions) *Decoder {
	return &Decoder{options: options, placeholders: newPlaceholders(options.Placeholder), tables: map[string]*eventTable{}}
}

// eventTable is a version of a table that events come from.
type eventTable struct {
	columns []column
	indexes map[string]int
	// described is the one of withBefore and withoutBefore that fits the last update.
	described, withBefore, withoutBefore *message.Table
}

// Decode appends the row of message i to out. It appends nothing for a message that changes no row, such as
// a tombstone or a heartbeat, or after an error.
func (d *Decoder) Decode(out, in *message.Batch, i int) error {
	if len(in.Payload(i)) == 0 {
		return nil
	}

	if len(in.Payload(i))+len(in.Key(i)) > growth.MaxSpareBytes {
		defer d.dropScratch()
	}

	if from := in.Row(i).Table; from != nil && (from.System == message.SystemAvro || from.System == message.SystemProtobuf) {
		return fmt.Errorf("the event was decoded as plain %s, without Debezium's types (use Avro, and put debezium directly after schema_registry)", from.System)
	}

	schema, payload, err := d.values.unwrap(in.Payload(i))
	if err != nil {
		return err
	}

	change := event{schema: schema}
	if isChange, err := change.read(payload); err != nil || !isChange {
		return err
	}

	table, err := d.findTable(&change, in.Key(i))
	if err != nil {
		return err
	}

	count, start := out.Len(), len(out.Arena)
	if err := d.appendMessage(out, in.Msg(i), table, &change); err != nil {
		out.Truncate(count)
		out.Arena = out.Arena[:start]
		return fmt.Errorf("table %s: %w", table.described.QualifiedName(), err)
	}

	if _, ok := in.Meta(i, headerLacksBefore); ok {
		out.NoteLacksBefore()
	}

	out.SetKey(in.Key(i))
	out.SetTime(change.commitMillis())
	copyMetadata(out, in, i)
	addSourceMetadata(out, table.described)
	return nil
}

func (d *Decoder) dropScratch() {
	*d = Decoder{options: d.options, placeholders: d.placeholders, tables: d.tables, tableBytes: d.tableBytes}
}

// addSourceMetadata describes the last message in the way of the inputs that capture changes.
func addSourceMetadata(out *message.Batch, table *message.Table) {
	out.AddText("debezium.operation", out.Row(out.Len()-1).Op.String())
	out.AddText("debezium.schema", table.Schema)
	out.AddText("debezium.table", table.Name)
}

// maxTableBytes bounds the schemas that a decoder remembers. tableOverhead counts for each of them.
const maxTableBytes, tableOverhead = 8 << 20, 1 << 10

var errNoSchema = errors.New("the event has no schema, so dates, times, decimals and bytes look like numbers and texts " +
	"(set value.converter.schemas.enable=true in Debezium; or set schemas: false, and name these columns in column_types)")

func (d *Decoder) findTable(change *event, key []byte) (*eventTable, error) {
	if change.schema == nil && d.options.NeedsSchema {
		return nil, errNoSchema
	}

	// A key that another converter has written names no columns. The row has their values anyway.
	if len(key) > 0 && key[0] == '{' && jsontext.Valid(key) {
		_, key, _ = d.keys.unwrap(key)
	} else {
		key = nil
	}

	d.identify(change, key)
	if table := d.tables[string(d.identity)]; table != nil {
		return table, nil
	}

	table, err := d.newTable(change, key)
	if err != nil {
		return nil, err
	}

	if d.tableBytes += len(d.identity) + tableOverhead; d.tableBytes > maxTableBytes {
		d.tables, d.tableBytes = map[string]*eventTable{}, len(d.identity)+tableOverhead
	}

	d.tables[string(d.identity)] = table
	return table, nil
}

// identify sets identity to all that newTable looks at.
func (d *Decoder) identify(change *event, key []byte) {
	d.identity = d.identity[:0]
	for _, part := range [...][]byte{change.schema, change.connector, change.database, change.schemaName, change.table} {
		d.identity = append(binary.AppendUvarint(d.identity, uint64(len(part))), part...)
	}

	d.identity = appendNames(d.identity, key)
	if change.schema == nil {
		d.identity = appendNames(append(d.identity, 0), change.row())
	}
}

// appendNames appends the escaped names of an object's members, each with a line break.
func appendNames(dst, object []byte) []byte {
	for members, _ := jsontext.NewMembers(object); members.Next(); {
		dst = append(append(dst, members.Name...), '\n')
	}

	return dst
}

func namesOf(object []byte) (names []string) {
	for members, _ := jsontext.NewMembers(object); members.Next(); {
		names = append(names, string(jsontext.AppendUnescaped(nil, members.Name)))
	}

	return names
}

func (d *Decoder) newTable(change *event, key []byte) (*eventTable, error) {
	system, name := systemOf(unquote(change.connector)), unquote(change.table)
	fields, err := d.rowSchema(change, name)
	if err != nil {
		return nil, err
	}

	table, columns := &eventTable{}, make([]message.Column, len(fields))
	for i, field := range fields {
		values := format{kind: connect.KindAny}
		columns[i] = message.Column{Name: field.Field, Nullable: true}
		if field.Type != "" || change.schema != nil {
			if values, columns[i], err = field.describe(system); err != nil {
				return nil, fmt.Errorf("the schema is invalid: field %q %w", field.Field, err)
			}
		}

		table.columns = append(table.columns, newColumn(field.Field, values))
		table.columns[i].fallback = string(field.Default)
	}

	if table.indexes = indexColumns(columns); len(table.indexes) < len(columns) {
		return nil, errors.New("the row has two fields with the same name")
	}

	describe := func(fullBefore bool) *message.Table {
		return &message.Table{
			System: system, Schema: cmp.Or(unquote(change.schemaName), unquote(change.database)), Name: name,
			Columns: columns, Key: table.findColumns(namesOf(key)), FullBefore: fullBefore,
		}
	}
	table.withBefore, table.withoutBefore = describe(true), describe(false)
	if table.described = table.withBefore; system == message.SystemPostgres {
		table.described = table.withoutBefore
	}

	return table, nil
}

// findColumns returns the indexes of columns, or nil if one is missing.
func (t *eventTable) findColumns(names []string) (indexes []int) {
	for _, name := range names {
		at, ok := t.indexes[name]
		if !ok {
			return nil
		}

		indexes = append(indexes, at)
	}

	return indexes
}

func systemOf(connector string) message.System {
	switch connector {
	case connectorPostgres:
		return message.SystemPostgres
	case connectorMySQL, connectorMariaDB:
		return message.SystemMySQL
	}

	return "Debezium"
}

// rowSchema returns the fields of an event's rows. Without a schema, only those in ColumnTypes have a type.
func (d *Decoder) rowSchema(change *event, table string) (fields []schema, err error) {
	if change.schema == nil {
		for _, name := range namesOf(change.row()) {
			typ, ok := d.options.ColumnTypes[table+"."+name]
			if !ok {
				typ = d.options.ColumnTypes[name]
			}

			typ.schema.Field = name
			fields = append(fields, typ.schema)
		}

		return fields, nil
	}

	var envelope schema
	if err := json.Unmarshal(change.schema, &envelope); err != nil {
		return nil, fmt.Errorf("the schema is invalid: %w", err)
	}

	at := slices.IndexFunc(envelope.Fields, func(part schema) bool { return part.Field == "after" || part.Field == "before" })
	if at < 0 {
		return nil, errors.New("the schema describes neither before nor after")
	}

	return envelope.Fields[at].Fields, nil
}

// appendMessage appends the payload of an event, and describes it.
func (d *Decoder) appendMessage(out *message.Batch, record *message.Message, table *eventTable, change *event) (err error) {
	if d.row.read(change.row(), table.columns, table.indexes); len(d.row.others) > 0 {
		return fmt.Errorf("field \"%s\" is not in the schema", shown(d.row.otherName))
	}

	op, hasBefore := change.op, !isNull(change.before)
	switch {
	case op == message.OpDelete:
		d.clearFillers(table)
	case op == message.OpUpdate && hasBefore:
		table.described = table.withBefore
	case op == message.OpUpdate:
		table.described = table.withoutBefore
	}

	start := len(out.Arena)
	if out.Arena, err = d.appendRow(out.Arena, table, op); err != nil {
		return err
	}

	// An update of the key arrives as a delete and a create, and the create may lack values as any update.
	// As an insert, it would store NULL for them. As an update, it fails in outputs that need them.
	if len(d.unchanged) > 0 && op != message.OpDelete {
		op = message.OpUpdate
	}

	out.Add(start, len(out.Arena)-start, record.Ordinal, record.Next)
	out.Describe(table.described, op)
	for _, at := range d.jsonNulls {
		out.NoteJSONNull(at)
	}

	if op != message.OpUpdate {
		return nil
	}

	for _, at := range d.unchanged {
		out.NoteUnchanged(at)
	}

	return d.noteBefore(out, table, change.before)
}

// appendRow appends the fields of row, and sets unchanged and jsonNulls.
func (d *Decoder) appendRow(dst []byte, table *eventTable, op message.Op) (_ []byte, err error) {
	d.unchanged, d.jsonNulls = d.unchanged[:0], d.jsonNulls[:0]
	start := len(dst)
	for i, value := range d.row.values {
		if value == nil {
			continue
		}

		if op != message.OpRead && d.placeholders.match(value) {
			d.unchanged = append(d.unchanged, i)
			continue
		}

		column := &table.columns[i]
		dst = append(dst, column.prefix...)
		at := len(dst)
		if dst, err = d.appendField(dst, value, table, i); err != nil {
			return dst, err
		}

		if len(dst)-start > maxRowBytes {
			return dst, errLargeRow
		}

		if !isNull(value) && string(bytes.TrimSpace(dst[at:])) == null {
			d.jsonNulls = append(d.jsonNulls, i)
		}
	}

	return jsontext.CloseObject(dst, start), nil
}

// noteBefore notes the old values of the columns that an update has changed.
func (d *Decoder) noteBefore(out *message.Batch, table *eventTable, before []byte) (err error) {
	d.before.read(before, table.columns, table.indexes)
	for i, value := range d.before.values {
		if (value == nil || d.placeholders.match(value)) && !isNull(before) && !slices.Contains(d.unchanged, i) {
			out.NoteLacksBefore()
		}

		if value == nil || bytes.Equal(value, d.row.values[i]) || d.placeholders.match(value) || slices.Contains(d.unchanged, i) {
			continue
		}

		if d.old, err = d.appendField(d.old[:0], value, table, i); err != nil {
			return fmt.Errorf("in before, %w", err)
		}

		out.NoteBefore(i, d.old)
	}

	return nil
}

// clearFillers replaces made-up values in the row of a delete by null. If PostgreSQL logs only the key,
// Debezium fills the other columns with defaults and zeros. An output with another key would take them for
// real, and delete the wrong row or none.
func (d *Decoder) clearFillers(table *eventTable) {
	if table.described.System != message.SystemPostgres {
		return
	}

	key, isFilled := table.described.Key, true
	for i, value := range d.row.values {
		isFilled = isFilled && (slices.Contains(key, i) || table.columns[i].isFiller(value))
	}

	if isFilled {
		table.described = table.withoutBefore
	}

	for i, value := range d.row.values {
		isImpossible := string(value) == `""` && table.columns[i].kind == connect.KindJSON
		if value != nil && (isImpossible || isFilled && key != nil && !slices.Contains(key, i)) {
			d.row.values[i] = nullValue
		}
	}
}

var nullValue = []byte(null)

// isFiller reports whether Debezium may have put a value in place of one that it doesn't know.
func (c *column) isFiller(value []byte) bool {
	switch view(value) {
	case "", null, c.fallback, "0", "0.0", "false", `""`, "[]", "{}", `"{}"`, zeroDecimal, zeroVariableDecimal, zeroInstant, zeroZonedTime, zeroInterval, zeroPoint, `"1970-01-01Z"`:
		return true
	}

	return string(bytes.Trim(value, "0.\"")) == "" // a decimal as a string
}

// Debezium's values for unknown ones, in columns that can't be null.
const (
	zeroDecimal         = `"AA=="`
	zeroVariableDecimal = `{"scale":0,"value":"AA=="}`
	zeroInstant         = `"1970-01-01T00:00:00Z"`
	zeroZonedTime       = `"00:00:00Z"`
	zeroInterval        = `"P0Y0M0DT0H0M0S"`
	zeroWKB             = `"wkb":"AQEAAAAAAAAAAAAAAAAAAAAAAAAA","srid":null}`
	zeroPoint           = `{"x":0.0,"y":0.0,` + zeroWKB
)
