package amqp

import (
	"bytes"
	"encoding/hex"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	// headerRoom is what a frame needs besides the headers and the texts of the properties.
	headerRoom = 64
	// maxExpiry is the longest expiration that the server accepts, in milliseconds: ten years.
	maxExpiry = 315_360_000_000
)

// deliveryHeaders were meant for the server that a message came from. RabbitMQ would act on them, for
// example by sending copies to other queues.
var deliveryHeaders = []string{"CC", "BCC", deathHeader, "x-delivery-count", "x-acquired-count"}

// deathHeader is the history of a dead letter. A faithful copy keeps it.
const deathHeader = "x-death"

// keptProperties are those that setProperties knows.
var keptProperties = []string{
	faithful.Timestamp, faithful.ContentType, faithful.ContentEncoding, faithful.Expiry, faithful.Priority, faithful.Persistent,
	typeProperty, appProperty, userProperty, modeProperty, secondsProperty, typesProperty, idProperty, correlationProperty, replyProperty,
}

// encoder turns the messages of one writer into publishings.
type encoder struct {
	isFaithful  bool
	isTransient bool
	identity    message.Identity
	metadata    *destination.Metadata
	losses      *faithful.Losses
}

func (s *sink) newEncoder(claim connectors.Claim) *encoder {
	return &encoder{
		isFaithful: s.spec.FaithfulCopy, isTransient: s.config.NoPersistence, identity: claim.Identity(),
		metadata: s.targets.headers.NewMetadata(claim.Identity()), losses: faithful.NewLosses(claim, keptProperties...),
	}
}

// encode converts message m. Its properties must fit into one frame, or the server ends the connection.
func (e *encoder) encode(batch *message.Batch, m, frameSize int) (amqp091.Publishing, error) {
	p := amqp091.Publishing{Body: batch.Payload(m), DeliveryMode: amqp091.Persistent}
	e.metadata.Reset()
	pairs, err := e.metadata.Of(batch, m)
	if err != nil {
		return p, err
	}

	var typed amqp091.Table
	if e.isFaithful {
		if text, ok := batch.Meta(m, typesProperty); ok {
			typed = decodeTable(text)
		}
	}

	for _, pair := range pairs {
		if !bytes.HasPrefix(pair.Name, []byte(route.SourcePrefix)) {
			e.setMetadata(&p, pair, typed)
		}
	}

	if e.isFaithful {
		e.setProperties(&p, pairs)
		e.losses.Count(batch, m)
	} else if p.MessageId == "" {
		id := route.MessageID(batch, m, e.identity)
		p.MessageId = hex.EncodeToString(id[:])
	}

	if e.isTransient && p.DeliveryMode == amqp091.Persistent {
		p.DeliveryMode = amqp091.Transient
	}

	if !fitsFrame(&p, frameSize) {
		return p, errMetadata
	}

	return p, nil
}

// setMetadata sets a header or a property. A header gets its type back only if its text is unchanged.
func (e *encoder) setMetadata(p *amqp091.Publishing, pair destination.Pair, typed amqp091.Table) {
	original, wasHeader := typed[string(pair.Name)]
	if !wasHeader {
		switch string(pair.Name) {
		case route.MessageIDKey:
			p.MessageId = idText(pair.Value)
			return
		case correlationKey:
			p.CorrelationId = string(pair.Value)
			return
		case replyKey:
			p.ReplyTo = string(pair.Value)
			return
		}
	}

	name, isUnchanged := string(pair.Name), wasHeader && headerText(original) == string(pair.Value)
	_, isRepeated := p.Headers[name]
	isLeftOut := slices.Contains(deliveryHeaders, name) && (name != deathHeader || !isUnchanged)
	if e.isFaithful && (isRepeated || isLeftOut) {
		e.losses.Add(name)
	}

	if isLeftOut {
		return
	}

	if p.Headers == nil {
		p.Headers = amqp091.Table{}
	}

	if isUnchanged {
		p.Headers[name] = original
	} else {
		p.Headers[name] = string(pair.Value)
	}
}

// setProperties sets the properties of a faithful copy, and counts those whose values have no place.
func (e *encoder) setProperties(p *amqp091.Publishing, pairs []destination.Pair) {
	for _, pair := range pairs {
		if bytes.HasPrefix(pair.Name, []byte(faithful.Prefix)) && !e.setProperty(p, string(pair.Name), pair.Value) {
			e.losses.AddBytes(pair.Name)
		}
	}
}

// setProperty reports whether it has kept the whole value. It leaves unknown names to faithful.Losses.Count.
func (e *encoder) setProperty(p *amqp091.Publishing, name string, value []byte) (isKept bool) {
	switch name {
	case faithful.ContentType:
		return setText(&p.ContentType, value)
	case faithful.ContentEncoding:
		return setText(&p.ContentEncoding, value)
	case typeProperty:
		return setText(&p.Type, value)
	case appProperty:
		return setText(&p.AppId, value)
	case userProperty:
		return setText(&p.UserId, value)
	case correlationProperty:
		return setText(&p.CorrelationId, value)
	case replyProperty:
		return setText(&p.ReplyTo, value)
	case idProperty:
		isChanged := p.MessageId != "" && p.MessageId != idText(value)
		return isChanged || setText(&p.MessageId, value)
	case faithful.Expiry:
		_, ok := parseNumber(value, maxExpiry)
		return ok && setText(&p.Expiration, value)
	case faithful.Priority:
		return setByte(&p.Priority, value)
	case modeProperty:
		return setByte(&p.DeliveryMode, value)
	case faithful.Persistent:
		if string(value) == "false" {
			p.DeliveryMode = amqp091.Transient
		}

		return !e.isTransient || p.DeliveryMode == amqp091.Transient
	case faithful.Timestamp:
		millis, ok := parseNumber(value, math.MaxInt64)
		if ok {
			p.Timestamp = time.Unix(millis/1000, 0)
		}

		if ok && millis%1000 != 0 {
			e.losses.Add("timestamp.milliseconds")
		}

		return ok
	case secondsProperty:
		seconds, err := strconv.ParseInt(string(value), 10, 64)
		if err == nil {
			p.Timestamp = time.Unix(seconds, 0)
		}

		return err == nil
	}

	return true
}

func setText(property *string, value []byte) bool {
	if len(value) > maxShortString {
		return false
	}

	*property = string(value)
	return true
}

func setByte(property *uint8, value []byte) bool {
	number, ok := parseNumber(value, math.MaxUint8)
	if ok {
		*property = uint8(number) // #nosec G115 -- checked above
	}

	return ok
}

// parseNumber parses a number from 0 to most.
func parseNumber(text []byte, most int64) (int64, bool) {
	number, err := strconv.ParseInt(string(text), 10, 64)
	return number, err == nil && 0 <= number && number <= most
}

// fitsFrame reports whether the protocol can carry the properties. A frameSize of 0 means no limit.
func fitsFrame(p *amqp091.Publishing, frameSize int) bool {
	size, longest := headerRoom, 0
	for _, text := range [...]string{p.MessageId, p.CorrelationId, p.ReplyTo, p.ContentType, p.ContentEncoding, p.Expiration, p.Type, p.AppId, p.UserId} {
		size, longest = size+len(text), max(longest, len(text))
	}

	for name, value := range p.Headers {
		size, longest = size+1+len(name), max(longest, len(name))
		if text, ok := value.(string); ok {
			size += 5 + len(text)
		} else {
			size += len(appendField(nil, value))
		}
	}

	return longest <= maxShortString && (frameSize == 0 || size <= frameSize)
}
