package clickhouse

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/db/clickhouse/clickhousejson"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// target has the columns that an insert can write. It is immutable.
type target struct {
	description []byte // of the server
	columns     []targetColumn
	names       []string
	finder      *changes.ColumnNames
	hasFloats   bool
	arrayClause string

	// replacing is nil unless the table is a ReplacingMergeTree. obstacle says why it may keep a repeat.
	replacing *replacing
	obstacle  string
	changes   *changes.Reader // with replacing; encoders use clones
	readAt    time.Time
}

type targetColumn struct {
	message.Column
	key        []byte // "name":
	hasDefault bool
	field      colconv.Field
}

// readTarget returns the present columns of the table. Each insert asks, since the server would skip a
// dropped column and squeeze values into a narrowed one.
func (w *writer) readTarget(ctx context.Context) (*target, error) {
	description, err := w.Describe(ctx, w.config.tableName())
	known := w.target.Load()
	if err != nil || known != nil && bytes.Equal(known.description, description) && time.Since(known.readAt) < engineAge {
		return known, err
	}

	table, err := w.newTarget(ctx, description)
	if err != nil {
		return nil, err
	}

	if table.replacing != nil {
		table.changes = w.newChangeReader(table)
		if known != nil && known.changes != nil && bytes.Equal(known.description, description) && slices.Equal(known.replacing.key, table.replacing.key) {
			table.changes = known.changes // it knows what it has warned of
		}

		if !w.isStrict && (known == nil || known.obstacle != table.obstacle) {
			w.logRating(table)
		}

		if known == nil {
			changes.WarnOfTruncates(w.claim.Log, w.spec, w.config.Operation, w.config.truncateHint())
		}

		w.warnOfExpiry(known, table.replacing.expiresBy)
	}

	if known == nil && table.replacing == nil {
		w.warnOfIgnoredTokens(ctx)
	}

	w.claim.NoteColumns(w.config.Table, table.finder.Has)
	w.target.Store(table)
	return table, nil
}

// engineAge is how long a writer trusts the engine of a table with the same columns. EXCHANGE TABLES changes it.
const engineAge = 10 * time.Second

// warnOfExpiry warns once of a TTL that can remove the newest version of a row before an older one. known may be nil.
func (w *writer) warnOfExpiry(known *target, column string) {
	isKnown := known != nil && known.replacing != nil && known.replacing.expiresBy == column
	if column != "" && !isKnown && (w.spec.InputCapabilities().Versioned || w.config.Operation != "") {
		w.claim.Log.Warn("the TTL of the table depends on a column outside its key, so deleted rows and old values may return", "table", w.config.Table, "column", column,
			"hint", "remove the TTL, or base it on the sorting key")
	}
}

func (w *writer) logRating(table *target) {
	if table.obstacle != "" {
		w.claim.Log.Warn("the table is a ReplacingMergeTree, but may keep a repeated record", "table", w.config.Table, "reason", table.obstacle)
		return
	}

	w.claim.Log.Info("the table removes repeated records", "table", w.config.Table, "hint", "set required_delivery: effectively-once to rely on it")
}

// newTarget checks a table against the route.
func (s *sink) newTarget(ctx context.Context, description []byte) (*target, error) {
	columns, err := clickhouse.ParseDescription(description)
	if err != nil {
		return nil, err
	}

	table := &target{description: description, hasFloats: bytes.Contains(description, []byte("Float")), readAt: time.Now()}
	for _, sent := range columns {
		if sent.Default != "MATERIALIZED" && sent.Default != "ALIAS" {
			key := append(jsontext.AppendString(nil, []byte(sent.Name)), ':')
			table.columns = append(table.columns, targetColumn{clickhouse.DescribeColumn(sent.Name, sent.Type), key, sent.Default != "", colconv.Field{Name: sent.Name}})
			table.names = append(table.names, sent.Name)
		}
	}

	for _, template := range s.columns {
		if !slices.Contains(table.names, template.name) {
			return nil, connectors.Permanent(fmt.Errorf("columns names %q, which is not a writable column", template.name), remedies[codeNoColumn])
		}
	}

	table.finder, table.arrayClause = changes.NewColumnNames(table.names), arrayClause(table.names, columns)
	if !s.isOutput() {
		return table, nil
	}

	switch table.obstacle, err = s.inspectTable(ctx, table, columns); {
	case err != nil:
		return nil, err
	case s.isStrict && table.obstacle != "":
		return nil, s.refuseTable(table.obstacle)
	case s.config.Operation != "" && table.replacing == nil:
		return nil, connectors.Permanent(errors.New("operation needs a table that applies changes, but "+table.obstacle), "remove operation")
	case s.config.takesTruncates() && table.replacing == nil:
		return nil, connectors.Permanent(errors.New("on_truncate needs a table that applies changes, but "+table.obstacle), "remove on_truncate")
	}

	return table, nil
}

// rowEncoder writes messages as JSON objects. Not safe for concurrent use.
type rowEncoder struct {
	clickhousejson.Encoder
	writer  *writer
	target  *target
	changes *changes.Reader // for a ReplacingMergeTree
	// truncatedAt is the version of the last truncate in the present write, or 0.
	truncatedAt uint64
	arrays      arrayRows
	spans       []valueSpan // scratch

	found  []field // by column
	saved  []field // scratch
	layout []fieldRoute
	routes map[string]fieldRoute // by name, for payloads whose fields vary
	table  *message.Table        // that layout and routes were made for
	rest   *message.Column       // describes the fields that table lacks
	text   []byte                // scratch

	templates []templateRoute // by column of the setting; made with layout
	members   [][]byte        // values of the payload, by sink.memberNames
}

// field is a value of a message.
type field struct {
	raw     []byte
	source  int // its column in the row's table, or -1
	isExact bool
	place   int // among the fields of the payload
}

// fieldRoute says where the field at one place of the payloads goes.
type fieldRoute struct {
	name           string // as in the payload
	key            []byte // "name":
	value          []byte // in the present payload
	column, source int
	member         int // in sink.memberNames, or -1
	isExact        bool
	dropped        *atomic.Int64 // if it has no column
}

func (e *rowEncoder) useTarget(table *target) {
	if e.target != table {
		e.target, e.found = table, make([]field, len(table.columns))
		e.forgetRoutes()
		if table.changes != nil {
			e.changes = table.changes.Clone()
		}
	}
}

func (e *rowEncoder) forgetRoutes() {
	e.layout, e.templates = e.layout[:0], e.templates[:0]
	clear(e.routes)
	e.rest = colconv.RestFor(e.table, e.takesAsText)
}

func (e *rowEncoder) takesAsText(name string) bool {
	if i := slices.IndexFunc(e.writer.columns, func(c column) bool { return c.field == name }); i >= 0 {
		name = e.writer.columns[i].name
	}

	c, _ := e.target.finder.Find(name)
	return c >= 0 && e.target.columns[c].Type == message.TypeText
}

// appendRow appends message i, or nothing if it needs no row.
func (e *rowEncoder) appendRow(dst []byte, batch *message.Batch, i int) (_ []byte, err error) {
	if route.IsRemoval(batch, i) && e.skipsRemovals() {
		return dst, nil
	}

	row := batch.Row(i)
	if e.table != row.Table {
		e.table = row.Table
		e.IsFromClickHouse = row.Table != nil && row.Table.System == message.SystemClickHouse
		e.forgetRoutes()
	}

	clear(e.found)
	if e.writer.columns != nil {
		err = e.findTemplates(batch, i)
	} else {
		err = e.findFields(batch.Payload(i))
	}

	switch {
	case err != nil:
		return dst, err
	case e.target.replacing != nil:
		return e.appendReplacing(dst, batch, i, row)
	}

	return e.appendFound(dst, row)
}

// appendFound appends the found fields as an object.
func (e *rowEncoder) appendFound(dst []byte, row message.Row) (_ []byte, err error) {
	dst, e.spans = append(dst, '{'), e.spans[:0]
	for c := range e.found {
		if e.found[c].raw == nil {
			continue
		}

		to, start := &e.target.columns[c], len(dst)
		if dst, err = e.appendField(dst, &row, &e.found[c], to); err != nil {
			return dst, err
		}

		if len(dst) > start {
			e.spans = append(e.spans, valueSpan{start + len(to.key), len(dst) - len(",")})
		}
	}

	e.arrays.add(e.target, dst, e.spans)
	return append(bytes.TrimSuffix(dst, []byte(",")), '}'), nil
}

func (e *rowEncoder) appendField(dst []byte, row *message.Row, value *field, to *targetColumn) ([]byte, error) {
	var from *message.Column
	if value.source >= 0 {
		from = &row.Table.Columns[value.source]
	} else if row.Table != nil {
		from = e.rest
	}

	if from == nil {
		if plain := plainValue(value.raw, &to.Column); plain != nil {
			return append(append(append(dst, to.key...), plain...), ','), nil
		}
	}

	read, err := e.Read(value.raw, from)
	if value.source >= 0 && row.IsJSONNull(value.source) {
		read = colconv.JSONNull(from)
	}

	// A DEFAULT says what null means. A delete has nulls in place of the values that it doesn't report.
	if err == nil && !to.Nullable && (to.hasDefault || row.Op == message.OpDelete) && e.IsNull(read, &to.Column) {
		return dst, nil
	}

	if err == nil {
		e.Field = &to.field
		dst, err = e.AppendValue(append(dst, to.key...), read, &to.Column, 0)
	}

	if err != nil {
		return dst, cause.InField(to.Name, fmt.Errorf("field %q %w", to.Name, err))
	}

	return append(dst, ','), nil
}

// findFields finds the columns of a payload's fields.
func (e *rowEncoder) findFields(payload []byte) error {
	if !e.splitPayload(payload) {
		if at, problem := jsontext.Check(payload); problem != jsontext.OK {
			return jsontext.HintAtParse(fmt.Errorf("the payload is not JSON: %s at byte %d (set columns for other payloads)", problem, at), payload)
		}

		return jsontext.HintAtParse(errors.New("the payload is not a JSON object (set columns for other payloads)"), payload)
	}

	matched := 0
	for place := range e.layout {
		to := &e.layout[place]
		if to.column < 0 {
			continue
		}

		// Of several fields for one column, that with the exact name wins, or else the first.
		found := &e.found[to.column]
		if found.raw == nil {
			matched++
		}

		if found.raw == nil || to.isExact {
			*found = field{to.value, to.source, to.isExact, place}
		}
	}

	if matched == len(e.layout) {
		return nil
	}

	return e.dropFields(e.layout, matched)
}

// maxRoutes bounds the memory for names, since the input controls them.
const maxRoutes = 4096

func (e *rowEncoder) routeField(escaped []byte) fieldRoute {
	if known, ok := e.routes[string(escaped)]; ok {
		return known
	}

	name := string(jsontext.AppendUnescaped(nil, escaped))
	to := fieldRoute{name: string(escaped), key: slices.Concat([]byte(`"`), escaped, []byte(`":`)), source: -1, member: slices.Index(e.writer.memberNames, name)}
	if to.column, to.isExact = e.target.finder.Find(name); e.table != nil {
		to.source = e.table.Index(name)
	}

	if e.routes == nil || len(e.routes) == maxRoutes {
		e.routes = map[string]fieldRoute{}
	}

	e.routes[to.name] = to
	return to
}

// dropFields counts the fields of a payload that have no column, or refuses it.
func (e *rowEncoder) dropFields(fields []fieldRoute, matched int) error {
	if matched == 0 {
		var names []string
		for _, unmatched := range fields {
			names = append(names, unmatched.name)
		}

		return changes.NoColumnErrorFrom(e.table, names, e.target.names)
	}

	for i := range fields {
		to := &fields[i]
		if to.column >= 0 && (to.isExact || e.found[to.column].place == i) {
			continue
		}

		if e.writer.config.OnMismatch == "fail" {
			err := fmt.Errorf("field %q has no column in table %s (%s)", to.name, e.writer.config.Table, remedy.ColumnMissing(""))
			return cause.Blame(cause.Setup, cause.InField(to.name, err))
		}

		if to.dropped == nil {
			to.dropped = e.writer.dropped.Counter(&e.writer.claim, e.writer.config.Table, to.name, "add the column")
		}

		to.dropped.Add(1)
	}

	return nil
}
