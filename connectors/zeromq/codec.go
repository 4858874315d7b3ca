package zeromq

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/delivery"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/message/envelope"
	"github.com/mqbridge/mqb/route"
)

const (
	formatFramed = "raw_framed"
	formatJSON   = "json"
	formatRaw    = "raw"
)

// encoder turns messages into frames.
type encoder struct {
	config     *Config
	kind       string
	identity   message.Identity
	isFaithful bool
	topics     *destination.Names
	metadata   *destination.Metadata
	losses     *faithful.Losses

	topic   string         // of the last message
	edited  *message.Batch // a message whose metadata differs from that in its batch
	scratch []byte
}

func (s *sink) newEncoder(claim connectors.Claim) encoder {
	identity := claim.Identity()
	return encoder{
		config: s.config, kind: s.kind, identity: identity, isFaithful: claim.Spec.FaithfulCopy, edited: message.NewBatch(),
		topics: s.topic.NewNames(identity, s.topicLimit), metadata: s.headers.NewMetadata(identity), losses: faithful.NewLosses(claim),
	}
}

// appendMessage appends the frames of message i. An error means that the message is bad, and leaves dst as it was.
func (e *encoder) appendMessage(dst []byte, batch *message.Batch, i int) (_ []byte, err error) {
	if e.topic, _, err = e.topics.Of(batch, i); err != nil {
		return dst, err
	}

	e.losses.Count(batch, i)
	if batch, i, err = e.editMetadata(batch, i); err != nil {
		return dst, err
	}

	switch {
	case e.kind == kindReq:
		dst = appendFrame(dst, flagMore, nil)
	case e.hasTopic():
		dst = appendFrame(dst, flagMore, []byte(e.topic))
	}

	switch e.config.Format {
	case formatFramed:
		e.scratch = appendMetadata(e.scratch[:0], batch, i)
		dst = appendFrame(dst, flagMore, e.scratch)
	case formatJSON:
		e.scratch = append(e.scratch[:0], '[')
		e.scratch = envelope.Append(e.scratch, batch, i, formatID(route.MessageID(batch, i, e.identity)), false, false)
		return appendFrame(dst, 0, append(e.scratch, ']')), nil
	}

	return appendFrame(dst, 0, batch.Payload(i)), nil
}

// editMetadata returns message i with the setting headers, and without the entries that the format can't
// carry. It counts those. Without faithful_copy, format raw means that nobody wants metadata.
func (e *encoder) editMetadata(batch *message.Batch, i int) (*message.Batch, int, error) {
	isRaw := e.config.Format == formatRaw
	if !e.isFaithful && (isRaw || len(e.config.Headers.Map()) == 0 && hasOnlyText(batch, i)) {
		return batch, i, nil
	}

	e.metadata.Reset()
	pairs, err := e.metadata.Of(batch, i)
	if err != nil {
		return nil, 0, err
	}

	e.edited.Clear()
	e.edited.Append(batch.Payload(i), batch.Msg(i).Ordinal, batch.Msg(i).Next)
	for k, pair := range pairs {
		name, value := string(pair.Name), pair.Value
		if name == route.MessageIDKey && !utf8.Valid(value) && !e.writesPartID(batch, i, value) {
			value = hex.AppendEncode(nil, value)
		}

		isText := utf8.ValidString(name) && (name == route.MessageIDKey || utf8.Valid(value))
		if strings.HasPrefix(name, route.SourcePrefix) || isText && !isRaw && !e.isReplaced(name, pairs[k+1:]) {
			e.edited.AddMeta(name, value)
		} else {
			e.losses.Add(name)
		}
	}

	return e.edited, 0, nil
}

// isReplaced reports whether a faithful copy loses an entry to a later one, since a JSON object has each name once.
func (e *encoder) isReplaced(name string, later []destination.Pair) bool {
	return e.isFaithful && slices.ContainsFunc(later, func(pair destination.Pair) bool { return string(pair.Name) == name })
}

// writesPartID reports whether an envelope writes this id as a UUID.
func (e *encoder) writesPartID(batch *message.Batch, i int, id []byte) bool {
	_, isPart := batch.Meta(i, route.PartKey)
	return isPart && len(id) == 16 && e.config.Format == formatJSON
}

// hasOnlyText reports whether JSON can carry all metadata of message i.
func hasOnlyText(batch *message.Batch, i int) bool {
	for pair := range batch.MetaLen(i) {
		if name, value := batch.MetaAt(i, pair); !bytes.HasPrefix(name, []byte(route.SourcePrefix)) && (!utf8.Valid(name) || !utf8.Valid(value)) {
			return false
		}
	}

	return true
}

// hasTopic reports whether messages begin with a frame for the topic. With raw_framed they always do,
// or a subscriber would mistake the metadata for the topic.
func (e *encoder) hasTopic() bool {
	return e.kind == kindPub && (e.config.Topic != "" || e.config.Format == formatFramed)
}

// newID is the id of a message that has none, in the form of a UUID.
func newID(identity message.Identity, ordinal int64) []byte {
	return formatID(identity.MessageID(ordinal))
}

func formatID(id [16]byte) []byte {
	return fmt.Appendf(nil, "%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}

// appendMetadata appends the metadata as a JSON object.
func appendMetadata(dst []byte, batch *message.Batch, i int) []byte {
	dst = append(dst, '{')
	for pair := range batch.MetaLen(i) {
		key, value := batch.MetaAt(i, pair)
		if bytes.HasPrefix(key, []byte(route.SourcePrefix)) {
			continue
		}

		if len(dst) > 1 {
			dst = append(dst, ',')
		}

		dst = jsontext.AppendString(dst, key)
		dst = append(dst, ':')
		dst = jsontext.AppendString(dst, value)
	}

	return append(dst, '}')
}

// received is a message without the tag of its queue.
type received struct {
	payload  []byte
	metadata []delivery.Pair
}

// decode returns the messages in the frames. They are valid even with an error, which says why
// the first frame isn't metadata.
func decode(frames [][]byte, format string) (out []received, err error) {
	var pairs []delivery.Pair
	if format == formatFramed && len(frames) > 1 {
		var metadata map[string]string
		if len(frames[0]) > 0 {
			err = json.Unmarshal(frames[0], &metadata)
		}

		pairs, frames = sortedPairs(metadata), frames[1:]
	}

	for _, frame := range frames {
		if format == formatJSON {
			if messages, ok := decodeEnvelopes(frame); ok {
				out = append(out, messages...)
				continue
			}
		}

		out = append(out, received{frame, pairs})
	}

	return out, err
}

func sortedPairs(metadata map[string]string) (out []delivery.Pair) {
	for _, name := range slices.Sorted(maps.Keys(metadata)) {
		out = append(out, delivery.Pair{Name: name, Value: metadata[name]})
	}

	return out
}

// decodeEnvelopes reads an array of envelopes, or a single one.
func decodeEnvelopes(text []byte) (out []received, ok bool) {
	var lines []json.RawMessage
	if json.Unmarshal(text, &lines) != nil || lines == nil {
		lines = []json.RawMessage{text}
	}

	for _, line := range lines {
		batch := message.NewBatch()
		envelope.Add(batch, line, 0, 1, false)
		if _, isEnvelope := batch.Meta(0, envelope.IDKey); !isEnvelope {
			return nil, false
		}

		m := received{payload: batch.Payload(0)}
		for pair := range batch.MetaLen(0) {
			key, value := batch.MetaAt(0, pair)
			m.metadata = append(m.metadata, delivery.Pair{Name: string(key), Value: string(value)})
		}

		out = append(out, m)
	}

	return out, true
}
