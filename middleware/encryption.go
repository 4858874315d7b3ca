package middleware

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func encryptionType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "encryption",
			NewConfig: func() any { return new(EncryptionConfig) },
			Capabilities: func(config any) route.MiddlewareCapabilities {
				c := config.(*EncryptionConfig)
				if c.side == route.Input && c.OnError == encryptionDrop {
					return route.MiddlewareCapabilities{Shape: route.ShapeDrop, Drops: true, Edits: true, ReplaySame: true}
				}

				// A payload that is encrypted again has another nonce.
				return route.MiddlewareCapabilities{Shape: route.ShapeMap, Edits: true, Varies: c.side != route.Input, OnDLQ: true, ReplaySame: c.side == route.Input, Binary: true}
			},
			Input: true, Output: true,
		},
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			c, stop := config.(*EncryptionConfig), site.OnError == route.OnErrorStop
			if err := c.checkKeys(); err != nil {
				return nil, err
			}

			return connectors.StageFunc(func() connectors.Middleware { return newEncryption(c, stop) }), nil
		},
	}
}

const encryptionDrop = "drop"

// EncryptionConfig configures encryption.
type EncryptionConfig struct {
	Key                  string            `yaml:"key" required:"true" secret:"true" doc:"32 bytes in base64, for example from openssl rand -base64 32."`
	KeyID                string            `yaml:"key_id" default:"default" doc:"Name of the key. Readers find the key by it."`
	Cipher               string            `yaml:"cipher" default:"xchacha20poly1305" enum:"xchacha20poly1305|aes256gcm" doc:"Cipher of an output. Inputs read both."`
	DecryptKeys          map[string]string `yaml:"decrypt_keys" secret:"true" doc:"Older keys by name, for messages that were encrypted before the key changed."`
	AuthenticateMetadata []string          `yaml:"authenticate_metadata" doc:"Metadata keys to protect against tampering. Inputs and outputs need the same list."`
	OnError              string            `yaml:"on_error" default:"drop" enum:"drop|fail" doc:"If an input can't decrypt a message. drop: skip and count it. fail: the route's on_error applies."`

	side route.Side
	keys map[string][]byte
}

// Summary implements route.Summarizer.
func (*EncryptionConfig) Summary() string {
	return "Encrypts payloads on an output and decrypts them on an input, in mq-bridge's format. Keys and metadata of messages stay readable.\n\n" +
		"To change the key, first add the new one to `decrypt_keys` of all inputs. Then change `key` and `key_id` of the outputs. " +
		"With a wrong key, `on_error: drop` skips all messages, so use `fail` until you have seen it work. To compress as well, list `compression` after `encryption` on an output, and before it on an input."
}

// Validate checks the configuration.
func (c *EncryptionConfig) Validate(side route.Side) (errs []error) {
	c.side, c.keys = side, map[string][]byte{}
	if len(c.KeyID) == 0 || len(c.KeyID) > 255 {
		errs = append(errs, &route.ConfigError{Field: "key_id", Msg: "must have 1 to 255 bytes"})
	}

	for id, text := range c.DecryptKeys {
		c.keys[id] = decodeKey(text)
	}

	c.keys[c.KeyID] = decodeKey(c.Key)
	return errs
}

// decodeKey returns nil if the text is not a valid key.
func decodeKey(text string) []byte {
	key, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(key) != chacha20poly1305.KeySize {
		return nil
	}

	return key
}

// checkKeys is called when the route starts. The keys may not be available on the machine where the
// configuration is written.
func (c *EncryptionConfig) checkKeys() error {
	for id, key := range c.keys {
		if key == nil {
			return fmt.Errorf("the key %q must be 32 bytes in base64 (openssl rand -base64 32)", id)
		}
	}

	return nil
}

// Remarks warns about keys with which the route can't start.
func (c *EncryptionConfig) Remarks(route.Side) []string {
	if err := c.checkKeys(); err != nil {
		return []string{err.Error()}
	}

	return nil
}

// The envelope of a payload: version, cipher, length of the key's id, id, nonce, ciphertext
// with its tag.
const (
	envelopePlain         = 1 // nothing but the payload is authenticated
	envelopeAuthenticated = 2 // the head, the nonce and metadata are authenticated, too
)

// ciphers are the ciphers by their number in an envelope.
var ciphers = []struct {
	name string
	new  func(key []byte) (cipher.AEAD, error)
}{
	{"xchacha20poly1305", chacha20poly1305.NewX},
	{"aes256gcm", func(key []byte) (cipher.AEAD, error) {
		block, err := aes.NewCipher(key)
		if err != nil {
			return nil, err
		}

		return cipher.NewGCM(block)
	}},
}

// encryption is used by one worker.
type encryption struct {
	config *EncryptionConfig
	stop   bool // the route stops at a bad record; see filter
	open   map[string]cipher.AEAD
	spare  []byte
	extra  []byte // authenticated data

	// An output has one cipher. Its nonces count up from a random number: random nonces of 12
	// bytes would repeat after some billion messages, and a repeated one reveals the key.
	head  []byte
	seal  cipher.AEAD
	nonce []byte
}

func newEncryption(c *EncryptionConfig, stop bool) *encryption {
	m := &encryption{config: c, stop: stop, open: map[string]cipher.AEAD{}}
	if c.side == route.Input {
		return m
	}

	version := byte(envelopePlain)
	if len(c.AuthenticateMetadata) > 0 {
		version = envelopeAuthenticated
	}

	for number, kind := range ciphers {
		if kind.name == c.Cipher {
			m.head = append([]byte{version, byte(number), byte(len(c.KeyID))}, c.KeyID...)
			m.seal, _ = kind.new(c.keys[c.KeyID]) // checkKeys has checked the length
		}
	}

	m.nonce = make([]byte, m.seal.NonceSize())
	_, _ = rand.Read(m.nonce) // never fails
	return m
}

// nextNonce adds one to the nonce, a number of 12 or 24 bytes.
func (m *encryption) nextNonce() {
	for i := len(m.nonce) - 1; i >= 0; i-- {
		if m.nonce[i]++; m.nonce[i] != 0 {
			return
		}
	}
}

// Process converts each payload.
func (m *encryption) Process(_ context.Context, b *message.Batch) error {
	var bad connectors.RowsError
	var drop []int
	m.spare = b.Rewrite(m.spare, func(dst []byte, i int) []byte {
		src := b.Payload(i)
		if isTombstone(b, i) || m.stop && bad.Rows != nil {
			return append(dst, src...)
		}

		if m.seal != nil {
			m.nextNonce()
			start := len(dst)
			dst = append(append(dst, m.head...), m.nonce...)
			return m.seal.Seal(dst, m.nonce, src, m.authenticated(b, i, dst[start:]))
		}

		out, err := m.decrypt(dst, src, b, i)
		switch {
		case err == nil:
			return out
		case m.config.OnError == encryptionDrop:
			drop = append(drop, i)
		default:
			bad.Add(i, fmt.Errorf("encryption: %w", err))
		}

		return append(dst, src...)
	})
	if cap(m.spare) > maxSpareBytes {
		m.spare = nil
	}

	b.DropRows(drop)
	return bad.AsError()
}

// authenticated returns the data that is protected against tampering. start is the beginning of the
// envelope, with the nonce.
func (m *encryption) authenticated(b *message.Batch, i int, start []byte) []byte {
	if len(m.config.AuthenticateMetadata) == 0 {
		return nil
	}

	m.extra = append(m.extra[:0], start...)
	for _, name := range m.config.AuthenticateMetadata {
		m.extra = append(binary.BigEndian.AppendUint32(m.extra, uint32(len(name))), name...)
		value, ok := b.Meta(i, name)
		if !ok {
			m.extra = append(m.extra, 0)
			continue
		}

		m.extra = append(binary.BigEndian.AppendUint32(append(m.extra, 1), uint32(len(value))), value...)
	}

	return m.extra
}

var errNotEncrypted = errors.New("the payload is not encrypted, or not by this middleware")

func (m *encryption) decrypt(dst, src []byte, b *message.Batch, i int) ([]byte, error) {
	if len(src) < 3 || src[0] != envelopePlain && src[0] != envelopeAuthenticated || int(src[1]) >= len(ciphers) || len(src) < 3+int(src[2]) {
		return dst, errNotEncrypted
	}

	if authenticates := len(m.config.AuthenticateMetadata) > 0; authenticates != (src[0] == envelopeAuthenticated) {
		return dst, errors.New("the payload was encrypted with another authenticate_metadata")
	}

	head := 3 + int(src[2])
	id := string(src[3:head])
	name := string(src[1:2]) + id
	aead := m.open[name]
	if aead == nil {
		key := m.config.keys[id]
		if key == nil {
			return dst, fmt.Errorf("the key %q is unknown (add it to decrypt_keys)", id)
		}

		var err error
		if aead, err = ciphers[src[1]].new(key); err != nil {
			return dst, err
		}

		m.open[name] = aead
	}

	start := head + aead.NonceSize()
	if len(src) < start {
		return dst, errNotEncrypted
	}

	out, err := aead.Open(dst, src[head:start], src[start:], m.authenticated(b, i, src[:start]))
	if err != nil {
		return dst, fmt.Errorf("the key %q is wrong, or the message was changed", id)
	}

	return out, nil
}

func (*encryption) Close() error { return nil }
