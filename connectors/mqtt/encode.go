package mqtt

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"math/bits"
	"unicode"
	"unicode/utf8"

	"github.com/eclipse/paho.golang/packets"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// maxString is the longest text in the protocol.
const maxString = 1<<16 - 1

// encoder turns messages into packets, one at a time. The packet type of the library needs several
// allocations for each.
type encoder struct {
	config     *Config
	isVersion3 bool
	isFaithful bool
	limits     limits
	identity   message.Identity
	topics     *destination.Names
	metadata   *destination.Metadata
	losses     *faithful.Losses
	idText     [32]byte

	// The message that load has prepared.
	topic      string
	qos        byte
	isRetained bool
	properties []byte
	payload    []byte
}

func (s *sink) newEncoder(claim connectors.Claim) encoder {
	identity := claim.Identity()
	kept := []string{qosProperty, retainProperty, userCorrelationProperty, userReplyProperty}
	if !s.config.isVersion3() {
		kept = append(kept, formatProperty, faithful.Expiry, faithful.ContentType)
	}

	return encoder{
		config:     s.config,
		isVersion3: s.config.isVersion3(),
		// A dead letter must not expire, be retained, or travel with QoS 0 because its record did.
		isFaithful: claim.Spec.FaithfulCopy && claim.Leg != connectors.LegDeadLetters,
		limits:     protocolLimits,
		identity:   identity,
		topics:     s.topic.NewNames(identity, s.topicLimit),
		metadata:   s.headers.NewMetadata(identity),
		losses:     faithful.NewLosses(claim, kept...),
	}
}

// load prepares message m for appendPacket. An error means that the message is bad.
func (e *encoder) load(batch *message.Batch, m int) (err error) {
	if e.topic, _, err = e.topics.Of(batch, m); err != nil {
		return err
	}

	e.qos, e.isRetained, e.properties, e.payload = byte(e.config.QoS), false, e.properties[:0], batch.Payload(m)
	if err := e.addMetadata(batch, m); err != nil {
		return err
	}

	if e.isFaithful {
		e.losses.Count(batch, m)
		e.copyFlags(batch, m)
		e.copyProperties(batch, m)
	}

	if size := e.packetSize(); size > e.limits.maxPacket {
		return &refusal{packets.DisconnectPacketTooLarge, fmt.Sprintf("message too large: it has %d bytes, and the limit is %d", size, e.limits.maxPacket)}
	}

	return nil
}

// addMetadata adds the metadata as properties. It counts the entries that MQTT can't carry.
func (e *encoder) addMetadata(batch *message.Batch, m int) error {
	pairs, err := e.metadata.Of(batch, m)
	if err != nil {
		return err
	}

	var correlation, reply []byte
	hasID := false
	for _, pair := range pairs {
		name, value := pair.Name, pair.Value
		if string(name) == route.MessageIDKey && (!e.isFaithful || !isString(value)) {
			value = route.IDText(&e.idText, value)
		}

		switch {
		case bytes.HasPrefix(name, []byte(route.SourcePrefix)):
		case e.isVersion3:
			e.losses.AddBytes(name)
		case string(name) == correlationKey && len(value) <= maxString && e.takesProperty(correlation, batch, m, userCorrelationProperty):
			correlation = value
		case string(name) == replyKey && isTopic(value) && e.takesProperty(reply, batch, m, userReplyProperty):
			reply = value
		case string(name) == replyKey && !e.isFaithful, !isString(name), !isString(value):
			e.losses.AddBytes(name)
		default:
			hasID = hasID || string(name) == route.MessageIDKey
			e.properties = appendString(appendString(append(e.properties, packets.PropUser), name), value)
		}
	}

	if correlation != nil {
		e.properties = appendString(append(e.properties, packets.PropCorrelationData), correlation)
	}

	if reply != nil {
		e.properties = appendString(append(e.properties, packets.PropResponseTopic), reply)
	}

	if !hasID && !e.isFaithful && !e.isVersion3 {
		id := route.MessageID(batch, m, e.identity)
		e.properties = appendString(append(e.properties, packets.PropUser), []byte(route.MessageIDKey))
		e.properties = hex.AppendEncode(binary.BigEndian.AppendUint16(e.properties, uint16(2*len(id))), id[:])
	}

	return nil
}

// takesProperty reports whether an entry becomes the MQTT property of its name. In a faithful copy, only
// the first one does, and none if all were user properties.
func (e *encoder) takesProperty(earlier []byte, batch *message.Batch, m int, onlyUserProperties string) bool {
	if !e.isFaithful {
		return true
	}

	_, isUserProperty := batch.Meta(m, onlyUserProperties)
	return earlier == nil && !isUserProperty
}

// copyFlags sets QoS and retain flag of a faithful copy, as far as the broker supports them.
func (e *encoder) copyFlags(batch *message.Batch, m int) {
	if qos, ok := faithful.Number(batch, m, qosProperty); ok {
		if e.qos = min(byte(qos), e.config.faithfulQoS(e.limits)); int64(e.qos) != qos {
			e.losses.Add(qosProperty)
		}
	}

	if _, ok := batch.Meta(m, retainProperty); ok {
		if e.isRetained = e.limits.canRetain; !e.isRetained {
			e.losses.Add(retainProperty)
		}
	}
}

// copyProperties adds the properties of a faithful copy.
func (e *encoder) copyProperties(batch *message.Batch, m int) {
	if e.isVersion3 {
		return
	}

	// A middleware may have compressed the payload. A broker may refuse that if it is marked as UTF-8.
	if format, ok := faithful.Number(batch, m, formatProperty); ok && (format == 0 || format == 1 && utf8.Valid(e.payload)) {
		e.properties = append(e.properties, packets.PropPayloadFormat, byte(format))
	} else if ok {
		e.losses.Add(formatProperty)
	}

	if milliseconds, ok := faithful.Number(batch, m, faithful.Expiry); ok && milliseconds >= 0 && milliseconds <= 1000*math.MaxUint32 {
		e.properties = binary.BigEndian.AppendUint32(append(e.properties, packets.PropMessageExpiry), uint32((milliseconds+999)/1000))
	} else if ok {
		e.losses.Add(faithful.Expiry)
	}

	if contentType, ok := batch.Meta(m, faithful.ContentType); ok && isString(contentType) {
		e.properties = appendString(append(e.properties, packets.PropContentType), contentType)
	} else if ok {
		e.losses.Add(faithful.ContentType)
	}
}

// bodySize returns the size of the packet without its fixed header.
func (e *encoder) bodySize() int {
	size := 2 + len(e.topic) + uvarintLen(len(e.properties)) + len(e.properties) + len(e.payload)
	if e.qos > 0 {
		size += 2
	}

	return size
}

// packetSize returns the size of the packet that the broker gets.
func (e *encoder) packetSize() int {
	size := e.bodySize()
	if e.isVersion3 {
		size-- // The translation removes the length of the properties.
	}

	return 1 + uvarintLen(size) + size
}

// appendPacket appends the loaded message.
func (e *encoder) appendPacket(dst []byte, id uint16) []byte {
	header := packets.PUBLISH<<4 | e.qos<<1
	if e.isRetained {
		header |= 1
	}

	dst = binary.AppendUvarint(append(dst, header), uint64(e.bodySize()))
	dst = append(binary.BigEndian.AppendUint16(dst, uint16(len(e.topic))), e.topic...)
	if e.qos > 0 {
		dst = binary.BigEndian.AppendUint16(dst, id)
	}

	dst = append(binary.AppendUvarint(dst, uint64(len(e.properties))), e.properties...)
	return append(dst, e.payload...)
}

func appendString(dst, text []byte) []byte {
	return append(binary.BigEndian.AppendUint16(dst, uint16(len(text))), text...)
}

func uvarintLen(n int) int { return max(1, (bits.Len(uint(n))+6)/7) }

// isString reports whether the broker accepts a text. An invalid one makes it close the connection.
func isString(text []byte) bool {
	return len(text) <= maxString && utf8.Valid(text) && !bytes.ContainsFunc(text, func(r rune) bool {
		return unicode.IsControl(r) || r >= utf8.RuneSelf && unicode.Is(unicode.Noncharacter_Code_Point, r)
	})
}

// isTopic reports whether a client can publish to a name.
func isTopic(name []byte) bool {
	return len(name) > 0 && isString(name) && !bytes.ContainsAny(name, wildcards)
}
