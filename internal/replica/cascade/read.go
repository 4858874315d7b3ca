package cascade

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

const (
	// maxCascadeBytes bounds the keys of the rows through which one batch passes. The rows of the last level don't count.
	maxCascadeBytes = 128 << 20
	// foundRowBytes is about the memory of such a row without its values.
	foundRowBytes = 100
)

// matchableTypes have values that are equal in each target if they are in the source.
var matchableTypes = []message.Type{
	message.TypeInt, message.TypeDecimal, message.TypeText, message.TypeBytes, message.TypeEnum, message.TypeUUID,
	message.TypeDate, message.TypeTimestamp, message.TypeInstant,
}

// foundRow stands for a row with an effect on it.
type foundRow struct {
	table db.Name
	hash  xxh3.Uint128
}

// isComparableWith reports whether the values of a parent mean the same in the child. The server compares what it has
// stored, such as the number of a label, and passes on the padding of a text.
func (s *Step) isComparableWith(parent *db.Table, passesValues bool) bool {
	columns, _ := findColumns(parent, s.ParentColumns) // the step has their values
	return slices.EqualFunc(columns, s.columns, func(i, j int) bool {
		from, to := &parent.Columns[i], &s.to.version().Columns[j]
		mayPad := passesValues && from.Padded && !to.Padded || to.Type == message.TypeBytes && to.Padded && from.Native != to.Native
		return from.Type == to.Type && from.Scale == to.Scale && slices.Equal(from.Labels, to.Labels) && !mayPad && slices.Contains(matchableTypes, to.Type)
	})
}

// addOrigin reads the columns that the next edges refer to, from the rows of a step.
func (p *planner) addOrigin(ctx context.Context, step *Step, next []*edge) error {
	var names []string
	for _, e := range next {
		names = append(names, e.ParentColumns...)
	}

	if err := p.requireUnruledParent(step.to.version(), names); err != nil {
		return err
	}

	if err := p.requireExactParent(ctx, step.to, names); err != nil {
		return err
	}

	slices.Sort(names)
	reader, err := p.newColumnReader(ctx, step, slices.Compact(names))
	if err != nil {
		return err
	}

	added, prefix := origin{table: reader.source, effect: step.effect}, slices.Grow(state.Encode(step.effect), 256)
	keep := reader.translating(func(row db.Row) error {
		if id := (foundRow{step.Child, xxh3.Hash128(appendJoined(prefix, row))}); !p.isFound[id] {
			p.isFound[id], added.rows = true, append(added.rows, p.found.Keep(row))
		}

		if p.found.Size()+len(p.isFound)*foundRowBytes > maxCascadeBytes {
			return unprovable("has changed too many rows that others refer to")
		}

		return nil
	})

	for match := range step.matches() {
		if err := p.applier.Session.(db.Matcher).ScanMatching(ctx, reader.target, match, keep); errors.Is(err, db.ErrValue) {
			return unprovable("has a value that doesn't fit the target")
		} else if err != nil {
			return err
		}
	}

	if len(added.rows) > 0 {
		p.batch.origins = append(p.batch.origins, added)
	}

	return nil
}

// appendJoined appends values of JSON, which have no line breaks.
func appendJoined(dst []byte, row db.Row) []byte {
	for _, value := range row {
		dst = append(append(dst, value...), '\n')
	}

	return dst
}

// columnReader gives some columns of a target's rows the form of the source again.
type columnReader struct {
	// source has only these columns. target begins with them, and also has a step's.
	source, target *db.Table
	converter      *db.Converter
}

// newColumnReader also applies the writes before the batch, so that a scan sees them.
func (p *planner) newColumnReader(ctx context.Context, step *Step, names []string) (*columnReader, error) {
	if err := p.applier.Follower.FlushFirst(ctx, p.batch.earlierWrites); err != nil {
		return nil, err
	}

	p.batch.earlierWrites = 0
	existing, err := p.describeTarget(ctx, step.to)
	if err != nil {
		return nil, err
	}

	r := &columnReader{converter: db.NewConverter(step.to.version().System, colconv.Settings{OnInexact: "fail"})}
	if r.source, err = narrow(step.to.version(), names); err != nil {
		return nil, err
	}

	others := slices.DeleteFunc(slices.Clone(step.Columns), func(name string) bool { return slices.Contains(names, name) })
	r.target, err = narrow(existing, slices.Concat(names, others))
	step.to.destination.Touch() // a read keeps MySQL from altering the table, too
	return r, err
}

func (p *planner) describeTarget(ctx context.Context, to *Table) (_ *db.Table, err error) {
	if to.describedAt != to.version() {
		if to.existing, err = p.applier.Session.Describe(ctx, to.destination.TargetName()); err != nil {
			return nil, err
		}
	}

	if to.describedAt = to.version(); to.existing == nil {
		return nil, unprovable("changes a table that the target no longer has")
	}

	return to.existing, nil
}

// narrow returns a table with only some of the columns.
func narrow(table *db.Table, names []string) (*db.Table, error) {
	columns, err := findColumns(table, names)
	narrowed := &db.Table{ID: table.ID, Name: table.Name, System: table.System, Storage: table.Storage}
	for _, i := range columns {
		narrowed.Columns = append(narrowed.Columns, table.Columns[i])
	}

	if table.Spell != nil {
		narrowed.Spell = func(dst []byte, column int, value []byte) []byte { return table.Spell(dst, columns[column], value) }
	}

	return narrowed, err
}

// translating returns a function for a scan, which passes each row on in the form of the source.
func (r *columnReader) translating(each func(db.Row) error) func(db.Row) error {
	translated := make(db.Row, len(r.source.Columns))
	return func(row db.Row) (err error) {
		for i := range translated {
			if translated[i], err = r.appendValue(translated[i][:0], i, row[i]); err != nil {
				return unprovable("has a value that the target doesn't give back")
			}
		}

		return each(translated)
	}
}

func (r *columnReader) appendValue(dst []byte, column int, raw []byte) ([]byte, error) {
	to := &r.source.Columns[column].Column
	value, err := r.converter.ValueFor(r.target, column, raw, to)
	switch {
	case err != nil || value.IsNull():
		return nil, err
	case to.Type == message.TypeInt:
		return append(dst, value.Text...), nil
	case to.Type == message.TypeBytes:
		return append(base64.StdEncoding.AppendEncode(append(dst, '"'), value.Text), '"'), nil
	case to.Scale > 0:
		return append(appendScaled(append(dst, '"'), value.Text, to.Scale), '"'), nil
	case r.target.Columns[column].Padded:
		value.Text = bytes.TrimRight(value.Text, " ")
	}

	return jsontext.AppendString(dst, value.Text), nil
}

// appendScaled appends a number or a time with all digits of its scale, as the source writes it. SQLite compares that text.
func appendScaled(dst, text []byte, scale int) []byte {
	whole, fraction, _ := bytes.Cut(text, []byte("."))
	fraction = bytes.TrimRight(fraction, "0")
	dst = append(append(append(dst, whole...), '.'), fraction...)
	for range scale - len(fraction) {
		dst = append(dst, '0')
	}

	return dst
}
