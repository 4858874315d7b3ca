package edit

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/route"
)

type splitConfig struct {
	Field       string `yaml:"field" short:"true" doc:"The field with the list. Without it, the payload is the list."`
	Flatten     bool   `yaml:"flatten" default:"false" doc:"Remove the field, and add the fields of each element to the top level. If a name is taken, the record is bad."`
	Index       string `yaml:"index" doc:"A new field for the number of the element, from 0."`
	OnEmpty     string `yaml:"on_empty" default:"drop" enum:"drop|keep|fail" doc:"If the list is empty or null. drop: count the record as filtered. keep: make one record, with null as its element."`
	OnMissing   string `yaml:"on_missing" default:"fail" enum:"drop|keep|fail" doc:"If the field is missing."`
	MaxElements int    `yaml:"max_elements" default:"1000000" min:"1" max:"1000000" doc:"A record with a longer list is bad."`
}

func (*splitConfig) Summary() string {
	return "Makes a record of each element of a list, for example `split: items`. The element takes the place of the list. " +
		"The other fields, the key and the metadata are copied, and each record gets its own id." + seeGuide + "\n\n" +
		"A part has all elements of a record, so it may exceed `roll`. Each element gets its own `Idempotency-Key`. If one is bad, an HTTP caller gets 422, and " +
		"the others are still written."
}

func (c *splitConfig) FromScalar(text string) error {
	c.Field = text
	return nil
}

func (c *splitConfig) Validate() error {
	if c.Field == "$" || c.Field == "." {
		c.Field = ""
	}

	switch {
	case parsePath(c.Field).hasAny() || parsePath(c.Index).hasAny():
		return errors.New("a path can't have * here (name the list itself, and use one split for each level)")
	case c.Field == "" && (c.Flatten || c.OnMissing != onFail || c.OnEmpty == onKeep):
		return errors.New("flatten, on_missing and on_empty: keep need a field")
	}

	return nil
}

func (*splitConfig) capabilities() route.MiddlewareCapabilities {
	return route.MiddlewareCapabilities{Shape: route.ShapeSplit, DerivesIDs: true, Drops: true, Edits: true, ReadsFields: true, ReplaySame: true}
}

// TraceKey implements route.KeyTracer.
func (c *splitConfig) TraceKey(part route.KeyPart) ([]route.KeyPart, bool) {
	list := otherPath(c.Field)
	if list == nil {
		list = parsePath(c.Field)
	}

	return []route.KeyPart{part, {Namespace: "payload", Name: list[0].name}}, true
}

// Remarks implements route.Remarker.
func (c *splitConfig) Remarks(route.Side) []string { return fieldpath.Remarks(fieldpath.Edit, c.Index) }

func (c *splitConfig) open(w worker) connectors.Middleware {
	s := &splitter{worker: w, config: c, list: newListCutter(c), out: message.NewBatch()}
	s.rows = newRowEditor(w, newListCutter(c), 0) // its own cutter, since it edits old rows while the list is read

	return s
}

// splitter is the middleware of split. All messages of a record keep its ordinal, so the position passes
// them together.
type splitter struct {
	worker
	config *splitConfig
	list   *listCutter
	record record
	rows   rowEditor
	ids    elementIDs
	putter putter
	out    *message.Batch

	payload, number    []byte
	hasWarnedOfChanges bool
}

// Process implements connectors.Middleware. A bad record stays whole.
func (s *splitter) Process(_ context.Context, b *message.Batch) error {
	return s.expand(b, &s.out, s.splitMessage)
}

// errInterrupted ends the work on a batch without a verdict on the record.
var errInterrupted = errors.New("interrupted")

// expand replaces each message by those that appendResults adds to the spare batch.
func (w *worker) expand(b *message.Batch, spare **message.Batch, appendResults func(b *message.Batch, i int) error) error {
	var bad []connectors.RowError
	out, filtered := *spare, 0
	out.Clear()

	for i := range b.Len() {
		first, size := out.Len(), len(out.Arena)
		if bad != nil && w.stage.stops || w.Postpones(b, i, out.Bytes()+first*messageOverhead) {
			out.AppendFrom(b, i)
			continue
		}

		if err := appendResults(b, i); errors.Is(err, errInterrupted) {
			return err
		} else if err != nil {
			out.Truncate(first)
			out.Arena = out.Arena[:size]
			out.AppendFrom(b, i)
			bad = w.refuse(bad, first, err)
		}

		if out.Len() == first {
			filtered++
		}

		if out.Bytes()+out.Len()*messageOverhead > b.Bytes()+maxGrowth {
			*spare = message.NewBatch()
			return w.growthError()
		}
	}

	b.Exchange(out)
	b.ChargeGrowth()
	if b.Filtered += filtered; cap(out.Arena) > maxSpareBytes {
		*spare = message.NewBatch()
	}

	return rowsError(bad)
}

// messageOverhead is about what a message needs outside of the arena.
const messageOverhead = 64

func (s *splitter) splitMessage(b *message.Batch, i int) error {
	r := &s.record
	r.plan = s.rows.planFor(b.Row(i).Table)
	if hasNoFields(b, i) {
		s.out.AppendFrom(b, i)
		s.rows.describeEmpty(s.out, s.out.Len()-1, r.plan)

		return nil
	}

	if err := r.load(b, i); err != nil {
		return err
	}

	if err := s.list.cut(r); err != nil {
		return err
	}

	row, _ := s.rows.rowAfter(r, s.list.rest)
	s.warnOfChanges(row.Op)
	s.ids.begin(b, i)

	count, err := s.countElements(r)
	switch {
	case err != nil:
		return err
	case count == 0:
		return s.splitNothing(r, row)
	}

	elements, _ := jsontext.NewElements(s.list.elements)
	for index := 0; elements.Next(); index++ {
		s.number = strconv.AppendInt(s.number[:0], int64(index), 10)
		if err := s.addElement(r, row, index, elements.Value, s.number); err != nil {
			return fmt.Errorf("element %d: %w", index, err)
		}
	}

	return nil
}

// countElements refuses a list before its records take any memory.
func (s *splitter) countElements(r *record) (count int, err error) {
	for elements, _ := jsontext.NewElements(s.list.elements); elements.Next(); count++ {
		if count == s.config.MaxElements {
			return 0, jsonfield.Error(s.config.Field, fmt.Sprintf("has more elements than max_elements (%d)", count))
		}
	}

	copied := len(s.list.rest) + len(r.batch.Key(r.index))
	for j := range r.batch.MetaLen(r.index) {
		name, value := r.batch.MetaAt(r.index, j)
		copied += len(name) + len(value)
	}

	if int64(count)*int64(copied+messageOverhead) > maxRecordGrowth {
		return 0, fmt.Errorf("%d copies of the other fields and the metadata need more than %d MiB (drop large fields first)", count, maxRecordGrowth>>20)
	}

	return count, nil
}

// splitNothing handles a record without elements. A delete that may have only its key always passes.
func (s *splitter) splitNothing(r *record, row message.Row) error {
	rule, problem := s.config.OnEmpty, "has no elements"
	if s.list.elements == nil {
		rule, problem = s.config.OnMissing, "is missing (check its spelling, or set on_missing)"
	}

	switch source := r.batch.Row(r.index); {
	case source.HasNotes() && isUnchanged(source, s.config.Field):
		return jsonfield.Error(s.config.Field, "is large and unchanged, so the update left it out (set REPLICA IDENTITY FULL on the table)")
	case rule == onKeep || r.isLenient:
		return s.addElement(r, row, 0, null, null)
	case rule == onFail:
		return jsonfield.Error(s.config.Field, problem)
	}

	return nil
}

func (s *splitter) addElement(r *record, row message.Row, index int, element, number []byte) (err error) {
	if s.payload, err = s.list.appendWith(s.payload[:0], element); err != nil {
		return err
	}

	if s.config.Index != "" {
		if s.payload[0] != '{' {
			return errors.New("index needs an object")
		}

		if s.payload, err = s.putter.put(s.payload, 0, &s.list.index, number); err != nil {
			return err
		}
	}

	source := r.batch.Msg(r.index)
	s.out.Append(oneLine(s.payload, 0), source.Ordinal, source.Next)
	s.out.SetKey(r.batch.Key(r.index))
	s.out.CopyTime(r.batch, r.index)
	s.out.SetRow(s.out.Len()-1, row)
	s.ids.addMetadata(s.out, r.batch, r.index, index)

	if s.out.Bytes() > r.batch.Bytes()+2*maxGrowth { // countElements doesn't know the size of a row's old values
		return fmt.Errorf("the copies of the row need more than %d MiB (drop large fields first)", maxGrowth>>20)
	}

	return nil
}

func (s *splitter) warnOfChanges(op message.Op) {
	if (op == message.OpUpdate || op == message.OpDelete) && !s.hasWarnedOfChanges {
		s.hasWarnedOfChanges = true
		s.warn("changes", "an update doesn't delete the records of elements that it has removed, and a delete needs the whole old row (append the changes instead of applying them)")
	}
}
