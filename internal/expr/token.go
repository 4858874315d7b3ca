package expr

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
	"unsafe"

	"github.com/google/uuid"
	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/text/unicode15"
	"github.com/mqbridge/mqb/message"
)

// IDKey is the metadata key of a message's business id.
const IDKey = "mqb.id"

// MessageIDKey is the metadata key of the id of a message, which brokers and other bridges
// pass on. It stays the same when the message is delivered again.
const MessageIDKey = "mq_bridge.message_id"

// SourcePrefix begins the metadata keys that describe the last hop only. They are never
// passed on to another system.
const SourcePrefix = "mqb.src."

// PartKey is the metadata key of the number of a message among those that came in one record. They
// have the same ordinal.
const PartKey = SourcePrefix + "part"

// InboxKey is the metadata with the key of deduplication, if the output stores it.
const InboxKey = SourcePrefix + "inbox_key"

// KeyToken and TimeToken stand for the key and the time of a message where metadata is listed, as in an Origin.
const KeyToken, TimeToken = "${message:key}", "${message:time}"

// MessageID returns an id for message i of b. It stays the same when the record is read again.
func MessageID(b *message.Batch, i int, identity message.Identity) [16]byte {
	ordinal := b.Msg(i).Ordinal
	part, ok := b.Meta(i, PartKey)
	if !ok {
		return identity.MessageID(ordinal)
	}

	number, _ := strconv.ParseInt(string(part), 10, 64)
	var record [256]byte

	return message.Identity(stringView(identity.AppendRecord(record[:0], ordinal))).MessageID(number)
}

// StableID is MessageID, unless the message came with an id: a queue delivers it again with another
// number. An id that doesn't have 128 bits, as bytes, hex or a UUID, is hashed.
func StableID(b *message.Batch, i int, identity message.Identity) [16]byte {
	own, _ := b.Meta(i, MessageIDKey)
	switch len(own) {
	case 0:
		return MessageID(b, i, identity)
	case 16:
		return [16]byte(own)
	case 32, 36:
		if id, err := uuid.ParseBytes(own); err == nil {
			return id
		}
	}

	return message.Identity("").HashText(own)
}

// IDText returns a value of MessageIDKey for a system whose ids are text. Kafka and packed messages
// have 16 random bytes, which it writes to buffer in hex.
func IDText(buffer *[32]byte, id []byte) []byte {
	if utf8.Valid(id) && (len(id) != 16 || !bytes.ContainsFunc(id, func(r rune) bool { return !unicode15.IsPrint(r) })) {
		return id
	}

	return hex.AppendEncode(buffer[:0], id)
}

// Token is one compiled ${namespace:selector}.
type Token struct {
	Namespace string // payload, metadata, message, env or gen
	Selector  string
	// Raw: "| raw" was given, so a JSON body gets the value without escapes.
	Raw bool
	// Base64: "| base64" was given, so the value is encoded.
	Base64 bool
	// quoted: the token is inside a string of a JSON body.
	quoted bool

	readings readings // of a payload token
	rowField readings // of ${message:before.price}
	constant string   // what an env token was resolved to
	generate generator
}

// String returns the token as in a template, without its filter.
func (t *Token) String() string { return "${" + t.Namespace + ":" + t.Selector + "}" }

// LookupEnv finds a variable, like os.LookupEnv.
type LookupEnv func(name string) (value string, ok bool)

// IsNamespace reports whether ${s:…} is a token rather than a variable.
func IsNamespace(s string) bool {
	switch s {
	case "payload", "metadata", "message", "gen", "env", "partition":
		return true
	}

	return false
}

// errNotToken: a namespace that is not ours; templates leave such text alone.
var errNotToken = errors.New("not a token")

var errEmptyName = errors.New("the name is empty")

// ParseToken splits the text between "${" and "}". It checks only the part after "|".
func ParseToken(text string) (Token, error) {
	name, filter, piped := strings.Cut(text, "|")
	namespace, selector, _ := strings.Cut(name, ":")
	filter = strings.TrimSpace(filter)
	t := Token{Namespace: strings.TrimSpace(namespace), Selector: strings.TrimSpace(selector), Raw: filter == "raw", Base64: filter == "base64"}
	if piped && !t.Raw && !t.Base64 && IsNamespace(t.Namespace) {
		return t, fmt.Errorf("${%s}: only raw or base64 is allowed after |", text)
	}

	return t, nil
}

// compileToken compiles the text between "${" and "}".
func (t *Template) compileToken(s string, env LookupEnv) (Token, error) {
	token, err := ParseToken(s)
	ns := token.Namespace
	switch {
	case !IsNamespace(ns), ns == "partition", ns != "payload" && !strings.Contains(s, ":"):
		return Token{}, errNotToken
	case err != nil, token.Selector == "" && ns == "payload":
		return token, err
	case token.Selector == "" && ns != "env" && ns != "gen":
		return Token{}, fmt.Errorf("${%s}: %w", s, errEmptyName)
	}

	switch ns {
	case "payload":
		token.readings, err = compileReadings(token.Selector, fieldpath.Token)
	case "message":
		if token.IsRow() {
			err = token.compileRowField()
		} else if !slices.Contains([]string{"id", "key", "time", "payload"}, token.Selector) {
			err = errors.New("a message has only an id, a key, a time and a payload, and a change has before and after")
		}
	case "env":
		var isSet bool
		if token.constant, isSet = env(token.Selector); !isSet {
			err = errors.New("the variable is not set")
		}
	case "gen":
		token.generate, err = t.newGenerator(token.Selector)
		if plain := token.generate; token.Base64 {
			token.generate = func(dst []byte, record int64) []byte { return encodeBase64(plain(dst, record), len(dst)) }
		}
	}

	if err != nil {
		return Token{}, fmt.Errorf("${%s}: %w", s, err)
	}

	return token, nil
}

// Member returns the name of the top-level field that the token copies unchanged, if it does. If a payload
// lacks it and Members has more names, Value may still find a value.
func (t *Token) Member() (name string, ok bool) {
	if len(t.readings.path) != 1 || t.readings.path[0].isIndex || t.Base64 {
		return "", false
	}

	return t.readings.path[0].name, true
}

// IsMessageID reports whether the token is ${message:id}.
func (t *Token) IsMessageID() bool { return t.Namespace == "message" && t.Selector == "id" }

func (t *Token) isKey() bool  { return t.Namespace == "message" && t.Selector == "key" }
func (t *Token) isTime() bool { return t.Namespace == "message" && t.Selector == "time" }

// Value looks the token up in message i of b. ok is false if there is no value: no such field, no such
// metadata, no JSON, or a JSON null. The result is typed as the JSON is; metadata, keys and ids are
// strings, and a time is a number.
// It shares the batch's memory and is valid as long as the batch is.
//
// identity goes into the ids of messages that have none of their own.
func (t *Token) Value(b *message.Batch, i int, identity message.Identity) (v gjson.Result, ok bool) {
	if !t.Base64 && t.generate == nil {
		return t.plainValue(b, i, identity)
	}

	text, ok := t.appendText(nil, b, i, RenderOptions{Identity: identity})
	return gjson.Result{Type: gjson.String, Str: stringView(text)}, ok
}

func (t *Token) plainValue(b *message.Batch, i int, identity message.Identity) (v gjson.Result, ok bool) {
	switch t.Namespace {
	case "payload":
		if t.readings.path == nil && !jsontext.Valid(b.Payload(i)) {
			return v, false // gjson doesn't check it
		}

		if len(t.readings.otherPaths) == 0 { // saves a call and a copy
			v = t.readings.path.find(stringView(b.Payload(i)))
		} else {
			v = t.readings.find(stringView(b.Payload(i)))
		}

		return v, v.Type != gjson.Null
	case "metadata":
		m, ok := b.Meta(i, t.Selector)
		return gjson.Result{Type: gjson.String, Str: stringView(m)}, ok
	case "message":
		switch {
		case t.isKey():
			return gjson.Result{Type: gjson.String, Str: stringView(b.Key(i))}, b.Key(i) != nil
		case t.isTime():
			millis, ok := b.Time(i)
			return gjson.Result{Type: gjson.Number, Num: float64(millis), Raw: strconv.FormatInt(millis, 10)}, ok
		case t.IsRow():
			v = t.rowValue(b, i)
			return v, v.Type != gjson.Null
		case !t.IsMessageID():
			return gjson.Result{Type: gjson.String, Str: stringView(b.Payload(i))}, true
		}

		if m, ok := b.Meta(i, IDKey); ok {
			return gjson.Result{Type: gjson.String, Str: stringView(m)}, true
		}

		id := StableID(b, i, identity)
		return gjson.Result{Type: gjson.String, Str: hex.EncodeToString(id[:])}, true
	}

	return gjson.Result{Type: gjson.String, Str: t.constant}, true
}

// appendText appends the value as text; ok as in Value. It does not allocate,
// save for JSON strings that hold escapes.
func (t *Token) appendText(dst []byte, b *message.Batch, i int, o RenderOptions) ([]byte, bool) {
	if t.generate != nil {
		return t.generate(dst, b.Msg(i).Ordinal), true
	}

	if !t.Base64 {
		return t.appendPlain(dst, b, i, o)
	}

	o.JSON = false
	out, ok := t.appendPlain(dst, b, i, o)
	return encodeBase64(out, len(dst)), ok
}

// encodeBase64 replaces text[from:] with its base64 form.
func encodeBase64(text []byte, from int) []byte {
	return slices.Delete(base64.StdEncoding.AppendEncode(text, text[from:]), from, len(text))
}

func (t *Token) appendPlain(dst []byte, b *message.Batch, i int, o RenderOptions) ([]byte, bool) {
	if t.IsMessageID() {
		if _, own := b.Meta(i, IDKey); !own {
			id := StableID(b, i, o.Identity)
			return hex.AppendEncode(dst, id[:]), true
		}
	}

	if t.isTime() {
		if millis, ok := b.Time(i); ok {
			return strconv.AppendInt(dst, millis, 10), true
		}

		return dst, false
	}

	v, ok := t.plainValue(b, i, o.Identity)
	if !ok {
		return dst, false
	}

	return t.appendFound(dst, &v, o), true
}

// appendField is appendText for a payload token whose field has been looked up.
func (t *Token) appendField(dst []byte, v gjson.Result, o RenderOptions) ([]byte, bool) {
	switch {
	case v.Type == gjson.Null:
		return dst, false
	case !t.Base64:
		return t.appendFound(dst, &v, o), true
	}

	o.JSON = false

	return encodeBase64(t.appendFound(dst, &v, o), len(dst)), true
}

func (t *Token) appendFound(dst []byte, v *gjson.Result, o RenderOptions) []byte {
	escape := o.JSON && !t.Raw
	switch {
	case v.Type == gjson.String && escape:
		return appendEscaped(dst, v.Str)
	case v.Type == gjson.String:
		return append(dst, v.Str...)
	}

	out := jsontext.AppendCompact(dst, bytesOf(v.Raw))
	if o.ShortNumbers && jsontext.Valid(out[len(dst):]) {
		out = jsontext.RespellNumbers(out, len(dst), jsontext.AppendNumber)
	}

	if escape && t.quoted {
		out = slices.Delete(jsontext.AppendEscaped(out, out[len(dst):]), len(dst), len(out))
	}

	return out
}

// stringView returns b as a string without a copy. It changes when b changes.
func stringView(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// bytesOf returns s as bytes without a copy. They must not be changed.
func bytesOf(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// appendEscaped appends s as the content of a JSON string. Invalid UTF-8, which
// metadata may contain, becomes U+FFFD.
func appendEscaped(dst []byte, s string) []byte {
	return jsontext.AppendEscaped(dst, bytesOf(s))
}

func osEnv(name string) (string, bool) { return os.LookupEnv(name) }
