package debezium

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// The values of EncoderOptions.Decimals besides "precise", as in Debezium's decimal.handling.mode.
const (
	DecimalsString = "string"
	DecimalsDouble = "double"
)

// EncoderOptions configure an Encoder.
type EncoderOptions struct {
	// Name is Debezium's topic.prefix. Database is for sources other than MySQL, whose rows don't name theirs.
	Name, Database string
	// HasSchemas puts the schema into each event and key.
	HasSchemas bool
	// Placeholder is Debezium's unavailable.value.placeholder.
	Placeholder string
	// TombstoneKey is the metadata that marks a tombstone, or "" for deletes without one.
	TombstoneKey   string
	SkipsTruncates bool

	Decimals string
	// StringIntervals and PreciseUnsigned are Debezium's interval.handling.mode=string and
	// bigint.unsigned.handling.mode=precise.
	StringIntervals, PreciseUnsigned bool
	// Rounds sends what Debezium sends for a value that its type can't hold.
	Rounds bool

	// Identity names the partition, for the ids of messages.
	Identity message.Identity
}

// Encoder turns rows into change events. It is not safe for concurrent use.
type Encoder struct {
	options      EncoderOptions
	placeholders placeholders
	plans        map[*message.Table]*tablePlan

	// These describe the message that is being encoded.
	in    *message.Batch
	index int
	row   message.Row
	plan  *tablePlan
	times []byte // the fields that say when it was made
	// hasForbiddenNull means that a column of the event is null, although its schema says that it can't be.
	hasForbiddenNull bool

	// The others are scratch.
	fields               rowFields
	cells, oldCells      []cell
	key, oldKey, payload []byte
	data, digits         []byte
	values, elements     colconv.Converter
	decimals             decimals
}

// NewEncoder returns an encoder.
func NewEncoder(options EncoderOptions) *Encoder {
	return &Encoder{options: options, placeholders: newPlaceholders(options.Placeholder), plans: map[*message.Table]*tablePlan{}}
}

// cell is the value of a column, as its row spells it.
type cell struct {
	// text is nil for a value that the input left out.
	text       []byte
	isJSONNull bool
	// isVerbatim means that the event has the same text.
	isVerbatim bool
}

// The headers with which Debezium links the delete and the create of a changed key.
const headerNewKey, headerOldKey = "__debezium.newkey", "__debezium.oldkey"

// headerLacksBefore marks an event whose before isn't the whole old row: see message.Row.LacksBefore.
const headerLacksBefore = "mqb.lacks_before"

// Encode appends the events of message i to out: none for a skipped truncate, and up to three for a changed
// key. After an error, it appends nothing.
func (e *Encoder) Encode(out, in *message.Batch, i int) error {
	e.in, e.index, e.row = in, i, in.Row(i)
	if e.row.Op == message.OpTruncate && e.options.SkipsTruncates {
		return nil
	}

	if err := e.findPlan(); err != nil {
		return err
	}

	e.times = appendTimes(e.times[:0], time.Now())
	count, size := out.Len(), len(out.Arena)
	if err := e.appendEvents(out); err != nil {
		out.Truncate(count)
		out.Arena = out.Arena[:size]
		return fmt.Errorf("table %s: %w", e.row.Table.QualifiedName(), err)
	}

	e.numberParts(out, count)
	return nil
}

// maxPlans bounds the versions of tables that an encoder remembers.
const maxPlans = 2048

var errNoRow = errors.New("the message is not a row of a table (use an input such as postgres_cdc, mysql_cdc or sqlx)")

func (e *Encoder) findPlan() (err error) {
	table := e.row.Table
	if table == nil || table.Rest != nil || table.System == "" {
		return errNoRow
	}

	if e.plan = e.plans[table]; e.plan != nil {
		return nil
	}

	if e.plan, err = e.newPlan(table); err != nil {
		return fmt.Errorf("table %s: a column %w", table.QualifiedName(), err)
	}

	if len(e.plans) == maxPlans {
		clear(e.plans)
	}

	e.plans[table] = e.plan
	return nil
}

func (e *Encoder) appendEvents(out *message.Batch) (err error) {
	if e.row.Op == message.OpTruncate {
		e.key = e.appendNoKey(e.key[:0])
		return e.appendEvent(out, message.OpTruncate, e.key, nil, nil)
	}

	if err := e.readCells(); err != nil {
		return err
	}

	if e.key, err = e.appendKey(e.key[:0], e.cells); err != nil {
		return err
	}

	switch e.row.Op {
	case message.OpDelete:
		return e.appendDelete(out, e.key, e.cells, nil)
	case message.OpUpdate:
		return e.appendUpdate(out)
	}

	return e.appendEvent(out, e.row.Op, e.key, nil, e.cells)
}

// readCells takes the payload apart.
func (e *Encoder) readCells() error {
	payload := e.in.Payload(e.index)
	isRead := e.fields.readInOrder(payload, e.plan.columns) || jsontext.Valid(payload) && e.fields.read(payload, e.plan.columns, e.plan.indexes)
	if !isRead {
		return jsontext.HintAtParse(errors.New("the payload is not a JSON object"), payload)
	}

	if len(e.fields.others) > 0 && e.options.HasSchemas {
		return fmt.Errorf("field \"%s\" was added or changed by a middleware, so its type is unknown (set schemas: false, or only copy and rename fields)", shown(e.fields.otherName))
	}

	if column, ok := e.row.ComputedWithout(); ok {
		return fmt.Errorf("a field was computed from column %q, which the update left out because it is large and unchanged (set REPLICA IDENTITY FULL on the table)", column)
	}

	e.cells = e.cells[:0]
	for i, text := range e.fields.values {
		if e.row.IsUnchanged(i) {
			text = nil // a mapping may have filled it with null or a default
		}

		isVerbatim := e.plan.columns[i].isText && len(text) > 0 && text[0] == '"' && bytes.IndexByte(text, '\\') < 0
		e.cells = append(e.cells, cell{text: text, isJSONNull: isNull(text) && e.row.IsJSONNull(i), isVerbatim: isVerbatim})
	}

	return nil
}

// appendUpdate appends an update, or a delete and a create if it has changed the key.
func (e *Encoder) appendUpdate(out *message.Batch) (err error) {
	table, isKeyChanged := e.row.Table, false
	hasOldRow := table.FullBefore && !e.row.LacksBefore()

	e.oldCells = append(e.oldCells[:0], e.cells...)
	for i := range e.oldCells {
		isKey := slices.Contains(table.Key, i)
		if old, isChanged := e.row.Before(i); isChanged {
			e.oldCells[i], isKeyChanged = cell{text: old}, isKeyChanged || isKey
		} else if !isKey && !hasOldRow {
			e.oldCells[i] = cell{}
		}
	}

	switch {
	case !isKeyChanged && e.row.KeyChanged():
		return errors.New("the update changed the key, but a middleware has changed or removed a column of it (only copy and rename the columns of the key)")
	case !isKeyChanged && hasOldRow:
		return e.appendEvent(out, message.OpUpdate, e.key, e.oldCells, e.cells)
	case !isKeyChanged:
		return e.appendEvent(out, message.OpUpdate, e.key, nil, e.cells)
	}

	if e.oldKey, err = e.appendKey(e.oldKey[:0], e.oldCells); err != nil {
		return err
	}

	if err := e.appendDelete(out, e.oldKey, e.oldCells, e.key); err != nil {
		return err
	}

	if err := e.appendEvent(out, message.OpInsert, e.key, nil, e.cells); err != nil {
		return err
	}

	out.AddMeta(headerOldKey, e.payloadOfKey(e.oldKey))
	return nil
}

// appendDelete appends a delete and its tombstone. newKey is nil unless an update has changed the key.
func (e *Encoder) appendDelete(out *message.Batch, key []byte, before []cell, newKey []byte) error {
	if err := e.appendEvent(out, message.OpDelete, key, before, nil); err != nil {
		return err
	}

	if newKey != nil {
		out.AddMeta(headerNewKey, e.payloadOfKey(newKey))
	}

	if e.options.TombstoneKey != "" && len(e.row.Table.Key) > 0 {
		e.addMessage(out, len(out.Arena), key)
		out.AddText(e.options.TombstoneKey, "true")
	}

	return nil
}

// appendKey appends the key of a row. Debezium has none for a table without one. But Kafka's output would
// then use the message's id, which consumers can't parse, so this is Kafka Connect's spelling of no value.
func (e *Encoder) appendKey(dst []byte, cells []cell) (_ []byte, err error) {
	if len(e.row.Table.Key) == 0 {
		return e.appendNoKey(dst), nil
	}

	dst = append(dst, e.plan.keyHead...)
	start := len(dst)
	for _, i := range e.row.Table.Key {
		if cells[i].text == nil {
			return dst, fmt.Errorf("the row lacks its key %q", e.row.Table.Columns[i].Name)
		}

		if dst, err = e.appendField(dst, i, cells[i]); err != nil {
			return dst, err
		}
	}

	return e.closeHead(jsontext.CloseObject(dst, start)), nil
}

func (e *Encoder) appendNoKey(dst []byte) []byte {
	if e.options.HasSchemas {
		return append(dst, `{"schema":null,"payload":null}`...)
	}

	return append(dst, null...)
}

// payloadOfKey returns a key without its schema, as Kafka Connect writes it into a header by default.
func (e *Encoder) payloadOfKey(key []byte) []byte {
	if e.options.HasSchemas {
		return key[len(e.plan.keyHead) : len(key)-1]
	}

	return key
}

func (e *Encoder) closeHead(dst []byte) []byte {
	if e.options.HasSchemas {
		return append(dst, '}')
	}

	return dst
}

// appendEvent appends one event. before and after may be nil.
func (e *Encoder) appendEvent(out *message.Batch, op message.Op, key []byte, before, after []cell) (err error) {
	e.hasForbiddenNull = false
	if e.payload, err = e.appendRow(append(e.payload[:0], `{"before":`...), before, op == message.OpDelete); err != nil {
		return err
	}

	if e.payload, err = e.appendRow(append(e.payload, `,"after":`...), after, false); err != nil {
		return err
	}

	// The old values of computed fields are unknown, so they are only in the row that the message itself has.
	if others := e.fields.others; len(others) > 0 && after != nil {
		e.payload = extendObject(e.payload, others)
	} else if len(others) > 0 && e.row.Op == message.OpDelete {
		e.payload = append(extendObject(e.payload[:len(e.payload)-len(`,"after":null`)], others), `,"after":null`...)
	}

	e.payload = append(e.appendSource(append(e.payload, `,"source":`...), op), `,"transaction":null,"op":"`...)
	e.payload = append(append(append(e.payload, opLetters[op], '"'), e.times...), '}')

	head := e.plan.head
	if e.hasForbiddenNull {
		head = e.plan.optionalHead
	}

	start := len(out.Arena)
	out.Arena = e.closeHead(append(append(out.Arena, head...), e.payload...))
	e.addMessage(out, start, key)
	return nil
}

// extendObject adds fields, each after a comma, to the object at the end of dst.
func extendObject(dst, fields []byte) []byte {
	if dst = dst[:len(dst)-1]; dst[len(dst)-1] == '{' {
		fields = fields[1:]
	}

	return append(append(dst, fields...), '}')
}

// addMessage adds the message whose payload is the rest of the arena.
func (e *Encoder) addMessage(out *message.Batch, start int, key []byte) {
	record := e.in.Msg(e.index)
	out.Add(start, len(out.Arena)-start, record.Ordinal, record.Next)
	out.SetKey(key)
	out.CopyTime(e.in, e.index)
	copyMetadata(out, e.in, e.index)
	out.RemoveMeta(out.Len()-1, func(name []byte) bool { return string(name) == route.RemovalKey })

	if e.row.LacksBefore() && e.row.Table.FullBefore {
		out.PutMeta(out.Len()-1, headerLacksBefore, []byte("true"))
	}
}

func (e *Encoder) appendRow(dst []byte, cells []cell, isDeleted bool) (_ []byte, err error) {
	if cells == nil {
		return append(dst, null...), nil
	}

	start := len(dst)
	for i, value := range cells {
		switch {
		case isDeleted && isNull(value.text) && !value.isJSONNull:
			dst = e.appendUnknown(append(dst, e.plan.columns[i].prefix...), i)
		case value.text == nil:
			dst, err = e.appendPlaceholder(append(dst, e.plan.columns[i].prefix...), i)
		default:
			dst, err = e.appendField(dst, i, value)
		}

		if err != nil {
			return dst, err
		}
	}

	return jsontext.CloseObject(dst, start), nil
}

// appendUnknown appends null for a column of a deleted row, or a zero if its schema forbids null.
func (e *Encoder) appendUnknown(dst []byte, i int) []byte {
	if e.row.Table.Columns[i].Nullable {
		return append(dst, null...)
	}

	return append(dst, e.plan.columns[i].zero()...)
}

func (e *Encoder) appendPlaceholder(dst []byte, i int) ([]byte, error) {
	if placeholder := e.placeholders.of(&e.plan.columns[i].format); placeholder != "" {
		return append(dst, placeholder...), nil
	}

	if e.options.Rounds {
		return e.appendUnknown(dst, i), nil
	}

	return dst, fmt.Errorf("the change lacks field %q, and its type has no placeholder for an unchanged value "+
		"(set REPLICA IDENTITY FULL on the table, or send null with on_inexact: round)", e.row.Table.Columns[i].Name)
}

// appendSource appends where the change comes from.
func (e *Encoder) appendSource(dst []byte, op message.Op) []byte {
	dst = append(append(dst, '{'), e.plan.sourceName...)
	if millis, ok := e.in.Time(e.index); ok && op != message.OpRead {
		dst = appendTimes(dst, time.UnixMilli(millis))
	} else { // a copied row has no commit
		dst = append(dst, e.times...)
	}

	dst = append(strconv.AppendBool(append(dst, `,"snapshot":"`...), op == message.OpRead), `","sequence":null`...)
	dst = append(dst, e.plan.sourceTable...)

	if e.row.Table.System == message.SystemMySQL {
		dst = append(dst, `,"server_id":0,"gtid":`...)
		if gtid, ok := e.in.Meta(e.index, "mysql.gtid"); ok {
			dst = jsontext.AppendString(dst, gtid)
		} else {
			dst = append(dst, null...)
		}

		return append(dst, `,"file":"","pos":0,"row":0,"thread":null,"query":null}`...)
	}

	// The version of a change in PostgreSQL is its place in the log, raised where commits are out of order.
	lsn, _ := e.in.Meta(e.index, route.VersionKey)
	if !jsontext.IsNumber(lsn) || !jsontext.IsWhole(lsn) {
		lsn = nullValue
	}

	return append(append(append(dst, `,"txId":null,"lsn":`...), lsn...), `,"xmin":null}`...)
}

func appendTimes(dst []byte, now time.Time) []byte {
	dst = strconv.AppendInt(append(dst, `,"ts_ms":`...), now.UnixMilli(), 10)
	dst = strconv.AppendInt(append(dst, `,"ts_us":`...), now.UnixMicro(), 10)
	return strconv.AppendInt(append(dst, `,"ts_ns":`...), now.UnixNano(), 10)
}

// maxParts is the number of events for a changed key.
const maxParts = 3

// numberParts gives each event of one row its own number and id. Otherwise a broker that drops repeated
// ids would keep only the first.
func (e *Encoder) numberParts(out *message.Batch, first int) {
	text, isPart := e.in.Meta(e.index, route.PartKey)
	if out.Len() == first+1 && !isPart {
		return
	}

	var base uint64
	if isPart {
		base, _ = strconv.ParseUint(view(text), 10, 61)
	}

	rowID := route.StableID(e.in, e.index, e.options.Identity)
	for i := first; i < out.Len(); i++ {
		e.data = strconv.AppendUint(e.data[:0], base*maxParts+uint64(i-first), 10)
		out.PutMeta(i, route.PartKey, e.data)

		e.data = append(e.data, rowID[:]...)
		id := e.options.Identity.HashText(e.data)
		e.data = base64.URLEncoding.AppendEncode(e.data[:0], id[:12]) // Kafka needs 16 bytes, others text
		out.PutMeta(i, route.MessageIDKey, e.data)
	}
}
