package mongodb

import (
	"bytes"
	"fmt"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"

	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// rowFields encodes the fields of a message with the types that its input knows. It is not safe for
// concurrent use.
type rowFields struct {
	// usesColumns: SQL columns decide the BSON types.
	usesColumns bool
	values      typedValues
	id          idSpeller

	table    *message.Table // nil unless its columns are used
	original []byte         // see decoder.noteOriginal
	next     int            // the column after the last one that was found
	spelled  []byte
	// unchanged is changes.Edit.Unchanged. These fields are left out, so that the document keeps their values.
	unchanged []string
}

// use prepares for the fields of a message.
func (r *rowFields) use(row message.Row) {
	r.table, r.original, r.unchanged, r.next = nil, nil, nil, 0
	r.id.use(row.Table)
	switch {
	case row.Table == nil, row.Table.System == "" && (row.Table.Name != "" || len(row.Table.Columns) == 0):
		r.id.use(nil)
	case row.Table.System == message.SystemMongoDB:
		r.original = row.Original()
		if r.usesColumns && slices.ContainsFunc(row.Table.Columns, isTypedByStep) {
			r.table = row.Table
		}
	case r.usesColumns:
		r.table = row.Table
	}
}

// isTypedByStep reports whether a column of a document comes from a step such as cast.
func isTypedByStep(column message.Column) bool {
	return column.Spelling != message.SpellingExtendedJSON
}

// appendObject is like the function appendObject, for the payload. It leaves out unchanged fields, and
// the field skipped unless that is "".
func (r *rowFields) appendObject(dst, payload []byte, depth int, id *element, skipped string) (out []byte, err error) {
	if r.table == nil && r.id.column == nil && r.original == nil && len(r.unchanged) == 0 && skipped == "" {
		dst, _, err = appendObject(dst, payload, jsontext.SkipSpace(payload, 0), depth, id)
		return dst, err
	}

	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	for members, _ := jsontext.NewMembers(payload); members.Next(); {
		field := len(dst)
		dst = jsontext.AppendUnescaped(append(dst, 0), members.Name)
		name := dst[field+1:]
		if bytes.IndexByte(name, 0) >= 0 {
			return dst, errNULName
		}

		if skipped != "" && string(name) == skipped || r.isUnchanged(name) {
			dst = dst[:field]
			continue
		}

		dst = append(dst, 0)
		value := len(dst)
		var typ bson.Type
		if dst, typ, err = r.appendValue(dst, name, members.Value, depth+1); err != nil {
			return dst, err
		}

		dst[field] = byte(typ)
		if id != nil && string(name) == "_id" {
			id.set(typ, dst[value:])
			dst = dst[:field]
		}
	}

	return endDocument(dst, start), nil
}

func (r *rowFields) isUnchanged(field []byte) bool {
	return slices.ContainsFunc(r.unchanged, func(name string) bool { return name == string(field) })
}

// appendValue appends the value of a top-level field, which raw spells as JSON.
func (r *rowFields) appendValue(dst, name, raw []byte, depth int) (out []byte, typ bson.Type, err error) {
	out, typ, err = r.appendOwnSpelling(dst, name, raw, depth)
	if r.id.column == nil || string(name) != r.id.field {
		return out, typ, err
	}

	own := bson.RawValue{Type: typ}
	if err == nil {
		own.Value = out[len(dst):]
	}

	if other, isChosen := r.id.choose(raw, own); isChosen {
		return append(dst, other.Value...), other.Type, nil
	}

	return out, typ, err
}

func (r *rowFields) appendOwnSpelling(dst, name, raw []byte, depth int) (out []byte, typ bson.Type, err error) {
	if column := r.findColumn(name); column != nil && (r.table.System != message.SystemMongoDB || isTypedByStep(*column)) {
		r.values.field = column.Name
		if dst, typ, err = r.values.appendColumn(dst, raw, column, depth); err != nil {
			err = cause.InField(string(name), fmt.Errorf("field %q %w", string(name), err))
		}

		return dst, typ, err
	}

	for e := range dial.FieldsOf(r.original) {
		if !bytes.Equal(e.KeyBytes(), name) {
			continue
		}

		// A middleware may have changed the field.
		if r.spelled = appendJSON(r.spelled[:0], valueOf(e)); bytes.Equal(r.spelled, raw) {
			return append(dst, valueOf(e).Value...), valueOf(e).Type, nil
		}
	}

	dst, _, typ, err = appendValue(dst, raw, 0, depth)
	return dst, typ, err
}

// findColumn returns nil for a field without a column. Fields mostly have the order of the columns.
func (r *rowFields) findColumn(name []byte) *message.Column {
	if r.table == nil {
		return nil
	}

	columns := r.table.Columns
	for n := range columns {
		if at := (r.next + n) % len(columns); columns[at].Name == string(name) {
			r.next = at + 1
			return &columns[at]
		}
	}

	return nil
}
