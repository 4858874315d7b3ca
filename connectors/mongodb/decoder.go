package mongodb

import (
	"bytes"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"

	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// decoder makes messages of documents. It is not safe for concurrent use.
type decoder struct {
	table *message.Table
	// isRaw: only envelopes with a binary payload count, since an output with format: raw writes no others.
	isRaw bool
	// keepsOriginals: an output can store the types that JSON loses.
	keepsOriginals bool
	hasPreImages   bool
	// onMissing is called for the first change that lacks its old document despite hasPreImages. It may be nil.
	onMissing func()

	original, oldDocument []byte
}

func (s *source) newDecoder() *decoder {
	return &decoder{
		table: &message.Table{
			System: message.SystemMongoDB, Schema: s.config.Database, Name: s.collectionName(),
			Columns: []message.Column{{Name: "_id", Spelling: message.SpellingExtendedJSON}},
			Key:     []int{0},
			Rest:    &message.Column{Spelling: message.SpellingExtendedJSON, Nullable: true},
		},
		isRaw: s.config.Format == formatRaw, hasPreImages: s.config.PreImages,
		keepsOriginals: slices.ContainsFunc(s.spec.Outputs(), func(leg route.OutputLeg) bool {
			_, isMongoDB := leg.Endpoint.Config.(*Config)
			return isMongoDB
		}),
	}
}

// appendMessage appends the message in an envelope, or any other document as a row.
func (d *decoder) appendMessage(batch *message.Batch, doc bson.Raw, op message.Op, number int64) {
	from := len(batch.Arena)
	if payload, metadata, ok := unwrap(doc); ok && (!d.isRaw || payload.Type == bson.TypeBinary) {
		batch.Arena = appendPayload(batch.Arena, payload)
		batch.Add(from, len(batch.Arena)-from, number, number+1)
		for e := range dial.FieldsOf(metadata) {
			if !bytes.HasPrefix(e.KeyBytes(), []byte(route.SourcePrefix)) {
				batch.AddText(e.Key(), valueOf(e).StringValue())
			}
		}

		return
	}

	batch.Arena = appendJSON(batch.Arena, bson.RawValue{Type: bson.TypeEmbeddedDocument, Value: doc})
	batch.Add(from, len(batch.Arena)-from, number, number+1)
	batch.Describe(d.table, op)
	if d.keepsOriginals {
		d.noteOriginal(batch, doc)
	}
}

// describeChange gives the last message the time of its change, and the old document if the server has sent it.
func (d *decoder) describeChange(batch *message.Batch, change bson.Raw) {
	millis, ok := change.Lookup("wallTime").DateTimeOK()
	if !ok { // before MongoDB 6
		millis = int64(timeOf(change).T) * 1000
	}

	batch.SetTime(millis)

	if !d.hasPreImages || batch.Row(batch.Len()-1).Table == nil {
		return
	}

	if old := change.Lookup("fullDocumentBeforeChange"); old.Type == bson.TypeEmbeddedDocument {
		d.oldDocument = appendJSON(d.oldDocument[:0], old)
		batch.NoteOldDocument(d.oldDocument)
	} else if op := batch.Row(batch.Len() - 1).Op; d.onMissing != nil && (op == message.OpUpdate || op == message.OpDelete) {
		d.onMissing()
		d.onMissing = nil
	}
}

// noteOriginal keeps a document with the fields that plain JSON can't hold. For example, a payload
// doesn't tell an int64 from an int32, or a date from an object with the field $date.
func (d *decoder) noteOriginal(batch *message.Batch, doc bson.Raw) {
	d.original = append(d.original[:0], 0, 0, 0, 0)
	for e := range dial.FieldsOf(doc) {
		if !isPlainJSON(valueOf(e), 2) { // an envelope adds a level
			d.original = append(d.original, e...)
		}
	}

	if len(d.original) > 4 {
		d.original = endDocument(d.original, 0)
		batch.NoteOriginal(d.original)
	}
}

// envelopeFields are the fields that outputs of mqb and mq-bridge write, in their order.
var envelopeFields = [...]string{"_id", fieldPayload, fieldMetadata, fieldCreated}

// unwrap returns the parts of an envelope: a document that an output made of a message. Envelopes have
// no mark, so a document counts as one only if an output could have written exactly this.
func unwrap(doc bson.Raw) (payload bson.RawValue, metadata bson.Raw, ok bool) {
	var values [len(envelopeFields)]bson.RawValue
	n := 0
	for e := range dial.FieldsOf(doc) {
		switch name := e.KeyBytes(); {
		case n < len(values) && string(name) == envelopeFields[n]:
			values[n] = valueOf(e)
			n++
		case n < 3 || !isBookkeeping(name, bson.Type(e[0])):
			return payload, nil, false
		}
	}

	id, payload, created := values[0], values[1], values[3]
	metadata, ok = values[2].DocumentOK()
	if !ok || created.Type != bson.TypeDateTime {
		return payload, nil, false
	}

	for e := range dial.FieldsOf(metadata) {
		if bson.Type(e[0]) != bson.TypeString {
			return payload, nil, false
		}
	}

	return payload, metadata, isEnvelopeID(id, payload)
}

// isBookkeeping reports whether an output or the reader of a queue may have added a field to an envelope.
func isBookkeeping(name []byte, typ bson.Type) bool {
	switch string(name) {
	case fieldRecord:
		return typ == bson.TypeBinary
	case "seq": // of mq-bridge, like claim_token
		return typ == bson.TypeInt64
	case fieldLock, fieldClaim, "claim_token":
		return true
	}

	return false
}

// isEnvelopeID reports whether an output could have given an envelope this _id: a UUID, a text, or a
// field of the payload.
func isEnvelopeID(id, payload bson.RawValue) bool {
	if subtype, _, ok := id.BinaryOK(); ok && subtype == bson.TypeBinaryUUID || id.Type == bson.TypeString {
		return true
	}

	text := appendPayload(nil, payload)
	if !jsontext.Valid(text) {
		return false
	}

	// Compare as JSON, because mq-bridge stores all integers with 64 bits.
	want := appendJSON(nil, id)
	for members, _ := jsontext.NewMembers(text); members.Next(); {
		value, _, typ, err := appendValue(nil, members.Value, 0, 1)
		if err == nil && bytes.Equal(appendJSON(nil, bson.RawValue{Type: typ, Value: value}), want) {
			return true
		}
	}

	return false
}

func appendPayload(dst []byte, payload bson.RawValue) []byte {
	if text, ok := payload.StringValueOK(); ok {
		return append(dst, text...)
	}

	if _, data, ok := payload.BinaryOK(); ok {
		return append(dst, data...)
	}

	return appendJSON(dst, payload)
}
