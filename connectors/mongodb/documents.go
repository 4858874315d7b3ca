package mongodb

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/jsontext"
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
}

// span is where a document is in the buffer, and the message that it was made from.
type span struct{ from, end, message int }

func (d *documents) reset() { d.buf, d.rows = d.buf[:0], d.rows[:0] }

func (d *documents) at(i int) bson.Raw { return bson.Raw(d.buf[d.rows[i].from:d.rows[i].end]) }

// idOf returns the _id of a document, which is its first field.
func idOf(doc bson.Raw) bson.RawValue { return doc.Index(0).Value() }

// encoder makes documents of messages. It is immutable and safe for concurrent use.
type encoder struct {
	format string
	// idField is the payload field of the _id, or idTemplate renders it. If neither is set, the record's
	// identity becomes the _id.
	idField    string
	idTemplate *route.Template
	// isLetters: the messages are dead letters, which have an id of their own.
	isLetters  bool
	addsRecord bool
	identity   message.Identity
}

func newEncoder(c *Config, claim connectors.Claim) (*encoder, error) {
	e := &encoder{format: c.Format, identity: claim.Identity(), isLetters: claim.Leg == connectors.LegDeadLetters}
	if e.isLetters {
		return e, nil
	}

	e.addsRecord = c.ReportOutcome && c.IDField != ""
	if !strings.Contains(c.IDField, "${") {
		e.idField = c.IDField
		return e, nil
	}

	var err error
	e.idTemplate, err = route.CompileTemplate(c.IDField)
	return e, err
}

// add appends messages [i, j) of a batch to docs, and calls refuse for those that can't be
// stored.
func (e *encoder) add(docs *documents, batch *message.Batch, i, j int, refuse func(i int, err error)) {
	now := time.Now().UnixMilli()
	var ids struct{ id, own element }
	for ; i < j; i++ {
		from := len(docs.buf)
		ids.id.clear()
		ids.own.clear()
		out, err := e.appendDocument(docs.buf, batch, i, &ids.id, &ids.own, now)
		if err == nil && len(out)-from > maxDocumentBytes {
			err = fmt.Errorf("the document has %d bytes, more than the 16 MiB of MongoDB", len(out)-from)
		}

		if err != nil {
			docs.buf = docs.buf[:from]
			refuse(i, err)
			continue
		}

		docs.buf = out
		docs.rows = append(docs.rows, span{from, len(out), i})
	}
}

// appendDocument appends the document of a message, with its _id in front. id and own are
// scratch.
func (e *encoder) appendDocument(dst []byte, batch *message.Batch, i int, id, own *element, now int64) ([]byte, error) {
	payload := batch.Payload(i)
	_, problem := jsontext.Check(payload)
	isJSON := problem == jsontext.OK
	if err := e.findID(id, batch, i, isJSON); err != nil {
		return dst, err
	}

	start := len(dst)
	if first := jsontext.SkipSpace(payload, 0); e.format == "raw" && isJSON && payload[first] == '{' {
		return e.appendRaw(dst, payload, first, id, own)
	}

	dst = id.appendTo(append(dst, 0, 0, 0, 0), "_id")
	field := len(dst)
	dst = append(append(append(dst, 0), fieldPayload...), 0)
	switch {
	case e.format == "json" && isJSON:
		var typ bson.Type
		var err error
		if dst, _, typ, err = appendValue(dst, payload, jsontext.SkipSpace(payload, 0), 1); err != nil {
			return dst, err
		}

		dst[field] = byte(typ)
	case e.format == "text" && utf8.Valid(payload):
		dst[field] = byte(bson.TypeString)
		dst = appendText(dst, payload)
	default:
		dst[field] = byte(bson.TypeBinary)
		dst = binary.LittleEndian.AppendUint32(dst, uint32(len(payload)))
		dst = append(append(dst, bson.TypeBinaryGeneric), payload...)
	}

	dst = appendMetadata(dst, batch, i)
	if e.addsRecord {
		record := e.recordID(batch, i)
		dst = appendHeader(dst, bson.TypeBinary, fieldRecord)
		dst = append(binary.LittleEndian.AppendUint32(dst, uint32(len(record))), bson.TypeBinaryUUID)
		dst = append(dst, record[:]...)
	}

	dst = appendHeader(dst, bson.TypeDateTime, fieldCreated)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(now))
	return endDocument(dst, start), nil
}

// appendRaw appends the payload itself as the document. Its own _id counts unless id_field
// names another field.
func (e *encoder) appendRaw(dst, payload []byte, first int, id, own *element) ([]byte, error) {
	start := len(dst)
	dst, _, err := appendObject(dst, payload, first, 0, own)
	if err != nil {
		return dst, err
	}

	if own.typ != 0 && e.idField == "" && e.idTemplate == nil && !e.isLetters {
		id = own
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

// findID sets the _id of a message.
func (e *encoder) findID(id *element, batch *message.Batch, i int, isJSON bool) error {
	switch {
	case e.isLetters:
		if letter, ok := batch.Meta(i, route.IDKey); ok {
			id.set(bson.TypeString, appendText(nil, letter))
			return nil
		}
	case e.idTemplate != nil:
		text, ok := e.idTemplate.Append(nil, batch, i, route.RenderOptions{Identity: e.identity})
		if !ok || len(text) == 0 || !utf8.Valid(text) {
			return errors.New("id_field: the message lacks a value of the template")
		}

		id.set(bson.TypeString, appendText(nil, text))
		return nil
	case e.idField != "":
		return e.findIDField(id, batch.Payload(i), isJSON)
	}

	own, _ := batch.Meta(i, route.MessageIDKey)
	if len(own) > 0 && utf8.Valid(own) {
		id.set(bson.TypeString, appendText(nil, own))
		return nil
	}

	record := e.recordID(batch, i)
	if _, isPart := batch.Meta(i, route.PartKey); isPart && len(own) == len(record) {
		copy(record[:], own) // of unpack: it doesn't change if a queue delivers the message again
	}

	id.typ, id.value = bson.TypeBinary, append(id.value[:0], byte(len(record)), 0, 0, 0, bson.TypeBinaryUUID)
	id.value = append(id.value, record[:]...)
	return nil
}

func (e *encoder) findIDField(id *element, payload []byte, isJSON bool) error {
	var value []byte
	if isJSON {
		start, end := jsontext.FindMember(payload, e.idField)
		value = payload[start:end]
	}

	switch {
	case len(value) == 0 || value[0] == 'n':
		return fmt.Errorf("id_field: the payload has no field %s", e.idField)
	case value[0] == '[':
		return fmt.Errorf("id_field: %s is an array, which can't be an _id", e.idField)
	}

	out, _, typ, err := appendValue(id.value, value, 0, 1)
	id.typ, id.value = typ, out
	return err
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
