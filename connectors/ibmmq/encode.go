package ibmmq

import (
	"encoding/hex"
	"encoding/json"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/Azure/go-amqp"

	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	// defaultPriority is that of AMQP.
	defaultPriority = 4

	correlationKey = "correlation_id"
	replyKey       = "reply_to"
	// metadataProperty has the metadata that can't be properties, as JSON.
	metadataProperty = "mqb_metadata"
)

// plainName and reservedName say which names IBM MQ accepts for properties. It would read a dot as a
// hierarchy separator.
var (
	plainName    = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)
	reservedName = regexp.MustCompile(`(?i)^(?:(?:jms|body|root).*|null|true|false|not|and|or|between|like|in|is|escape)$`)
)

// isPlainName reports whether metadata with this name becomes an application property.
func isPlainName(name string) bool {
	return name != correlationKey && name != replyKey && plainName.MatchString(name) && !reservedName.MatchString(name)
}

// encoder makes the messages of a writer.
type encoder struct {
	identity   message.Identity
	isFaithful bool
	metadata   *destination.Metadata
	losses     *faithful.Losses
}

// newMessage returns message m for the queue manager. IBM MQ refuses messages with annotations, and
// ids that are numbers or UUIDs. It needs the address in each message. An error means that the message is bad.
func (e *encoder) newMessage(batch *message.Batch, m int, to string) (*amqp.Message, error) {
	pairs, err := e.metadata.Of(batch, m)
	if err != nil {
		return nil, err
	}

	out := &amqp.Message{Header: &amqp.MessageHeader{Durable: true, Priority: defaultPriority}, Properties: &amqp.MessageProperties{To: &to}}
	payload := batch.Payload(m)
	if utf8.Valid(payload) {
		out.Value = string(payload)
	} else {
		out.Data = [][]byte{payload}
	}

	var original *amqp.Message
	if e.isFaithful {
		e.losses.Count(batch, m)
		e.copyProperties(out, batch, m)
		if original = e.findOriginal(batch, m); original != nil {
			restoreBody(out, original, payload)
		}
	}

	e.addMetadata(out, original, pairs)
	if out.Properties.MessageID == nil && !e.isFaithful {
		id := route.MessageID(batch, m, e.identity)
		out.Properties.MessageID = hex.EncodeToString(id[:])
	}

	return out, nil
}

// addMetadata adds the metadata as properties. Of entries with the same name, the last one stays.
// original may be nil.
func (e *encoder) addMetadata(out, original *amqp.Message, pairs []destination.Pair) {
	var rest map[string]string
	for _, pair := range pairs {
		name, text := string(pair.Name), string(pair.Value)
		isRepeat := false

		switch {
		case strings.HasPrefix(name, route.SourcePrefix):
		case original != nil && restoreEntry(out, original, name, text):
		case name == route.MessageIDKey && e.isFaithful && utf8.Valid(pair.Value):
			out.Properties.MessageID = text
		case name == route.MessageIDKey:
			out.Properties.MessageID = string(route.IDText(new([32]byte), pair.Value))
		case name == correlationKey && e.isFaithful && !utf8.Valid(pair.Value):
			isRepeat, out.Properties.CorrelationID = out.Properties.CorrelationID != nil, pair.Value
		case !utf8.Valid(pair.Value) || !utf8.Valid(pair.Name):
			e.losses.Add("metadata " + name)
		case name == correlationKey:
			isRepeat, out.Properties.CorrelationID = out.Properties.CorrelationID != nil, text
		case name == replyKey:
			isRepeat, out.Properties.ReplyTo = out.Properties.ReplyTo != nil, new(text)
		case isPlainName(name):
			_, isRepeat = out.ApplicationProperties[name]
			setProperty(out, name, text)
		default:
			if rest == nil {
				rest = map[string]string{}
			}

			_, isRepeat = rest[name]
			rest[name] = text
		}

		if isRepeat {
			e.losses.Add("metadata " + name)
		}
	}

	if rest != nil {
		text, _ := json.Marshal(rest)
		setProperty(out, metadataProperty, string(text))
	}
}

// setProperty creates the map only when it is needed. Artemis keeps counting a message with an empty
// map as queued, even after it was read.
func setProperty(m *amqp.Message, name string, value any) {
	if m.ApplicationProperties == nil {
		m.ApplicationProperties = map[string]any{}
	}

	m.ApplicationProperties[name] = value
}
