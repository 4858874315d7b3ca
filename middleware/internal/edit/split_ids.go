package edit

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// elementIDs names the elements of a message. Outputs store these names to recognize repeats, so the
// rules must never change. They use only the message's own names and the index, because a queue delivers
// a message again with another ordinal.
type elementIDs struct {
	firstPart uint64
	text      []byte
}

const (
	indexBits = 20 // for max_elements
	partBits  = 60
)

// begin prepares for message i. If that is a part already, the numbers of its elements differ from those
// of all levels above: its siblings may be dead letters, which are known by their numbers.
func (e *elementIDs) begin(b *message.Batch, i int) {
	text, isPart := b.Meta(i, route.PartKey)
	if !isPart {
		e.firstPart = 0
		return
	}

	parent, _ := strconv.ParseUint(view(text), 10, 64)
	if e.firstPart = (parent + 1) << indexBits; parent+1 >= 1<<(partBits-indexBits) {
		e.firstPart = 1<<partBits | xxh3.Hash(text)>>(65-partBits) // from the fourth level on
	}
}

// addMetadata gives the last message of out the metadata of message i, with the ids of an element.
func (e *elementIDs) addMetadata(out, b *message.Batch, i, index int) {
	for j := range b.MetaLen(i) {
		name, value := b.MetaAt(i, j)
		e.addField(out, view(name), value, index)
	}

	e.addPart(out, index)
}

// addField adds one field of the metadata of the whole message to an element.
func (e *elementIDs) addField(out *message.Batch, name string, value []byte, index int) {
	switch {
	case name == route.PartKey:
		return
	case len(value) == 0:
	case name == route.IDKey, name == route.InboxKey:
		value = e.withIndex(value, index)
	case name == route.MessageIDKey, strings.EqualFold(name, "Idempotency-Key"): // http passes that of a sender on
		value = e.messageID(value, index)
	}

	out.AddMeta(name, value)
}

func (e *elementIDs) addPart(out *message.Batch, index int) {
	e.text = strconv.AppendUint(e.text[:0], e.firstPart+uint64(index), 10)
	out.AddMeta(route.PartKey, e.text)
}

func (e *elementIDs) withIndex(id []byte, index int) []byte {
	e.text = strconv.AppendInt(append(append(e.text[:0], id...), '#'), int64(index), 10)
	return e.text
}

// messageID returns text that every broker takes. An id of 16 bytes keeps that length, as Kafka's do.
func (e *elementIDs) messageID(id []byte, index int) []byte {
	if sum := sha256.Sum256(e.withIndex(id, index)); len(id) == 16 {
		e.text = base64.URLEncoding.AppendEncode(e.text[:0], sum[:12])
	} else {
		e.text = hex.AppendEncode(e.text[:0], sum[:16])
	}

	return e.text
}
