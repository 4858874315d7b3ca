package changes

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// KeyComputer is the config of a step without effects that computes fields, and keeps each message in its place.
type KeyComputer interface {
	route.FieldComputer
	route.KeyTracer
}

// TrackKeys wraps a step that may compute a part of an output's key. The step then also runs on the old row of
// an update, so that the output learns the old key. A delete that lacks a value for the key gets null, which the
// output refuses, instead of a key that no row has. path may be nil.
func TrackKeys(step connectors.Middleware, config KeyComputer, path *route.ChangePath) connectors.Middleware {
	if path == nil || config.ComputesFrom() == nil {
		return step
	}

	t := &keyTracker{Middleware: step, evidence: newEvidence(path), results: message.NewBatch(), tables: map[addedColumn]*message.Table{}}
	ofAnyField, _ := config.TraceKey(fieldPart("\x00"))

	for _, field := range path.Key.Fields {
		from, _ := config.TraceKey(fieldPart(field))
		for _, part := range from {
			if part.Name != "" && slices.Contains(config.ComputesFrom(), part.Name) {
				t.inputs = append(t.inputs, keyInput{key: field, field: part.Name, isCertain: !slices.Contains(ofAnyField, part)})
			}
		}
	}

	if t.tracksAll = path.HasUnknownKey || path.Key.IsOpen; t.inputs == nil && !t.tracksAll {
		return step
	}

	return t
}

// keyInput is a field from which the step may compute a field of the key.
type keyInput struct {
	key, field string
	isCertain  bool
}

type addedColumn struct {
	table *message.Table
	name  string
}

type keyTracker struct {
	connectors.Middleware
	evidence
	inputs    []keyInput
	tracksAll bool // any field may be a part of the key

	// results has what the step makes of the old row of an update, or the name of a key that a delete lacks. The
	// ordinals are indexes in the batch.
	results *message.Batch
	tables  map[addedColumn]*message.Table
}

// Process implements connectors.Middleware.
func (t *keyTracker) Process(ctx context.Context, batch *message.Batch) error {
	t.results.Clear()
	for i := range batch.Len() {
		if t.load(batch, i) {
			t.prepare(ctx)
		}
	}

	err := t.Middleware.Process(ctx, batch)
	refused, isRefusal := errors.AsType[*connectors.RowsError](err)

	for k := 0; k < t.results.Len() && (err == nil || isRefusal); k++ {
		i, result := int(t.results.Msg(k).Ordinal), t.results.Payload(k)
		switch {
		case isRefusal && slices.ContainsFunc(refused.Rows, func(row connectors.RowError) bool { return row.Index == i }):
		case batch.Row(i).Op == message.OpUpdate:
			t.noteOldKey(batch, i, result)
		case OpOf(t.path, batch, i) == message.OpUpdate:
			t.putOldKey(batch, i, result)
		default:
			t.clearField(batch, i, string(result))
		}
	}

	return err
}

func (t *keyTracker) prepare(ctx context.Context) {
	movesAfterBroker := t.row.Op == message.OpRead && t.op == message.OpUpdate && t.meta(t.names.oldKey) != nil && !t.path.Key.HasMetadata
	if movesAfterBroker || t.row.Op == message.OpUpdate && t.row.HasNotes() && t.mayMove() {
		if t.buildOldRow(); t.Middleware.Process(ctx, t.old) == nil {
			t.results.Append(t.old.Payload(0), int64(t.index), 0)
		}
	}

	if t.op != message.OpDelete || t.hasOldRow {
		return
	}

	for _, input := range t.inputs {
		if input.isCertain && isNull(member(t.batch.Payload(t.index), input.field)) && !t.knowsOld(fieldPart(input.field)) {
			t.results.Append([]byte(input.key), int64(t.index), 0)
		}
	}
}

// mayMove reports whether the update may have changed the key, and has the old values from which it is computed.
func (t *keyTracker) mayMove() bool {
	table, isChanged := t.row.Table, t.row.KeyChanged()
	for _, input := range t.inputs {
		at, part := table.Index(input.field), fieldPart(input.field)
		if input.isCertain && (at < 0 || !table.FullBefore) && !t.isMadeOfKey(part, at >= 0) {
			return false
		}

		if at >= 0 && !isChanged {
			_, isChanged = t.row.Before(at)
		}
	}

	return isChanged
}

func (t *keyTracker) isTracked(field string) bool {
	return t.tracksAll || slices.ContainsFunc(t.inputs, func(input keyInput) bool { return SameName(input.key, field) })
}

// noteOldKey describes update i again. Only a column can have an old value, so computed fields get untyped ones.
func (t *keyTracker) noteOldKey(batch *message.Batch, i int, oldResult []byte) {
	row, result := batch.Row(i), batch.Payload(i)
	table := t.withColumn(row.Table, "")

	for members, _ := jsontext.NewMembers(result); members.Next(); {
		if field := t.fieldName(members.Name); t.isTracked(field) && table.Index(field) < 0 {
			table = t.withColumn(table, field)
		}
	}

	t.old.Clear()
	t.old.Append(nil, 0, 0)
	t.old.SetRow(0, row)
	t.old.Redescribe(table)

	for at := range table.Columns {
		name := table.Columns[at].Name
		if at < len(row.Table.Columns) {
			t.copyNotes(row, at)
		} else if old := member(oldResult, name); !isNull(old) && !bytes.Equal(old, member(result, name)) {
			t.old.NoteBefore(at, old)
		}
	}

	batch.SetRow(i, t.old.Row(0))
}

func (t *keyTracker) copyNotes(row message.Row, column int) {
	if old, ok := row.Before(column); ok {
		t.old.NoteBefore(column, old)
	}

	if row.IsUnchanged(column) {
		t.old.NoteUnchanged(column)
	}

	if row.IsJSONNull(column) {
		t.old.NoteJSONNull(column)
	}
}

// withColumn returns a table that has notes of its own, and one more column unless the name is "".
func (t *keyTracker) withColumn(table *message.Table, name string) *message.Table {
	if known := t.tables[addedColumn{table, name}]; known != nil {
		return known
	}

	if len(t.tables) == maxSources {
		clear(t.tables)
	}

	added, columns := addedColumn{table, strings.Clone(name)}, slices.Clone(table.Columns)
	if name != "" {
		columns = append(columns, message.Column{Name: added.name, Nullable: true})
	}

	t.tables[added] = table.WithColumns(columns, table.Key)

	return t.tables[added]
}

func (t *keyTracker) clearField(batch *message.Batch, i int, name string) {
	t.editFields(batch, i, func(field string, value []byte) []byte {
		if SameName(field, name) {
			return jsonNull
		}

		return value
	})
}
