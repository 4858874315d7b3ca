package middleware

import (
	"slices"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// This file has what transform does only on the way to an output that applies changes by key.

// ComputesFrom implements route.FieldComputer.
func (c *TransformConfig) ComputesFrom() (fields []string) {
	var mapped, made route.Lineage
	if c.mapping != nil {
		mapped = c.mapping.lineage()
	}

	if c.expression != nil {
		made = c.expression.Lineage()
	}

	fields = slices.Concat(mapped.Reads, made.Reads)
	for _, field := range mapped.Copies {
		if slices.Contains(made.Reads, field.Name) {
			fields = append(fields, field.From)
		}
	}

	if mapped.ReadsAll || made.ReadsAll {
		fields = append(fields, "")
	}

	return fields
}

// transformChange is transformRecord, except that a delete needs no values besides its key.
func (t *transform) transformChange(dst []byte, b *message.Batch, i int) ([]byte, error) {
	if t.path == nil {
		return t.transformRecord(dst, b, i)
	}

	if err := t.inputs.Check(b, i); err != nil {
		return dst, err
	}

	if t.mapping != nil {
		t.mapping.clearsMissing = !t.path.IsMixed && t.schema == nil && t.mayLoseFields(b.Row(i))
	}

	out, err := t.transformRecord(dst, b, i)
	if err == nil {
		if m := t.mapping; m != nil && len(m.cleared) > 0 {
			m.cleared = jsontext.CloseObject(m.cleared, 0)
			b.NoteCleared(i, m.cleared)
		}

		return t.dropPlaceholders(out, len(dst), b, i), nil
	}

	if !changes.IsPartial(t.path, b, i) {
		return out, t.inputs.Explain(b, i, err)
	}

	if partial, ok := t.transformPartial(dst, b, i); ok {
		return partial, nil
	}

	if changes.OpOf(t.path, b, i) == message.OpTruncate {
		t.mapped, t.made = append(t.mapped[:0], "{}"...), append(t.made[:0], "{}"...)
		return append(dst, "{}"...), nil
	}

	return dst, err
}

// mayLoseFields reports whether an update may have removed a value that the mapping computes, such as doc.city.
// Outputs keep the columns that an update lacks, so such a field must be null.
func (t *transform) mayLoseFields(row message.Row) bool {
	if row.Op != message.OpUpdate || row.Table == nil || row.Table.Rest != nil {
		return false
	}

	return slices.ContainsFunc(t.mappedColumns.tableAfter(row.Table).reads, func(column int) bool {
		_, isChanged := row.Before(column)
		return isChanged || !row.Table.FullBefore || row.LacksBefore()
	})
}

// transformPartial makes the fields that it can.
func (t *transform) transformPartial(dst []byte, b *message.Batch, i int) (out []byte, ok bool) {
	src := b.Payload(i)
	if !jsontext.Valid(src) {
		return dst, false
	}

	var err error
	if t.mapping != nil {
		if t.mapped, err = t.mapping.appendPayload(t.mapped[:0], b, i); err != nil && t.mapping.missing == "" {
			return dst, false
		}

		src = t.mapped
	}

	if t.expression != nil {
		if t.partial == nil {
			t.partial = t.expression.Partial()
		}

		if t.made, err = t.partial.Append(t.made[:0], src, b, i); err != nil {
			return dst, false
		}

		src = t.made
	}

	if t.schema == nil {
		return append(dst, src...), true
	}

	return t.compiled.AppendPartial(dst, src), true
}
