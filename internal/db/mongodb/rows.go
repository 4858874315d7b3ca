package mongodb

import (
	"context"
	"encoding/hex"
	"fmt"
	"iter"
	"strconv"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// The columns of a row.
const (
	IDColumn       = iota // the byte of the BSON type, and the value
	DocumentColumn        // the whole document, with its _id
)

// NewTable returns a collection without what only the catalog knows. The columns are text, since the order
// of fields means nothing in JSON.
func NewTable(name db.Name) *db.Table {
	return &db.Table{
		ID: name.Table, Name: name, System: message.SystemMongoDB, Key: []int{IDColumn}, Spell: spell,
		Columns: []db.Column{
			{Column: message.Column{Name: "_id", Type: message.TypeText}},
			{Column: message.Column{Name: "document", Type: message.TypeText}},
		},
	}
}

// spell appends a JSON string with the canonical extended JSON of a value.
func spell(dst []byte, column int, value []byte) []byte {
	const idPrefix = `{"_id":`
	document := bson.Raw(value)
	if column == IDColumn {
		document = bsoncore.BuildDocument(nil, bsoncore.AppendValueElement(nil, "_id", bsoncore.Value{Type: bsoncore.Type(value[0]), Data: value[1:]}))
	}

	text, err := bson.MarshalExtJSON(document, true, false)
	switch {
	case err != nil: // the server has stored what the driver can't read
		text = hex.AppendEncode(nil, value)
	case column == IDColumn:
		text = text[len(idPrefix) : len(text)-1]
	}

	return jsontext.AppendString(dst, text)
}

// FieldsOf returns the fields of a document or an array, which may be nil, without allocating.
func FieldsOf(document []byte) iter.Seq[bsoncore.Element] {
	return func(yield func(bsoncore.Element) bool) {
		for rest := document[min(4, len(document)):]; len(rest) > 1; {
			field, after, ok := bsoncore.ReadElement(rest)
			if rest = after; !ok || !yield(field) {
				return
			}
		}
	}
}

// RowMaker makes the rows of one collection. A row is valid until the next call.
type RowMaker struct {
	// Excluded has patterns for the paths of the fields to leave out.
	Excluded []string
	// paths is a stack with the rest of each path, for each open subdocument.
	paths        []string
	id, document []byte
	row          [2][]byte
}

// MakeRow returns the row with the _id of key. document is nil for a delete.
func (m *RowMaker) MakeRow(key, document []byte) (db.Row, error) {
	id, err := bsoncore.Document(key).LookupErr("_id")
	if err != nil {
		return nil, fmt.Errorf("a document has no _id: %w", err)
	}

	if len(m.Excluded) > 0 && document != nil {
		m.document = m.appendWithout(m.document[:0], document, false, m.Excluded)
		document = m.document
	}

	m.id = append(append(m.id[:0], byte(id.Type)), id.Data...)
	m.row = [2][]byte{m.id, document}
	return m.row[:], nil
}

// ReadRows closes the cursor. It returns an error of each as it is.
func (m *RowMaker) ReadRows(ctx context.Context, collection string, cursor *mongo.Cursor, err error, each func(db.Row) error) error {
	if err != nil {
		return WrapError("read "+collection, err)
	}

	defer CleanUp(cursor.Close)
	for cursor.Next(ctx) {
		row, err := m.MakeRow(cursor.Current, cursor.Current)
		if err != nil {
			return WrapError("read "+collection, err)
		}

		if err := each(row); err != nil {
			return err
		}
	}

	return WrapError("read "+collection, cursor.Err())
}

// A command has at most so many values and bytes, unless a single value is larger.
const (
	BatchRows  = 5000
	BatchBytes = 4 << 20
)

// ReadKeys reads the documents that have the keys of some rows.
func (m *RowMaker) ReadKeys(ctx context.Context, collection *mongo.Collection, keys []db.Row, each func(db.Row) error) error {
	for len(keys) > 0 {
		var ids Array
		for ; len(keys) > 0 && ids.Count < BatchRows && len(ids.elements) < BatchBytes; keys = keys[1:] {
			ids.AddID(keys[0])
		}

		cursor, err := collection.Find(ctx, ids.Filter())
		if err := m.ReadRows(ctx, collection.Name(), cursor, err, each); err != nil {
			return err
		}
	}

	return nil
}

// Array collects copies of BSON values.
type Array struct {
	elements []byte
	Count    int
}

// Add appends a value of a BSON type.
func (a *Array) Add(typ byte, value []byte) {
	a.elements = strconv.AppendInt(append(a.elements, typ), int64(a.Count), 10)
	a.elements = append(append(a.elements, 0), value...)
	a.Count++
}

// AddID appends the _id of a row.
func (a *Array) AddID(row db.Row) { a.Add(row[IDColumn][0], row[IDColumn][1:]) }

// Value returns the array as BSON.
func (a *Array) Value() bson.RawValue {
	return bson.RawValue{Type: bson.TypeArray, Value: bsoncore.BuildDocument(nil, a.elements)}
}

// Filter matches the documents whose _id is in the array.
func (a *Array) Filter() bson.M { return bson.M{"_id": bson.M{"$in": a.Value()}} }
