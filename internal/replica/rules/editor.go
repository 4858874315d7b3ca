package rules

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// ErrIncomplete means that a filter needs a value which an update has left out.
var ErrIncomplete = errors.New("the change lacks a value that a filter reads")

// Editor filters and masks rows. It is for one goroutine. Its errors quote no masked value.
type Editor struct {
	*Binding
	hasher    *hasher
	converter colconv.Converter

	// These are reused for each row.
	batch   message.Batch
	payload []byte
	spelled []byte
	row     db.Row
	hashes  [][]byte
}

// NewEditor returns nil if the rules leave the table alone. The binding must have no Problems.
func (b *Binding) NewEditor(key string) *Editor {
	if !b.IsFiltered() && !b.IsMasked() {
		return nil
	}

	return &Editor{Binding: b, hasher: newHasher(key), hashes: make([][]byte, len(b.masks))}
}

// Keeps reports whether a row passes all filters.
func (e *Editor) Keeps(row db.Row) (bool, error) {
	for _, filter := range e.filters {
		switch isKept, err := e.match(filter, row); {
		case errors.Is(err, ErrIncomplete):
			return false, err
		case err != nil:
			if e.Masks(filter.columns...) {
				err = errors.New("the reason is hidden, since it may quote a masked value")
			}

			return false, fault.Permanent(fmt.Errorf("%s fails for a row of %s: %v", filter.Rule, e.table.Name, err), "correct the filter")
		case !isKept:
			return false, nil
		}
	}

	return true, nil
}

// match gives a filter its fields as the payload of a message.
func (e *Editor) match(filter boundFilter, row db.Row) (_ bool, err error) {
	text := append(e.payload[:0], '{')
	for n, i := range filter.columns {
		if n > 0 {
			text = append(text, ',')
		}

		text = append(jsontext.AppendString(text, []byte(filter.fields[n])), ':')
		switch value := row[i]; {
		case db.IsUnchanged(value):
			return false, ErrIncomplete
		case value == nil:
			text = append(text, "null"...)
		default:
			if text, err = e.appendField(text, i, value); err != nil {
				return false, fmt.Errorf("%s %w", filter.fields[n], err)
			}
		}
	}

	e.payload = append(text, '}')
	e.batch.Clear()
	e.batch.Append(e.payload, 0, 0)

	return filter.filter.Match(&e.batch, 0)
}

// Mask returns a masked row, which is valid until the next call.
func (e *Editor) Mask(row db.Row) (_ db.Row, err error) {
	e.row = append(e.row[:0], row...)
	for i, value := range row {
		if e.row[i], err = e.maskValue(i, value); err != nil {
			return nil, err
		}
	}

	return e.row, nil
}

func (e *Editor) maskValue(i int, value []byte) (_ []byte, err error) {
	switch action := e.masks[i].action; {
	case action == actionNull:
		return nil, nil
	case e.constants[i] != nil && value != nil:
		return e.constants[i], nil
	case action == "" || len(value) == 0 || db.IsUnchanged(value):
		return value, nil
	}

	e.hashes[i], err = e.hasher.appendHash(e.hashes[i][:0], value, e.masks[i].format)
	if err != nil && (!errors.Is(err, errCut) || e.isUnique(i)) {
		return nil, fault.Permanent(fmt.Errorf("hash %s: %w", columnName(e.table, i), err), "widen the column in the source, or leave it out")
	}

	return e.hashes[i], nil
}

// MaskFills returns the table with masked values for the rows that are older than their columns.
func (b *Binding) MaskFills(key string) *db.Table {
	if !b.IsMasked() {
		return b.table
	}

	masked, editor := *b.table, b.NewEditor(key)
	masked.Columns = slices.Clone(masked.Columns)
	for i := range masked.Columns {
		// A value without a hash becomes NULL. The next row or copy with it reports that.
		masked.Columns[i].Fill, _ = editor.maskValue(i, masked.Columns[i].Fill)
	}

	return &masked
}

// Passing returns a function that passes the rows of the source on as the target has them. e may be nil.
func (e *Editor) Passing(each func(db.Row) error) func(db.Row) error {
	if e == nil {
		return each
	}

	return func(row db.Row) error {
		if isKept, err := e.Keeps(row); !isKept {
			return err
		}

		masked, err := e.Mask(row)
		if err != nil {
			return err
		}

		return each(masked)
	}
}

// Rows is Passing for the rows of a snapshot. It hides their faster ways, such as binary COPY, unless e is nil.
func (e *Editor) Rows(rows db.Rows) db.Rows {
	if e == nil {
		return rows
	}

	return editedRows{e, rows}
}

type editedRows struct {
	editor *Editor
	rows   db.Rows
}

func (r editedRows) Each(ctx context.Context, each func(db.Row) error) error {
	return r.rows.Each(ctx, r.editor.Passing(each))
}
