package aws

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"strings"
	"unicode/utf8"
	"unsafe"

	"github.com/mqbridge/mqb/connectors"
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
	row                    int // in the batch
	body                   string
	attributes             []attribute
	group, deduplicationID *string
	size                   int
}

type attribute struct{ name, value string }

// encoder makes messages for AWS out of those of a route.
type encoder struct {
	config *Config
	// group is the template of message_group_id, or nil.
	group        *route.Template
	defaultGroup string
	identity     message.Identity
	repeatKeys   connectors.RepeatKeys
	dropped      *connectors.DroppedFields
}

func newEncoder(config *Config, claim connectors.Claim) (*encoder, error) {
	e := &encoder{config: config, defaultGroup: cleanID(claim.Route), identity: claim.Identity(), repeatKeys: claim.RepeatKeys(), dropped: claim.Dropped}
	var err error
	if config.MessageGroupID != "" {
		e.group, err = route.CompileTemplate(config.MessageGroupID)
	}

	return e, err
}

// encode returns message m. Its strings are valid as long as the batch.
func (e *encoder) encode(batch *message.Batch, m int) (outgoing, error) {
	out := outgoing{row: m}
	payload := batch.Payload(m)
	switch {
	case len(payload) == 0:
		return out, errEmpty
	case e.config.BinaryPayload:
		out.body = base64.StdEncoding.EncodeToString(payload)
		out.attributes = append(out.attributes, attribute{binaryAttribute, "true"})
	case !isText(payload):
		return out, errNotText
	default:
		out.body = viewString(payload)
	}

	e.addMetadata(&out, batch, m)
	out.size = len(out.body)
	for _, attribute := range out.attributes {
		out.size += len(attribute.name) + len(attribute.value) + len(*textType)
	}

	if e.config.isFIFO() {
		id := e.repeatKeys.Of(batch, m)
		out.deduplicationID = &id
	}

	if e.config.isFIFO() || e.group != nil {
		group := e.groupOf(batch, m)
		out.group = &group
	}

	return out, nil
}

// addMetadata adds the metadata as attributes, and the id if the message has none. It lets readers
// recognize a repeated message.
func (e *encoder) addMetadata(out *outgoing, batch *message.Batch, m int) {
	var rest map[string]string
	if _, ok := batch.Meta(m, route.MessageIDKey); !ok {
		id := route.MessageID(batch, m, e.identity)
		out.attributes = append(out.attributes, attribute{route.MessageIDKey, hex.EncodeToString(id[:])})
	}

	left := 0 // metadata that follow
	for pair := range batch.MetaLen(m) {
		if key, _ := batch.MetaAt(m, pair); !isInternal(key) {
			left++
		}
	}

	for pair := range batch.MetaLen(m) {
		key, value := batch.MetaAt(m, pair)
		if isInternal(key) {
			continue
		}

		left--
		name := viewString(key)
		if name == route.MessageIDKey {
			value = route.IDText(new([32]byte), value)
		}

		if !utf8.Valid(value) {
			e.dropped.Counter("metadata " + name).Add(1)
			continue
		}

		room := maxAttributes - len(out.attributes)
		if isAttributeName(name) && len(value) > 0 && isText(value) && (room > 1 || room == 1 && left == 0 && rest == nil) {
			out.attributes = append(out.attributes, attribute{name, viewString(value)})
			continue
		}

		if rest == nil {
			rest = map[string]string{}
		}

		rest[name] = viewString(value)
	}

	if rest != nil {
		text, _ := json.Marshal(rest)
		out.attributes = append(out.attributes, attribute{metadataAttribute, string(text)})
	}
}

// isInternal reports whether metadata describe an earlier hop, or the encoding of an earlier message.
func isInternal(name []byte) bool {
	text := viewString(name)
	return strings.HasPrefix(text, route.SourcePrefix) || text == binaryAttribute || text == metadataAttribute
}

// groupOf returns the group of a message.
func (e *encoder) groupOf(batch *message.Batch, m int) string {
	group := batch.Key(m)
	if e.group != nil {
		text, ok := e.group.Append(nil, batch, m, route.RenderOptions{Identity: e.identity})
		if group = text; !ok {
			group = nil
		}
	}

	if len(group) == 0 {
		return e.defaultGroup
	}

	return cleanID(string(group))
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
