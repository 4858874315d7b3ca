package middleware

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"unsafe"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func outboxType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "outbox",
			NewConfig: func() any { return new(OutboxConfig) },
			Capabilities: func(any) route.MiddlewareCapabilities {
				return route.MiddlewareCapabilities{Shape: route.ShapeDrop, Drops: true, Edits: true, ReplaySame: true, ReadsFields: true}
			},
			Input: true,
		},
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			return outboxStage{config: config.(*OutboxConfig), stop: site.OnError == route.OnErrorStop}, nil
		},
	}
}

// OutboxConfig configures outbox.
type OutboxConfig struct {
	Table         string            `yaml:"table" doc:"The outbox table, such as outbox or sales.outbox. Required with change capture: changes of other tables are skipped."`
	Payload       string            `yaml:"payload" default:"payload" doc:"The column with the event: JSON, text or bytes, sent as it is. NULL is an empty message, and a tombstone in Kafka."`
	Key           string            `yaml:"key" doc:"The column with the key of the message, such as aggregate_id. Kafka keeps the events of a key in order."`
	Headers       map[string]string `yaml:"headers" doc:"The names of headers with their columns, for example {id: id, type: event_type}. By default, all columns except payload and headers_column become headers under their own names. NULL gives no header."`
	HeadersColumn string            `yaml:"headers_column" doc:"A column with a JSON object, whose fields become further headers. They never replace the header of a column."`
}

var _ route.RowUnpacker = (*OutboxConfig)(nil)

// Summary implements route.Summarizer.
func (*OutboxConfig) Summary() string {
	return "Turns each new row of an application's outbox table into an event, for example `outbox: {key: aggregate_id}`. One column is the payload, and the others become metadata, which brokers send as headers. " +
		"So an output can choose its topic by a column: `topic: \"orders.${metadata:aggregate_type}\"`. Updates, deletes and truncates are skipped. See [the example](../../guides/outbox.md).\n\n" +
		"With change capture, a `table` without a schema matches in all schemas. `jsonb` and MySQL's `json` arrive as the server spells them. Headers that " +
		"begin with `mqb.` are reserved. Without Kafka's `transactions`, the rest of a batch is sent even if one event stops the route."
}

// UnpacksRows tells the input to keep the line breaks of json columns. See route.Spec.MayKeepLineBreaks.
func (*OutboxConfig) UnpacksRows() {}

// Validate checks the configuration.
func (c *OutboxConfig) Validate(route.Side) (errs []error) {
	refuse := route.NewRefuser(&errs)
	refuse(c.Payload == "", "payload", "is empty", "name the column with the event")
	refuse(c.HeadersColumn != "" && c.HeadersColumn == c.Payload, "headers_column", "is the payload", "use a column of its own")
	for _, name := range slices.Sorted(maps.Keys(c.Headers)) {
		refuse(name == "" || c.Headers[name] == "", "headers", "has an empty name or column", "write {header: column}")
		refuse(isOwnMetadata([]byte(name)), "headers", name+" is reserved for mqb", "choose another name")
	}

	return errs
}

// InputWarnings implements connectors.InputChecker. It names the columns that the table lacks.
func (c *OutboxConfig) InputWarnings(ctx context.Context, source connectors.Source) (warnings []string, err error) {
	lister, ok := connectors.As[connectors.ColumnLister](source)
	if !ok {
		return nil, nil
	}

	columns, err := lister.TableColumns(ctx, c.Table)
	if len(columns) == 0 {
		return nil, err
	}

	check := func(setting, column string) {
		if column != "" && !slices.Contains(columns, column) {
			warnings = append(warnings, fmt.Sprintf("outbox: the first event would stop the route: there is no column %q (%s; the table has %s)",
				column, columnHint(setting), strings.Join(columns, ", ")))
		}
	}

	check("payload", c.Payload)
	check("key", c.Key)
	check("headers_column", c.HeadersColumn)
	for _, name := range slices.Sorted(maps.Keys(c.Headers)) {
		check("headers", c.Headers[name])
	}

	return warnings, nil
}

func columnHint(setting string) string {
	return "name the right column with " + setting + " in the step outbox"
}

// isOwnMetadata reports whether mqb gives a meaning to metadata with this name.
func isOwnMetadata(name []byte) bool {
	return bytes.HasPrefix(name, []byte("mqb.")) || string(name) == route.MessageIDKey
}

type outboxStage struct {
	config *OutboxConfig
	stop   bool // on_error: stop
}

// Open implements connectors.Stage.
func (s outboxStage) Open(_ context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	return &outbox{outboxStage: s, log: claim.Log, headerNames: slices.Sorted(maps.Keys(s.config.Headers)), out: message.NewBatch(), skipped: map[string]bool{}}, nil
}

// Close implements connectors.Stage.
func (outboxStage) Close() error { return nil }

type outbox struct {
	outboxStage
	log         *slog.Logger
	headerNames []string        // of config.Headers
	skipped     map[string]bool // tables that were named in the log

	out    *message.Batch
	row    message.Row
	fields []rowField // of row
	// names holds the names of fields. The others are scratch.
	names, name, value, object []byte
}

// rowField is a field of a row's payload.
type rowField struct {
	name  string
	value []byte // as JSON
	// spaced is value with the white space around it, which is a part of a json column's text.
	spaced []byte
}

// Process replaces each row by its event. Bad rows stay as they are, for the dlq.
func (m *outbox) Process(_ context.Context, b *message.Batch) error {
	var bad connectors.RowsError
	var failure error
	m.out.Clear()
	b.Keep(func(i int) bool {
		// Rows after a stop are read again, so they must not count as filtered now (invariant 4).
		if failure != nil || bad.Rows != nil && m.stop {
			m.out.AppendFrom(b, i)
			return true
		}

		isEvent, err := m.isEvent(b, i)
		if !isEvent && err == nil {
			return false
		}

		at := m.out.Len()
		if err == nil {
			err = m.appendEvent(b, i)
		}

		if err == nil {
			return true
		}

		m.out.Truncate(at)
		m.out.AppendFrom(b, i)
		if err = fmt.Errorf("outbox: %w", err); connectors.Classify(err) == connectors.ClassPermanent {
			failure = err
		} else {
			bad.Add(at, err)
		}

		return true
	})

	b.Exchange(m.out)
	growth.Trim(&m.names, &m.name)
	if m.out.Bytes() > maxSpareBytes {
		m.out, m.fields, m.value, m.object = message.NewBatch(), nil, nil, nil
	}

	if failure != nil {
		return failure
	}

	return bad.AsError()
}

// isEvent reports whether message i is a new row of the outbox table. Its errors are permanent, since
// skipping a row for a wrong setting would lose an event.
func (m *outbox) isEvent(b *message.Batch, i int) (bool, error) {
	row, wanted := b.Row(i), m.config.Table
	table := row.Table
	switch {
	case table == nil:
		return false, connectors.Permanent(errors.New("the input has no rows of a table"), "use sqlx with order_column, postgres_cdc or mysql_cdc")
	case wanted == "" && isCaptured(b, i):
		return false, connectors.Permanent(errors.New("table is missing, and change capture may read several"), "name the outbox table")
	case wanted == "" || isTableNamed(table, wanted):
		return row.Op == message.OpRead || row.Op == message.OpInsert, nil
	case !isCaptured(b, i):
		return false, connectors.Permanent(fmt.Errorf("table is %s, but the input reads %s", wanted, table.QualifiedName()), "remove table from outbox")
	case table.Index(m.config.Payload) < 0 || m.config.Key != "" && table.Index(m.config.Key) < 0:
		return false, nil
	case table.IsPartition:
		return false, connectors.Permanent(fmt.Errorf("%s may be a partition of %s, and its events would be skipped", table.QualifiedName(), wanted),
			"before events are written, set publish_via_partition_root = true on the publication")
	}

	if !m.skipped[table.Name] {
		m.skipped[table.Name] = true
		m.log.Warn("outbox: a table with the columns of an outbox is skipped (check the setting table)", "skipped", table.QualifiedName(), "table", wanted, logging.Loss)
	}

	return false, nil
}

// isCaptured reports whether a row comes from change capture, which names its table in the metadata.
func isCaptured(b *message.Batch, i int) bool {
	for j := range b.MetaLen(i) {
		if name, _ := b.MetaAt(i, j); bytes.HasSuffix(name, []byte(".table")) {
			return true
		}
	}

	return false
}

// isTableNamed reports whether name is the name of a table, with or without its schema.
func isTableNamed(table *message.Table, name string) bool {
	dot := len(table.Schema)
	return name == table.Name || len(name) > dot && name[:dot] == table.Schema && name[dot] == '.' && name[dot+1:] == table.Name
}

// appendEvent appends the event of row i to out.
func (m *outbox) appendEvent(b *message.Batch, i int) error {
	m.readFields(b, i)
	payload, isNull, err := m.columnValue("payload", m.config.Payload)
	if err != nil {
		return err
	}

	m.out.Append(payload, b.Msg(i).Ordinal, b.Msg(i).Next)
	m.out.CopyTime(b, i)
	if isNull {
		m.out.AddText(message.TombstoneKey, "true")
	}

	if m.config.Key != "" {
		key, _, err := m.columnValue("key", m.config.Key)
		if err != nil {
			return err
		}

		m.out.SetKey(key)
	}

	// The other metadata describes a change of the table. A reader would take the event for one.
	for j := range b.MetaLen(i) {
		if name, value := b.MetaAt(i, j); isOwnMetadata(name) {
			m.out.AddMeta(textView(name), value)
		}
	}

	if err := m.addColumnHeaders(); err != nil {
		return err
	}

	return m.addObjectHeaders()
}

func (m *outbox) readFields(b *message.Batch, i int) {
	payload := b.Payload(i)
	m.row, m.fields, m.names = b.Row(i), m.fields[:0], m.names[:0]
	members, _ := jsontext.NewMembers(payload)
	for members.Next() {
		start, end := members.Span()
		for jsontext.IsSpace(payload[start-1]) {
			start--
		}

		at := len(m.names)
		m.names = jsontext.AppendUnescaped(m.names, members.Name)
		m.fields = append(m.fields, rowField{name: textView(m.names[at:]), value: members.Value, spaced: payload[start:jsontext.SkipSpace(payload, end)]})
	}
}

func (m *outbox) findField(name string) int {
	return slices.IndexFunc(m.fields, func(field rowField) bool { return field.name == name })
}

// columnValue returns the bytes of the column that a setting names. They are valid until the next call.
func (m *outbox) columnValue(setting, name string) (value []byte, isNull bool, err error) {
	at := m.findField(name)
	if at < 0 {
		return nil, false, connectors.Permanent(fmt.Errorf("table %s has no column %q", m.row.Table.QualifiedName(), name), columnHint(setting))
	}

	return m.fieldValue(&m.fields[at])
}

// fieldValue undoes the spelling of a value in its row.
func (m *outbox) fieldValue(field *rowField) (value []byte, isNull bool, err error) {
	var column message.Column // a field that a middleware has computed is plain JSON
	at := m.row.Table.Index(field.name)
	if at >= 0 {
		column = m.row.Table.Columns[at]
	}

	isJSON := column.Type == message.TypeJSON && column.Spelling == message.SpellingPlain
	switch {
	case string(field.value) == "null" && !(isJSON && m.row.IsJSONNull(at)):
		return nil, true, nil
	case isJSON:
		return field.spaced, false, nil
	case field.value[0] != '"':
		return field.value, false, nil
	}

	text := field.value[1 : len(field.value)-1]
	m.value = slices.Grow(m.value[:0], 1) // an empty key is not nil
	switch column.Spelling {
	case message.SpellingBase64, message.SpellingInvalidText:
		m.value, err = base64.StdEncoding.AppendDecode(m.value, text)
	case message.SpellingHex:
		m.value, err = hex.AppendDecode(m.value, bytes.TrimPrefix(text, []byte(`\\x`)))
	default:
		m.value = jsontext.AppendUnescaped(m.value, text)
	}

	if err != nil {
		return nil, false, fmt.Errorf("column %s: %w", field.name, err)
	}

	return m.value, false, nil
}

func (m *outbox) addColumnHeaders() error {
	if m.config.Headers != nil {
		for _, name := range m.headerNames {
			if err := m.addColumnHeader(name, m.config.Headers[name]); err != nil {
				return err
			}
		}

		return nil
	}

	for i := range m.fields {
		if name := m.fields[i].name; m.isColumnHeader(name) {
			if err := m.addColumnHeader(name, name); err != nil {
				return err
			}
		}
	}

	return nil
}

func (m *outbox) addColumnHeader(name, column string) error {
	value, isNull, err := m.columnValue("headers", column)
	if err != nil || isNull {
		return err
	}

	return m.addHeader(name, value)
}

// isColumnHeader reports whether a column gives the header with this name, unless it is NULL.
func (m *outbox) isColumnHeader(name string) bool {
	if m.config.Headers != nil {
		return m.config.Headers[name] != ""
	}

	return name != m.config.Payload && name != m.config.HeadersColumn && m.findField(name) >= 0
}

// addObjectHeaders adds the fields of headers_column. A string gives its text, and other values their JSON.
func (m *outbox) addObjectHeaders() error {
	column := m.config.HeadersColumn
	if column == "" {
		return nil
	}

	object, isNull, err := m.columnValue("headers_column", column)
	if err != nil || isNull || string(bytes.TrimSpace(object)) == "null" {
		return err
	}

	m.object = append(m.object[:0], object...)
	members, isObject := jsontext.NewMembers(m.object)
	if !isObject || !jsontext.Valid(m.object) {
		return fmt.Errorf("column %s is not a JSON object", column)
	}

	for members.Next() {
		m.name = jsontext.AppendUnescaped(m.name[:0], members.Name)
		value := members.Value
		if string(value) == "null" || m.isColumnHeader(textView(m.name)) {
			continue
		}

		if value[0] == '"' {
			m.value = jsontext.AppendUnescaped(m.value[:0], value[1:len(value)-1])
			value = m.value
		}

		if err := m.addHeader(textView(m.name), value); err != nil {
			return fmt.Errorf("column %s: %w", column, err)
		}
	}

	return nil
}

func (m *outbox) addHeader(name string, value []byte) error {
	if isOwnMetadata(unsafe.Slice(unsafe.StringData(name), len(name))) {
		return fmt.Errorf("the header name %.100q is reserved for mqb", name)
	}

	m.out.AddMeta(name, value)
	return nil
}

// textView returns text as a string without a copy. It changes when text changes.
func textView(text []byte) string { return unsafe.String(unsafe.SliceData(text), len(text)) }

// Close implements connectors.Middleware.
func (*outbox) Close() error { return nil }
