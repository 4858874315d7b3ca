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
	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/message"
)

// The columns of a row.
const (
	idColumn       = iota // the byte of the BSON type, and the value
	documentColumn        // the whole document, with its _id
)

// newTable returns a collection without what only the catalog knows. The columns are text, since the order
// of fields means nothing in JSON.
func newTable(name db.Name) *db.Table {
	return &db.Table{
		ID: name.Table, Name: name, System: message.SystemMongoDB, Key: []int{idColumn}, Spell: spell,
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
	if column == idColumn {
		document = bsoncore.BuildDocument(nil, bsoncore.AppendValueElement(nil, "_id", bsoncore.Value{Type: bsoncore.Type(value[0]), Data: value[1:]}))
	}

	text, err := bson.MarshalExtJSON(document, true, false)
	switch {
	case err != nil: // the server has stored what the driver can't read
		text = hex.AppendEncode(nil, value)
	case column == idColumn:
		text = text[len(idPrefix) : len(text)-1]
	}

	return jsontext.AppendString(dst, text)
}

// fieldsOf returns the fields of a document without allocating.
func fieldsOf(document []byte) iter.Seq[bsoncore.Element] {
	return func(yield func(bsoncore.Element) bool) {
		for rest := document[4:]; len(rest) > 1; {
			field, after, ok := bsoncore.ReadElement(rest)
			if rest = after; !ok || !yield(field) {
				return
			}
		}
	}
}

// rowMaker makes the rows of one collection. A row is valid until the next call.
type rowMaker struct {
	// hasField is nil if no field is excluded.
	hasField     func(name string) bool
	id, document []byte
	row          [2][]byte
}

// makeRow returns the row with the _id of key. document is nil for a delete.
func (m *rowMaker) makeRow(key, document []byte) (db.Row, error) {
	id, err := bsoncore.Document(key).LookupErr("_id")
	if err != nil {
		return nil, fmt.Errorf("a document has no _id: %w", err)
	}

	if m.hasField != nil && document != nil {
		var start int32
		start, m.document = bsoncore.AppendDocumentStart(m.document[:0])
		for field := range fieldsOf(document) {
			if name := field.Key(); name == "_id" || m.hasField(name) {
				m.document = append(m.document, field...)
			}
		}

		document, _ = bsoncore.AppendDocumentEnd(m.document, start)
	}

	m.id = append(append(m.id[:0], byte(id.Type)), id.Data...)
	m.row = [2][]byte{m.id, document}
	return m.row[:], nil
}

// readRows closes the cursor. It returns an error of each as it is.
func (m *rowMaker) readRows(ctx context.Context, collection string, cursor *mongo.Cursor, err error, each func(db.Row) error) error {
	if err != nil {
		return wrapError("read "+collection, err)
	}

	defer cleanUp(cursor.Close)
	for cursor.Next(ctx) {
		row, err := m.makeRow(cursor.Current, cursor.Current)
		if err != nil {
			return wrapError("read "+collection, err)
		}

		if err := each(row); err != nil {
			return err
		}
	}

	return wrapError("read "+collection, cursor.Err())
}

// A command has at most so many values and bytes, unless a single value is larger.
const (
	batchRows  = 5000
	batchBytes = 4 << 20
)

// readKeys reads the documents that have the keys of some rows.
func (m *rowMaker) readKeys(ctx context.Context, collection *mongo.Collection, keys []db.Row, each func(db.Row) error) error {
	for len(keys) > 0 {
		var ids array
		for ; len(keys) > 0 && ids.count < batchRows && len(ids.elements) < batchBytes; keys = keys[1:] {
			ids.addID(keys[0])
		}

		cursor, err := collection.Find(ctx, ids.filter())
		if err := m.readRows(ctx, collection.Name(), cursor, err, each); err != nil {
			return err
		}
	}

	return nil
}

// array collects copies of BSON values.
type array struct {
	elements []byte
	count    int
}

func (a *array) add(typ byte, value []byte) {
	a.elements = strconv.AppendInt(append(a.elements, typ), int64(a.count), 10)
	a.elements = append(append(a.elements, 0), value...)
	a.count++
}

func (a *array) addID(row db.Row) { a.add(row[idColumn][0], row[idColumn][1:]) }

func (a *array) value() bson.RawValue {
	return bson.RawValue{Type: bson.TypeArray, Value: bsoncore.BuildDocument(nil, a.elements)}
}

// filter matches the documents whose _id is in the array.
func (a *array) filter() bson.M { return bson.M{"_id": bson.M{"$in": a.value()}} }
