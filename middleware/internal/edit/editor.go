package edit

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/expr"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
)

// operation is what a step does to payloads. Each worker has its own.
type operation interface {
	// apply appends the new payload. After an error, the result still begins with dst.
	apply(dst []byte, r *record) ([]byte, error)
	// describe turns the columns of a table into those of the results.
	describe(l *layout)
	// nameAfter returns the new name of a top-level field. ok is false if its value may change or go.
	nameAfter(name string) (after string, ok bool)
}

// record is the message that an operation works on.
type record struct {
	batch   *message.Batch
	index   int
	payload []byte // a valid object or list, without space around it
	plan    *plan
	// edited replaces the message's payload while the step is joined with its neighbors, and is nil otherwise.
	edited *jsontext.Object
	// isLenient makes a value null if it can't be converted. That is for values that no output stores:
	// the old ones of an update, and the placeholders of a delete.
	isLenient bool
	takesText bool // the payload may be anything
	bodiless  jsonfield.Bodiless

	found   []bool // for each field of the step
	isInKey bool   // the message's key contains a value that the step hides
	gauge   gauge
	// editedInside has the top-level fields of a document in which a search has found something.
	editedInside map[string]bool
}

// load begins the work on message i.
func (r *record) load(b *message.Batch, i int) error {
	row := b.Row(i)
	r.begin(b, i, nil)
	r.isLenient = row.Op == message.OpDelete && row.Table != nil && !row.Table.FullBefore

	return r.setPayload(r.bodiless.Payload(b, i))
}

func (r *record) begin(b *message.Batch, i int, edited *jsontext.Object) {
	r.batch, r.index, r.edited, r.payload, r.isInKey, r.isLenient = b, i, edited, nil, false, false
	clear(r.found)
	clear(r.editedInside)
}

func (r *record) message() expr.Message {
	return expr.Message{Batch: r.batch, Index: r.index, Edited: r.edited}
}

func (r *record) setPayload(payload []byte) error {
	if r.payload = bytes.TrimSpace(payload); !r.takesText && (!jsontext.Valid(payload) || !isContainer(r.payload)) {
		return jsonfield.NotAnObject(payload)
	}

	return nil
}

// columnIn returns the column of a member or an element, or nil.
func (r *record) columnIn(parent level, name string) *message.Column {
	if parent.depth > 0 {
		return innerColumn(parent.column, name)
	}

	if at, ok := r.plan.sourceIndex[name]; ok {
		return &r.plan.source.Columns[at]
	}

	return r.plan.source.Rest
}

// noteHidden notes that the step hides a value. Very short ones are in many keys by chance.
func (r *record) noteHidden(value []byte) {
	const shortest = len("false") + 1
	if key := r.batch.Key(r.index); key != nil {
		text := bytes.Trim(value, `"`)
		r.isInKey = r.isInKey || len(text) >= shortest && bytes.Contains(key, text)
	}
}

// The values of on_missing and on_empty.
const (
	onWarn = "warn"
	onFail = "fail"
	onKeep = "keep"
)

// editor is the middleware of a step that edits payloads.
type editor struct {
	worker
	operation operation
	fields    []string
	onMissing string
	// members is the operation if it can be joined with its neighbors.
	members memberOperation
	reach   reach

	record record
	rows   rowEditor
	spare  []byte // the second arena, see message.Batch.Rewrite

	seen           []bool // for each field; nil after the first batch with records
	hasWarnedOfKey bool
}

func newEditor(w worker, op operation, fields []string, onMissing string) *editor {
	e := &editor{worker: w, operation: op, fields: fields, onMissing: onMissing, rows: newRowEditor(w, op, len(fields))}
	e.record.found, e.record.bodiless = make([]bool, len(fields)), w.stage.bodiless
	if e.members, _ = op.(memberOperation); e.members != nil && w.stage.path == nil {
		e.reach = e.members.reach()
	}

	if onMissing == onWarn && !w.isSpare {
		e.seen = make([]bool, len(fields))
	}

	return e
}

// Process implements connectors.Middleware. A bad record stays as it was.
func (e *editor) Process(_ context.Context, b *message.Batch) error {
	var bad []connectors.RowError
	sample, limit, isOver := -1, len(b.Arena)+maxGrowth, false

	e.spare = b.RewriteDescribed(e.spare, func(dst []byte, i int) []byte {
		if bad != nil && e.stage.stops || isOver || len(dst) > limit || e.Postpones(b, i, len(dst)) {
			return append(dst, b.Payload(i)...)
		}

		out, err := e.editMessage(dst, b, i, limit)
		if err != nil {
			bad, isOver = e.refuse(bad, i, err), errors.Is(err, errOverLimit)
			return append(out[:len(dst)], b.Payload(i)...)
		}

		if e.seen != nil && !hasNoFields(b, i) && b.Row(i).Op != message.OpDelete {
			sample = i
		}

		return out
	})
	growth.Trim(&e.spare)

	if isOver || len(b.Arena) > limit {
		return e.growthError()
	}

	if sample >= 0 {
		e.warnOfMissing(b.Payload(sample))
	}

	return rowsError(bad)
}

func (e *editor) editMessage(dst []byte, b *message.Batch, i, limit int) ([]byte, error) {
	r := &e.record
	r.plan = e.rows.planFor(b.Row(i).Table)

	// A truncate gets fields only for later conditions, such as one on a copy of the table's name.
	getsFields := e.stage.path != nil && !e.stage.path.IsMixed && len(b.Payload(i)) > 0
	if hasNoFields(b, i) && !getsFields {
		e.rows.describeEmpty(b, i, r.plan)
		return append(dst, b.Payload(i)...), nil
	}

	if err := r.load(b, i); err != nil {
		return dst, err
	}

	r.isLenient = r.isLenient || changes.IsPartial(e.stage.path, b, i)
	out, err := r.build(e.operation, dst, limit)
	if err != nil && errors.Is(err, errOverLimit) { // a bad record doesn't stop the partition, whatever its size
		return out, cmp.Or(e.checkMissing(r), err)
	}

	if err = cmp.Or(err, e.checkMissing(r)); err != nil {
		return out, err
	}

	out = oneLine(out, len(dst))
	if hasNewKey := e.rows.describe(r, out[len(dst):]); r.isInKey && !hasNewKey {
		e.warnOfKey()
	}

	return out, nil
}

func (e *editor) warnOfKey() {
	if !e.hasWarnedOfKey {
		e.hasWarnedOfKey = true
		e.warn("key has value", "the key of a message still contains the value of a field (add set_key or remove_key, and remove_metadata if the metadata repeats it)")
	}
}

// checkMissing applies on_missing. A change may lack fields that its row has.
func (e *editor) checkMissing(r *record) error {
	if e.seen == nil && e.onMissing != onFail {
		return nil
	}

	row := r.batch.Row(r.index)
	for k, isFound := range r.found {
		isFound = isFound || row.HasNotes() && (isUnchanged(row, e.fields[k]) || mayLackSearched(row, e.fields[k]))
		if e.seen != nil {
			e.seen[k] = e.seen[k] || isFound
		} else if !isFound && row.Op != message.OpDelete && !r.isLenient {
			return jsonfield.Error(e.fields[k], "is missing")
		}
	}

	return nil
}

// warnOfMissing names the fields that no record has had. A misspelled one would let a secret pass unnoticed.
func (e *editor) warnOfMissing(sample []byte) {
	for k, field := range e.fields {
		if !e.seen[k] {
			hint := cmp.Or(wording.DidYouMean(field, jsontext.SomePaths(sample)), "check its spelling")
			e.warn("field "+field, fmt.Sprintf("the first records have no field %s (%s)", field, hint))
		}
	}

	e.seen = nil
}

// oneLine removes the line ends from the JSON in dst[start:], so that it fits into a file of lines.
func oneLine(dst []byte, start int) []byte {
	if bytes.IndexByte(dst[start:], '\n') < 0 {
		return dst
	}

	return dst[:start+len(slices.DeleteFunc(dst[start:], func(c byte) bool { return c == '\n' || c == '\r' }))]
}
