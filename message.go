package mqb

import (
	"bytes"
	"encoding/hex"
	"iter"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Message is one record on its way through a route.
//
// A Message and all bytes that it returns are valid only until the call that received it returns.
// Copy what you keep, and don't change the bytes in place. The setters copy their arguments. They
// are only for handlers, and take effect if the handler returns nil.
type Message struct{ view *messageView }

// Payload returns the body.
func (m Message) Payload() []byte {
	batch, i := m.view.current()
	return batch.Payload(i)
}

// Key returns the key, such as that of a Kafka record, or nil.
func (m Message) Key() []byte {
	batch, i := m.view.current()
	return batch.Key(i)
}

// ID returns 32 hex digits that identify the record. They are the same when it is read again, if
// the input resumes at a position or its messages carry an id. A reset of the route changes them.
func (m Message) ID() string {
	id := route.StableID(m.view.batch, m.view.index, m.view.identity)
	return hex.EncodeToString(id[:])
}

// Metadata returns one value, such as a Kafka header or postgres.operation. It is nil if there is none.
func (m Message) Metadata(name string) []byte {
	batch, i := m.view.current()
	value, _ := batch.Meta(i, name)
	return value
}

// AllMetadata yields the names and values that an output should pass on. It leaves out those that
// begin with mqb.src., which describe where the record was read.
func (m Message) AllMetadata() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		batch, i := m.view.current()
		for pair := range batch.MetaLen(i) {
			name, value := batch.MetaAt(i, pair)
			if !bytes.HasPrefix(name, []byte(route.SourcePrefix)) && !yield(name, value) {
				return
			}
		}
	}
}

// SetPayload replaces the body.
func (m Message) SetPayload(payload []byte) {
	m.view.edited().SetPayload(0, payload)
	m.view.edits.hasPayload = true
}

// SetKey replaces the key. nil removes it.
func (m Message) SetKey(key []byte) {
	m.view.edited().SetKey(key)
	m.view.edits.hasKey = true
}

// SetMetadata adds or replaces one value.
func (m Message) SetMetadata(name string, value []byte) {
	m.view.edited().PutMeta(0, name, value)
	m.view.edits.names = append(m.view.edits.names, name)
}

// Drop keeps the message from the output. It counts as filtered.
func (m Message) Drop() { m.view.pending().isDropped = true }

// Reply answers the sender, such as the client of an http input. The answer is sent once the output
// has stored the message, or after [Message.Drop]. Inputs without waiting senders discard it.
func (m Message) Reply(payload []byte) {
	edits := m.view.pending()
	edits.reply, edits.hasReply = append(edits.reply[:0], payload...), true
}

// messageView points to one message of a batch. It is reused for the next one.
type messageView struct {
	batch    *message.Batch
	index    int
	identity message.Identity
	edits    *edits // nil in an output
}

// edits collects what a handler does to a message. So a retry and a dead letter get the original.
type edits struct {
	// draft is empty, or has a copy of the message with its changes.
	draft              *message.Batch
	hasPayload, hasKey bool
	names              []string // of changed metadata
	isDropped          bool
	hasReply           bool
	reply              []byte
}

func (v *messageView) current() (*message.Batch, int) {
	if v.edits != nil && v.edits.draft.Len() > 0 {
		return v.edits.draft, 0
	}

	return v.batch, v.index
}

func (v *messageView) pending() *edits {
	if v.edits == nil {
		panic("mqb: only a handler can change, drop or answer a message")
	}

	return v.edits
}

func (v *messageView) edited() *message.Batch {
	draft := v.pending().draft
	if draft.Len() == 0 {
		draft.AppendFrom(v.batch, v.index)
	}

	return draft
}

func (e *edits) clear() {
	if e.draft.Len() > 0 {
		e.draft.Clear()
	}

	*e = edits{draft: e.draft, names: e.names[:0], reply: e.reply}
}

// applyTo writes the changes to message i.
func (e *edits) applyTo(batch *message.Batch, i int) {
	if e.hasPayload {
		batch.SetPayload(i, e.draft.Payload(0))
	}

	if e.hasKey {
		batch.PutKey(i, e.draft.Key(0))
	}

	for _, name := range e.names {
		value, _ := e.draft.Meta(0, name)
		batch.PutMeta(i, name, value)
	}
}
