package middleware

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/internal/step/growth"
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
					return route.MiddlewareCapabilities{Shape: route.ShapeDrop, Drops: true, Edits: true, ReplaySame: true, Pure: true}
				}

				// A payload that is encrypted again has another nonce.
				return route.MiddlewareCapabilities{Shape: route.ShapeMap, Edits: true, Varies: c.side != route.Input, OnDLQ: true, ReplaySame: c.side == route.Input, Binary: true, Pure: true}
			},
			Input: true, Output: true,
		},
		NeedsPayload: func(any) bool { return true },
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			c, stop := config.(*EncryptionConfig), site.OnError == route.OnErrorStop
			keys, err := c.decodeKeys()
			if err != nil {
				return nil, err
			}

			return connectors.StageFunc(func() connectors.Middleware { return newEncryption(c, keys, stop) }), nil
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
}

// Summary implements route.Summarizer.
func (*EncryptionConfig) Summary() string {
	//advice:none it is the reference of the step
	return "Encrypts payloads on an output and decrypts them on an input, in mq-bridge's format. Keys and metadata of messages stay readable.\n\n" +
		"To change the key, first add the new one to `decrypt_keys` of all inputs. Then change `key` and `key_id` of the outputs. " +
		"With a wrong key, `on_error: drop` skips all messages, so use `fail` until you have seen it work. To compress as well, list `compression` before `encryption` in the `steps` of an output, and after it on an input."
}

// Validate checks the configuration.
func (c *EncryptionConfig) Validate(side route.Side) (errs []error) {
	c.side = side
	if !crypt.IsKeyID(c.KeyID) {
		errs = append(errs, &route.ConfigError{Field: "key_id", Msg: "must have 1 to 255 bytes"})
	}

	return errs
}

// decodeKeys is called when the route starts. The keys may not be available on the machine where the
// configuration is written.
func (c *EncryptionConfig) decodeKeys() (*crypt.Keys, error) {
	return crypt.NewKeys(crypt.Config{Key: c.Key, KeyID: c.KeyID, Cipher: c.Cipher, DecryptKeys: c.DecryptKeys})
}

// Remarks warns about keys with which the route can't start.
func (c *EncryptionConfig) Remarks(route.Side) []string {
	if _, err := c.decodeKeys(); err != nil {
		return []string{err.Error()}
	}

	return nil
}

// encryption is used by one worker.
type encryption struct {
	config  *EncryptionConfig
	stop    bool          // the route stops at a bad record; see filter
	sealer  *crypt.Sealer // of an output
	opener  *crypt.Opener // of an input
	version byte          // of the envelopes
	spare   []byte
	extra   []byte // authenticated data
}

func newEncryption(c *EncryptionConfig, keys *crypt.Keys, stop bool) *encryption {
	m := &encryption{config: c, stop: stop, version: crypt.VersionPlain}
	if len(c.AuthenticateMetadata) > 0 {
		m.version = crypt.VersionAuthenticated
	}

	if c.side == route.Input {
		m.opener = crypt.NewOpener(keys)
	} else {
		m.sealer = crypt.NewSealer(keys)
	}

	return m
}

// Process converts each payload.
func (m *encryption) Process(_ context.Context, b *message.Batch) error {
	var bad connectors.RowsError
	var drop []int
	m.spare = b.Rewrite(m.spare, func(dst []byte, i int) []byte {
		src := b.Payload(i)
		if m.stop && bad.Rows != nil {
			return append(dst, src...)
		}

		if m.sealer != nil {
			head := m.sealer.NextHead(m.version)
			return m.sealer.Seal(append(dst, head...), src, m.authenticated(b, i, head))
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
	growth.Trim(&m.spare)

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
	envelope, ok := crypt.ParseEnvelope(src)
	if !ok || envelope.Version() != crypt.VersionPlain && envelope.Version() != crypt.VersionAuthenticated {
		return dst, errNotEncrypted
	}

	if envelope.Version() != m.version {
		return dst, cause.Blame(cause.Setup, errors.New("the payload was encrypted with another authenticate_metadata"))
	}

	out, err := m.opener.Open(dst, envelope, m.authenticated(b, i, envelope.Head))
	if errors.Is(err, crypt.ErrNotAuthentic) {
		err = fmt.Errorf("the key %q is wrong, or the message was changed", envelope.KeyID())
	}

	if err != nil {
		return out, cause.Blame(cause.Setup, err)
	}

	return out, nil
}

func (*encryption) Close() error { return nil }
