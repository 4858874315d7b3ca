package static

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// body is a compiled text with tokens, such as ${gen:counter}.
type body struct {
	parts []bodyPart
	// counters is the number of counter tokens. No two of them produce the same number.
	counters int64
	// random means that a record changes when it is generated again.
	random bool
	// isJSON means that values are escaped, unless their token says raw.
	isJSON bool
}

// bodyPart is a text, a function that appends a generated value, or a value of the message
// that is answered.
type bodyPart struct {
	text     string
	generate func(dst []byte, record int64) []byte
	value    *route.Template
	quoted   bool // value is inside a string
}

// compileBody compiles the tokens of a body. Tokens of a message, such as ${payload:id}, are
// empty in an input. Unknown tokens stay as they are. $${ is the text ${.
func compileBody(text string, isJSON bool, side route.Side) (*body, error) {
	b := &body{isJSON: isJSON}
	quoted := false
	for {
		before, rest, found := strings.Cut(text, "${")
		inner, after, closed := strings.Cut(rest, "}")
		quoted = route.EndsInString(before, quoted)
		switch {
		case found && strings.HasSuffix(before, "$"):
			b.parts, text = append(b.parts, bodyPart{text: before + "{"}), rest
			continue
		case !closed:
			b.parts = append(b.parts, bodyPart{text: text})
			return b, nil
		}

		part, err := b.compileToken(inner, side)
		if err != nil {
			return nil, fmt.Errorf("body: %w", err)
		}

		part.quoted = quoted
		b.parts, text = append(b.parts, bodyPart{text: before}, part), after
	}
}

// compileToken compiles the text between "${" and "}".
func (b *body) compileToken(inner string, side route.Side) (part bodyPart, err error) {
	token, err := route.ParseToken(inner)
	if err != nil {
		return part, err
	}

	switch token.Namespace {
	case "payload", "metadata", "message":
		if side != route.Input && (token.Selector != "" || token.Namespace == "payload") {
			part.value, err = route.CompileTemplate("${" + inner + "}")
		}
	case "env":
		value, ok := os.LookupEnv(token.Selector)
		switch {
		case !ok:
			err = fmt.Errorf("${%s}: the environment variable is not set", inner)
		case token.Base64:
			value = base64.StdEncoding.EncodeToString([]byte(value))
		case b.isJSON && !token.Raw:
			value = string(jsontext.AppendEscaped(nil, []byte(value)))
		}

		part.text = value
	case "gen":
		if part.generate, err = b.newGenerator(token.Selector); err != nil {
			return part, fmt.Errorf("${%s}: %w", inner, err)
		}

		if plain := part.generate; token.Base64 {
			part.generate = func(dst []byte, record int64) []byte { return route.EncodeBase64(plain(dst, record), len(dst)) }
		}
	default:
		part.text = "${" + inner + "}"
	}

	return part, err
}

func (b *body) newGenerator(name string) (func(dst []byte, record int64) []byte, error) {
	if name == "counter" {
		own := b.counters
		b.counters++
		return func(dst []byte, record int64) []byte { return strconv.AppendInt(dst, record*b.counters+own, 10) }, nil
	}

	b.random = true
	switch name {
	case "now":
		return func(dst []byte, _ int64) []byte { return time.Now().UTC().AppendFormat(dst, time.RFC3339) }, nil
	case "timestamp":
		return func(dst []byte, _ int64) []byte { return strconv.AppendInt(dst, time.Now().UnixMilli(), 10) }, nil
	case "uuid":
		return appendUUID, nil
	}

	bounds, ok := strings.CutPrefix(name, "random(")
	low, high, two := strings.Cut(strings.TrimSuffix(bounds, ")"), ",")
	from, errLow := strconv.ParseInt(strings.TrimSpace(low), 10, 64)
	to, errHigh := strconv.ParseInt(strings.TrimSpace(high), 10, 64)
	if !ok || !two || errLow != nil || errHigh != nil || from > to || to-from < 0 {
		return nil, errors.New("use counter, now, timestamp, uuid or random(1,100)")
	}

	return func(dst []byte, _ int64) []byte {
		return strconv.AppendInt(dst, from+int64(mathrand.Uint64N(uint64(to-from)+1)), 10) // #nosec G404 -- test data
	}, nil
}

// appendUUID appends a UUID of version 7. Such ids sort by time.
func appendUUID(dst []byte, _ int64) []byte {
	var id [16]byte
	binary.BigEndian.PutUint64(id[:8], uint64(time.Now().UnixMilli())<<16)
	_, _ = rand.Read(id[6:]) // never fails
	id[6], id[8] = id[6]&0x0f|0x70, id[8]&0x3f|0x80
	return fmt.Appendf(dst, "%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}

// constantText returns the text of a body that is the same for all records.
func (b *body) constantText() (text []byte, ok bool) {
	if slices.ContainsFunc(b.parts, func(part bodyPart) bool { return part.generate != nil }) {
		return nil, false
	}

	return b.append(nil, 0), true
}

// appendReply appends the body of the answer to message i. Missing values are empty.
func (b *body) appendReply(dst []byte, batch *message.Batch, i int, identity message.Identity) []byte {
	for _, part := range b.parts {
		switch {
		case part.value != nil:
			dst, _ = part.value.Append(dst, batch, i, route.RenderOptions{JSON: b.isJSON, Quoted: part.quoted, ShortNumbers: true, Identity: identity})
		case part.generate != nil:
			dst = part.generate(dst, batch.Msg(i).Ordinal)
		default:
			dst = append(dst, part.text...)
		}
	}

	return dst
}

func (b *body) append(dst []byte, record int64) []byte {
	for _, part := range b.parts {
		if part.generate != nil {
			dst = part.generate(dst, record)
		} else {
			dst = append(dst, part.text...)
		}
	}

	return dst
}
