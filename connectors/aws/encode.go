package aws

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"unicode/utf8"
	"unsafe"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/faithful"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const (
	// binaryAttribute is "true" if the text of a message is base64.
	binaryAttribute = "aws_binary_encoded"
	// metadataAttribute has the metadata that can't be attributes, as JSON.
	metadataAttribute = "mqb_metadata"
	// maxAttributes is how many attributes a message can have. A topic allows more, but then its
	// queues don't get the message.
	maxAttributes = 10
	// maxName is how long the name of an attribute can be, and maxID a group or an id.
	maxName, maxID = 256, 128
)

var (
	errNotText = errors.New("the payload has bytes that AWS doesn't accept in text (set binary_payload_mode: true)")
	errEmpty   = errors.New("the payload is empty, which AWS doesn't accept (drop such records with a filter)")
)

// outgoing is a message for AWS.
type outgoing struct {
	row                           int // in the batch
	address                       string
	body                          string
	attributes                    []attribute
	group, deduplicationID, trace *string
	size                          int
	// round is set by planRequests. sharesGroup means that its group is that of the whole route.
	round       int
	sharesGroup bool
}

type attribute struct{ name, value, dataType string }

// The types of attributes, besides Number. Each may have a label, as in Binary.png.
const textType, binaryType = "String", "Binary"

// encoder makes messages for AWS out of those of a route.
type encoder struct {
	config     *Config
	isFaithful bool
	addresses  *destination.Names
	metadata   *destination.Metadata
	// group and deduplicationID are the templates of the settings, or nil.
	group           *route.Template
	deduplicationID *destination.Template
	defaultGroup    string
	identity        message.Identity
	repeatKeys      connectors.RepeatKeys
	dropped         *connectors.DroppedFields
	losses          *faithful.Losses
}

func newEncoder(s *sink, claim connectors.Claim) (*encoder, error) {
	address, addressErr := s.config.compileAddress(destination.InputConfig(s.spec))
	headers, headersErr := destination.CompileHeaders(s.config.Headers)
	if err := errors.Join(addressErr, headersErr); err != nil {
		return nil, err
	}

	e := &encoder{
		config: s.config, isFaithful: claim.Spec.FaithfulCopy, identity: claim.Identity(),
		addresses: address.NewNames(claim.Identity(), s.limit), metadata: headers.NewMetadata(claim.Identity()),
		defaultGroup: cleanID(claim.Route), repeatKeys: claim.RepeatKeys(), dropped: claim.Dropped,
		losses: faithful.NewLosses(claim, faithful.Key, typesProperty, deduplicationProperty, traceProperty),
	}

	var groupErr, idErr error
	if s.config.MessageGroupID != "" {
		e.group, groupErr = route.CompileTemplate(s.config.MessageGroupID)
	}

	if s.config.DeduplicationID != "" {
		e.deduplicationID, idErr = destination.Compile("message_deduplication_id", s.config.DeduplicationID, destination.Rule{})
	}

	return e, errors.Join(groupErr, idErr)
}

// encode returns message m. Its strings are valid as long as the batch, and until metadata is reset.
func (e *encoder) encode(batch *message.Batch, m int) (out outgoing, err error) {
	out.row = m
	if err := e.setBody(&out, batch, m); err != nil {
		return out, err
	}

	pairs, err := e.metadata.Of(batch, m)
	if err != nil {
		return out, err
	}

	if e.deduplicationID != nil {
		text, err := e.deduplicationID.Append(nil, batch, m, e.identity)
		if err != nil {
			return out, err
		}

		out.deduplicationID = new(cleanID(string(text)))
	}

	if out.address, _, err = e.addresses.Of(batch, m); err != nil {
		return out, err
	}

	if isFIFO(out.address) || e.group != nil {
		e.setGroup(&out, batch, m)
	}

	if e.isFaithful {
		e.copyAttributes(&out, pairs, batch, m)
		e.copyProperties(&out, batch, m)
	} else {
		e.addMetadata(&out, pairs, batch, m)
	}

	if isFIFO(out.address) && out.deduplicationID == nil {
		out.deduplicationID = new(e.repeatID(batch, m))
	}

	out.size = len(out.body)
	for _, attribute := range out.attributes {
		out.size += len(attribute.name) + len(attribute.value) + len(attribute.dataType)
	}

	return out, nil
}

// repeatID returns the default deduplication id. A faithful copy can't use that of the producer, who may
// use it again after five minutes. The copy of a backlog is faster, so AWS would drop the second message.
// Only the id from the queue differs for all messages, and is the same after a restart.
func (e *encoder) repeatID(batch *message.Batch, m int) string {
	queueID, _ := batch.Meta(m, queueIDKey)
	return cleanID(e.repeatKeys.Of(batch, m) + string(queueID))
}

func (e *encoder) setBody(out *outgoing, batch *message.Batch, m int) error {
	payload := batch.Payload(m)
	switch {
	case len(payload) == 0:
		return errEmpty
	case e.config.BinaryPayload && !e.isStillEncoded(batch, m):
		out.body = base64.StdEncoding.EncodeToString(payload)
		out.attributes = append(out.attributes, attribute{binaryAttribute, "true", textType})
	case !isText(payload):
		return errNotText
	default:
		out.body = viewString(payload)
	}

	return nil
}

// addMetadata adds the metadata as attributes, and the id if the message has none. It lets readers
// recognize a repeated message.
func (e *encoder) addMetadata(out *outgoing, pairs []destination.Pair, batch *message.Batch, m int) {
	var rest map[string]string
	if !slices.ContainsFunc(pairs, func(pair destination.Pair) bool { return string(pair.Name) == route.MessageIDKey }) {
		id := route.MessageID(batch, m, e.identity)
		out.attributes = append(out.attributes, attribute{route.MessageIDKey, hex.EncodeToString(id[:]), textType})
	}

	left := 0 // metadata that follow
	for _, pair := range pairs {
		if !isInternal(pair.Name) {
			left++
		}
	}

	for _, pair := range e.putHeadersFirst(pairs) {
		key, value := pair.Name, pair.Value
		if isInternal(key) {
			continue
		}

		left--
		name := viewString(key)
		if name == route.MessageIDKey {
			value = route.IDText(new([32]byte), value)
		}

		if !utf8.Valid(value) {
			e.dropped.CounterAt(connectors.MetadataSite(), "metadata "+name).Add(1)
			continue
		}

		room := maxAttributes - len(out.attributes)
		if isAttributeName(name) && len(value) > 0 && isText(value) && (room > 1 || room == 1 && left == 0 && rest == nil) {
			out.attributes = append(out.attributes, attribute{name, viewString(value), textType})
			continue
		}

		if rest == nil {
			rest = map[string]string{}
		}

		rest[name] = viewString(value)
	}

	if rest != nil {
		text, _ := json.Marshal(rest)
		out.attributes = append(out.attributes, attribute{metadataAttribute, string(text), textType})
	}
}

// putHeadersFirst moves the entries of the setting headers to the front, so that they get attributes of their own.
func (e *encoder) putHeadersFirst(pairs []destination.Pair) []destination.Pair {
	if at := len(pairs) - len(e.config.Headers.Map()); at < len(pairs) {
		slices.Reverse(pairs[:at])
		slices.Reverse(pairs[at:])
		slices.Reverse(pairs)
	}

	return pairs
}

// isInternal reports whether metadata describe an earlier hop, or the encoding of an earlier message.
func isInternal(name []byte) bool {
	text := viewString(name)
	return strings.HasPrefix(text, route.SourcePrefix) || isEncoding(text)
}

func isEncoding(name string) bool { return name == binaryAttribute || name == metadataAttribute }

func (e *encoder) setGroup(out *outgoing, batch *message.Batch, m int) {
	group := batch.Key(m)
	if e.group != nil {
		text, ok := e.group.Append(nil, batch, m, route.RenderOptions{Identity: e.identity})
		if group = text; !ok {
			group = nil
		}
	}

	out.group = &e.defaultGroup
	if len(group) > 0 {
		out.group = new(cleanID(string(group)))
	}

	out.sharesGroup = *out.group == e.defaultGroup || e.group != nil && len(e.group.Tokens()) == 0
}

// cleanID returns an id that AWS accepts: the text itself, or a hash of it.
func cleanID(text string) string {
	isClean := text != "" && len(text) <= maxID
	for i := 0; i < len(text) && isClean; i++ {
		isClean = text[i] > ' ' && text[i] < 0x7f
	}

	if isClean {
		return text
	}

	id := message.Identity("").HashText([]byte(text))
	return hex.EncodeToString(id[:])
}

// isAttributeName reports whether AWS accepts the name of an attribute.
func isAttributeName(name string) bool {
	if name == "" || len(name) > maxName || name[0] == '.' || name[len(name)-1] == '.' || strings.Contains(name, "..") {
		return false
	}

	for i := range len(name) {
		c := name[i]
		if (c|0x20 < 'a' || c|0x20 > 'z') && (c < '0' || c > '9') && c != '_' && c != '-' && c != '.' {
			return false
		}
	}

	lower := strings.ToLower(name[:min(len(name), len("amazon."))])
	return !strings.HasPrefix(lower, "aws.") && lower != "amazon."
}

// isText reports whether AWS accepts the bytes as text: UTF-8 without most control characters.
func isText(text []byte) bool {
	for i := 0; i < len(text); {
		if c := text[i]; c < utf8.RuneSelf {
			if c < ' ' && c != '\t' && c != '\n' && c != '\r' {
				return false
			}

			i++
			continue
		}

		r, size := utf8.DecodeRune(text[i:])
		if r == utf8.RuneError && size == 1 || r == 0xfffe || r == 0xffff {
			return false
		}

		i += size
	}

	return true
}

func viewString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
