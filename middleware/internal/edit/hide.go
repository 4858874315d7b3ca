package edit

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type hashConfig struct {
	SearchList
	Key route.Secret `yaml:"key" doc:"The key for HMAC-SHA-256. Without one, anybody can find a value such as a phone number by trying them all."`

	hasKey bool
}

var (
	_ route.EmptyKeyNoter = (*hashConfig)(nil)
	_ route.KeyNoter      = (*hashConfig)(nil)
)

func (*hashConfig) Summary() string {
	return "Replaces values by their SHA-256 or HMAC in hex, for example `hash: {fields: [email], key: \"${HASH_KEY}\"}`. " +
		"It hashes the text of a value, so `42` and `\"42\"` are equal, or the bytes of a binary column. Null and empty cells stay." + seeSearch
}

func (c *hashConfig) NoteKey(key string)              { c.hasKey = c.hasKey || key == "key" }
func (c *hashConfig) NoteEmptyKey(key string, _ bool) { c.NoteKey(key) }

func (c *hashConfig) Validate() error {
	if c.hasKey && c.Key == "" {
		return &route.ConfigError{Field: "key", Msg: "is empty", Hint: "set it, or remove it for plain SHA-256"}
	}

	return c.FieldList.Validate()
}

func (c *hashConfig) capabilities() route.MiddlewareCapabilities {
	declared := c.FieldList.capabilities()
	if c.hasKey {
		declared.Condition = "the key of hash is the same on all nodes, and doesn't change"
	}

	return declared
}

func (c *hashConfig) open(w worker) connectors.Middleware {
	digest := sha256.New()
	if c.hasKey {
		digest = hmac.New(sha256.New, []byte(c.Key.Reveal()))
	}

	var texts textReader
	var sum [sha256.Size]byte
	appendHash := func(dst []byte, m match) ([]byte, error) {
		digest.Reset()
		digest.Write(texts.readBytes(m))

		return append(hex.AppendEncode(append(dst, '"'), digest.Sum(sum[:0])), '"'), nil
	}

	return c.openConversion(w, conversion{appendValue: appendHash, result: textResult, change: converted, hides: true})
}

// readBytes is read, except that it decodes binary values. Each input spells them in its own way.
func (t *textReader) readBytes(m match) []byte {
	if m.value[0] == '"' && isPlainText(m.column) {
		return textOf(&t.buffer, m.value)
	}

	if value, err := t.converter.Read(m.value, m.column); err == nil && value.Type == message.TypeBytes {
		return value.Text
	}

	text, _ := t.read(m)

	return text
}

type maskConfig struct {
	SearchList
	KeepFirst int    `yaml:"keep_first" default:"0" min:"0" max:"1000" doc:"How many characters stay at the start."`
	KeepLast  int    `yaml:"keep_last" default:"0" min:"0" max:"1000" doc:"How many characters stay at the end."`
	With      string `yaml:"with" default:"****" doc:"The text in place of the other characters, however many they are."`
}

func (*maskConfig) Summary() string {
	return "Hides values, for example `mask: {fields: [card], keep_last: 4}`. A list, an object, a boolean, and a value that would " +
		"stay whole are hidden completely. Null and empty cells stay." + seeSearch
}

func (c *maskConfig) open(w worker) connectors.Middleware {
	var texts textReader
	with := jsontext.AppendEscaped(nil, []byte(c.With))
	appendMasked := func(dst []byte, m match) ([]byte, error) {
		var first, last []byte
		if text, isScalar := texts.read(m); isScalar && m.value[0] != 't' && m.value[0] != 'f' {
			first, last = c.visibleEnds(text)
		}

		dst = append(jsontext.AppendEscaped(append(dst, '"'), first), with...)

		return append(jsontext.AppendEscaped(dst, last), '"'), nil
	}

	return c.openConversion(w, conversion{appendValue: appendMasked, result: textResult, change: altered, hides: true})
}

func (c *maskConfig) visibleEnds(text []byte) (first, last []byte) {
	start, end := 0, len(text)
	for range c.KeepFirst {
		_, size := utf8.DecodeRune(text[start:])
		start += size
	}

	for range c.KeepLast {
		_, size := utf8.DecodeLastRune(text[:end])
		end -= size
	}

	if start >= end {
		return nil, nil
	}

	return text[:start], text[end:]
}
