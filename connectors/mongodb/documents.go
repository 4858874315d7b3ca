package mongodb

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// maxDocumentBytes is MongoDB's limit for a document.
const maxDocumentBytes = 16 << 20

// Values of format.
const (
	formatRaw  = "raw"
	formatJSON = "json"
	formatText = "text"
)

// Fields of the documents of all formats but raw.
const (
	fieldPayload  = "payload"
	fieldMetadata = "metadata"
	fieldCreated  = "created_at"
	// fieldRecord identifies the record that a document was made from. Only report_outcome
	// writes it.
	fieldRecord = "record"
)

// documents are encoded messages, one after the other.
type documents struct {
	buf  []byte
	rows []span
	// command is scratch for sending them. The server is idle while a command is built.
	command []byte
}

// span is where a document is in the buffer, and the message that it was made from.
type span struct {
	from, end, message int
	part               int // in txn.parts
	edit
}

func (d *documents) reset() { d.buf, d.rows = d.buf[:0], d.rows[:0] }

func (d *documents) at(i int) bson.Raw { return bson.Raw(d.buf[d.rows[i].from:d.rows[i].end]) }

// idOf returns the _id of a document, which is its first field.
func idOf(doc bson.Raw) bson.RawValue { return doc.Index(0).Value() }

// encoder makes documents and edits of messages. Each goroutine needs its own clone.
type encoder struct {
	*encoding
	// changes is nil if each message is one more document.
	changes *changes.Reader
	guard   *guardFilter // see guardFor
	fields  rowFields
	// id is the _id or a field of the key, and own the _id of the payload.
	id, own element
	name    []byte
	now     int64
	// rounded has the field of each rounded value. Only the last encoding of a batch counts.
	rounded []string
}

// encoding is what the encoders of one writer share. It is immutable.
type encoding struct {
	config *Config
	key    []string // see Config.changeKey
	// idTemplate renders the _id. It is nil if id_field is not a template.
	idTemplate *route.Template
	// isLetters: the messages are dead letters, which have an id of their own.
	isLetters  bool
	addsRecord bool
	// readsQueue: the rows of the input are messages, and not copies of documents that may change.
	readsQueue bool
	identity   message.Identity
	// warnOfLog reports that updates and deletes become new documents. It is nil if that is certainly wanted.
	warnOfLog  func()
	warnOfPart func() // see applier
	// ids is nil if an _id has only one spelling.
	ids *collectionIDs

	exactFields   []string // see findExactFields
	reportRounded func(field string)
}

func newEncoder(c *Config, coll *mongo.Collection, claim connectors.Claim) (*encoder, error) {
	e := &encoder{encoding: &encoding{config: c, identity: claim.Identity(), isLetters: claim.Leg == connectors.LegDeadLetters}}
	if e.isLetters {
		e.config = &Config{Format: c.Format}
		return e, nil
	}

	e.reportRounded = claim.Rounded
	e.addsRecord = c.ReportOutcome && c.IDField != ""
	if input, ok := claim.Spec.Input.Config.(*Config); ok {
		e.readsQueue = input.isQueue()
	}

	if c.Format != formatRaw || c.IDField != "" && c.IDField != "_id" { // a captured document becomes another one
		claim.Removals = claim.Removals.ForTable()
		claim.Removals.Output.Keeps = nil
	}

	if e.key = c.changeKey(); e.key != nil {
		e.changes = changes.NewReader(c.ApplySettings, e.key, claim.Log).Within(claim)
	}

	e.warnOfPart = sync.OnceFunc(func() {
		claim.Log.Warn("an update had only a part of a document that the collection lacks, so the document has only that part",
			"collection", coll.Name(), "hint", "unless the update was repeated after a crash, copy the existing rows with consume: capture_all")
	})

	if c.Format == formatRaw && c.IDField == "" {
		e.warnOfLog = sync.OnceFunc(func() {
			claim.Log.Warn("the output stores each update and delete as one more document", "hint", "to apply them, set key or id_field")
		})
	}

	if c.onlyInserts {
		e.warnOfLog = sync.OnceFunc(func() {
			//advice:none the output would only follow its input, and no record is lost or repeated
			claim.Log.Warn("the output changes no existing document, as in release ec8e20a", "hint", "to apply updates and deletes, set on_delete: delete")
		})
	}

	if c.Format == formatRaw && !c.hasIDTemplate() {
		e.ids = newCollectionIDs(c, coll, claim)
	}

	var err error
	if c.hasIDTemplate() {
		e.idTemplate, err = route.CompileTemplate(c.IDField)
	}

	return e, err
}

func (e *encoder) clone() *encoder {
	clone := &encoder{encoding: e.encoding}
	clone.fields.usesColumns = e.config.hasNativeTypes() && !e.isLetters
	clone.fields.values = typedValues{rounds: e.config.OnInexact == "round", roundsTimes: e.config.OnInexact == "", exactFields: e.exactFields, version: e.config.Version}
	if e.reportRounded != nil {
		clone.fields.values.rounded.Report = func(field string) { clone.rounded = append(clone.rounded, field) }
	}

	clone.fields.id = idSpeller{collectionIDs: e.ids, isNative: clone.fields.usesColumns}
	if e.changes != nil {
		clone.changes = e.changes.Clone()
	}

	return clone
}

// add appends messages [i, j) of a batch to docs, and returns those that can't be stored. If it has to ask
// the server how ids are spelled, it encodes the messages again.
func (e *encoder) add(ctx context.Context, docs *documents, batch *message.Batch, i, j int) (refused connectors.RowsError, err error) {
	size, rows, id := len(docs.buf), len(docs.rows), &e.fields.id
	id.usesOther = nil
	for {
		id.questions, e.rounded, refused = nil, e.rounded[:0], connectors.RowsError{}
		e.encode(docs, batch, i, j, func(i int, err error) { refused.Add(i, &connectors.Error{Class: connectors.ClassData, Err: err}) })
		if len(id.questions) == 0 {
			for _, field := range e.rounded {
				e.reportRounded(field)
			}

			return refused, nil
		}

		docs.buf, docs.rows = docs.buf[:size], docs.rows[:rows]
		if err := id.answer(ctx); err != nil {
			return refused, err
		}
	}
}

func (e *encoder) encode(docs *documents, batch *message.Batch, i, j int, refuse func(i int, err error)) {
	e.now = time.Now().UnixMilli()
	docs.rows = slices.Grow(docs.rows, j-i)
	for ; i < j; i++ {
		row := span{from: len(docs.buf), message: i}
		out, err := e.appendEdit(docs.buf, batch, i, &row)
		if size := row.end - row.from; err == nil && size > maxDocumentBytes {
			err = fmt.Errorf("the document has %d bytes, more than the 16 MiB of MongoDB", size)
		}

		e.fields.values.rounded.End(err)
		if err != nil {
			refuse(i, err)
			continue
		}

		docs.buf, docs.rows = out, append(docs.rows, row)
	}
}

// appendDocument appends the document of a message, with its _id in front. With key, it may have none.
func (e *encoder) appendDocument(dst []byte, batch *message.Batch, i int, isJSON, isObject bool) ([]byte, error) {
	if err := e.findID(batch, i, isJSON); err != nil {
		return dst, err
	}

	payload, format := batch.Payload(i), e.config.Format
	if format == formatRaw && isObject {
		return e.appendRaw(dst, payload)
	}

	start := len(dst)
	dst = e.id.appendTo(append(dst, 0, 0, 0, 0), "_id")
	field := len(dst)
	dst = appendHeader(dst, 0, fieldPayload)

	var typ bson.Type
	var err error
	switch {
	case format == formatJSON && isObject && (e.fields.original != nil || len(e.fields.unchanged) > 0):
		typ = bson.TypeEmbeddedDocument
		dst, err = e.fields.appendObject(dst, payload, 1, nil, "")
	case format == formatJSON && isJSON:
		dst, _, typ, err = appendValue(dst, payload, jsontext.SkipSpace(payload, 0), 1)
	case format == formatText && utf8.Valid(payload):
		dst, typ = appendText(dst, payload), bson.TypeString
	default:
		dst, typ = appendBinary(dst, bson.TypeBinaryGeneric, payload), bson.TypeBinary
	}

	if err != nil {
		return dst, err
	}

	dst[field] = byte(typ)
	dst = appendMetadata(dst, batch, i)
	if e.addsRecord {
		record := e.recordID(batch, i)
		dst = appendBinary(appendHeader(dst, bson.TypeBinary, fieldRecord), bson.TypeBinaryUUID, record[:])
	}

	dst = appendHeader(dst, bson.TypeDateTime, fieldCreated)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(e.now))
	return endDocument(dst, start), nil
}

// appendRaw appends the payload itself as the document. Its own _id counts unless id_field
// names another field.
func (e *encoder) appendRaw(dst, payload []byte) ([]byte, error) {
	start, mark := len(dst), e.config.DeletedColumn
	e.own.clear()
	dst, err := e.fields.appendObject(dst, payload, 0, &e.own, mark)
	if err != nil {
		return dst, err
	}

	if mark != "" {
		dst = endDocument(appendFlag(dst[:len(dst)-1], mark, false), start)
	}

	id := &e.id
	if e.own.typ != 0 && e.config.IDField == "" && !e.isLetters {
		id = &e.own
	} else if e.config.Key != nil {
		return dst, nil // an existing document keeps its _id, and a new one gets it from the server
	}

	// Make room for the _id in front of the other fields.
	size := 1 + len("_id") + 1 + len(id.value)
	dst = append(dst, make([]byte, size)...)
	copy(dst[start+4+size:], dst[start+4:])
	id.appendTo(dst[:start+4], "_id")
	binary.LittleEndian.PutUint32(dst[start:], uint32(len(dst)-start))
	return dst, nil
}

func appendMetadata(dst []byte, batch *message.Batch, i int) []byte {
	dst = appendHeader(dst, bson.TypeEmbeddedDocument, fieldMetadata)
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	for j := range batch.MetaLen(i) {
		name, value := batch.MetaAt(i, j)
		if bytes.HasPrefix(name, []byte(route.SourcePrefix)) || bytes.IndexByte(name, 0) >= 0 {
			continue
		}

		dst = append(append(append(dst, byte(bson.TypeString)), name...), 0)
		dst = appendText(dst, bytes.ToValidUTF8(value, []byte("\uFFFD")))
	}

	return endDocument(dst, start)
}

// findID sets e.id to the _id of a message.
func (e *encoder) findID(batch *message.Batch, i int, isJSON bool) error {
	id := &e.id
	switch {
	case e.isLetters:
		if letter, ok := batch.Meta(i, route.IDKey); ok {
			id.set(bson.TypeString, appendText(nil, letter))
			return nil
		}
	case e.idTemplate != nil:
		text, ok := e.idTemplate.Append(nil, batch, i, route.RenderOptions{Identity: e.identity})
		if !ok || len(text) == 0 || !utf8.Valid(text) {
			return jsontext.HintAtParse(errors.New("id_field: the message lacks a value of the template"), batch.Payload(i))
		}

		id.set(bson.TypeString, appendText(nil, text))
		return nil
	case e.config.IDField != "":
		return e.findKeyField(batch, i, e.config.IDField, isJSON)
	}

	own, _ := batch.Meta(i, route.MessageIDKey)
	if len(own) > 0 && utf8.Valid(own) {
		id.set(bson.TypeString, appendText(nil, own))
		return nil
	}

	record := e.recordID(batch, i)
	if _, isPart := batch.Meta(i, route.PartKey); isPart && len(own) == len(record) {
		copy(record[:], own) // of unpack: it doesn't change if a queue delivers the message again
	} else if isPart && len(own) == 0 {
		record = route.MessageID(batch, i, e.identity) // recordID has too few bits for the elements of a long list
	}

	id.typ, id.value = bson.TypeBinary, append(id.value[:0], byte(len(record)), 0, 0, 0, bson.TypeBinaryUUID)
	id.value = append(id.value, record[:]...)
	return nil
}

// recordID is a UUID that names the record, and stays the same if it is read again. The
// records of a partition have rising ids, so that the index of _id grows at one end. With
// random ids, inserts become slow once the index is larger than the server's memory.
func (e *encoder) recordID(batch *message.Batch, i int) (id [16]byte) {
	id = e.identity.MessageID(0)
	if _, isPart := batch.Meta(i, route.PartKey); isPart {
		own := route.MessageID(batch, i, e.identity)
		copy(id[:6], own[:6])
	}

	id[6] = id[6]&0x0f | 0x80 // version 8: made by the application
	binary.BigEndian.PutUint64(id[8:], uint64(batch.Msg(i).Ordinal)|1<<63)
	return id
}
