// Package crypt encrypts payloads, files and objects in the formats of mq-bridge.
//
// An envelope is one piece of encrypted data that names its cipher and key. A payload is an envelope.
// A file is a series of frames: the length of an envelope in 8 bytes, big-endian, and the envelope.
// With compression, each envelope holds one complete member.
//
// A small object is one envelope. mq-bridge writes all objects like that, but an envelope must fit
// into memory. So a large object is a series of chained frames, which mq-bridge can't read.
package crypt

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/route"
)

// Extension ends the names of encrypted parts and objects.
const Extension = ".enc"

// Config is the key "encryption" of an endpoint. Its methods accept nil, which means no encryption.
type Config struct {
	Key         string            `yaml:"key" required:"true" secret:"true" doc:"32 bytes in base64, for example from openssl rand -base64 32."`
	KeyID       string            `yaml:"key_id" default:"default" doc:"Name of the key. Readers find the key by it, so a new key needs a new name."`
	Cipher      string            `yaml:"cipher" default:"xchacha20poly1305" enum:"xchacha20poly1305|aes256gcm" doc:"Cipher of an output. Inputs read both."`
	DecryptKeys map[string]string `yaml:"decrypt_keys" secret:"true" doc:"Other keys by name, for data that was encrypted before the key changed. A part that was begun before the change may still get the old key."`
}

// Validate reports the mistakes that don't depend on the values of the keys. Those may not be
// available on the machine where the configuration is written.
func (c *Config) Validate() []error {
	if c != nil && !IsKeyID(c.KeyID) {
		return []error{&route.ConfigError{Field: "encryption.key_id", Msg: "must have 1 to 255 bytes"}}
	}

	return nil
}

// IsKeyID reports whether an envelope can hold the name of a key.
func IsKeyID(id string) bool { return len(id) > 0 && len(id) <= 255 }

// Remarks warns about keys with which the route can't start.
func (c *Config) Remarks() []string {
	if _, err := c.Keys(); err != nil {
		return []string{err.Error()}
	}

	return nil
}

// TrimExtension returns a name without .enc, so that its other extensions can be examined.
func (c *Config) TrimExtension(name string) string {
	if c == nil {
		return name
	}

	return strings.TrimSuffix(name, Extension)
}

// Keys decodes the keys of an endpoint. It returns nil without encryption. Errors are permanent.
func (c *Config) Keys() (*Keys, error) {
	if c == nil {
		return nil, nil
	}

	keys, err := NewKeys(*c)
	if other, ok := c.DecryptKeys[c.KeyID]; err == nil && ok && !bytes.Equal(decodeKey(other), keys.byID[c.KeyID]) {
		err = fmt.Errorf("key and decrypt_keys have different keys named %q (give the new key another key_id)", c.KeyID)
	}

	if err != nil {
		return nil, fault.Permanent(fmt.Errorf("encryption: %w", err), "")
	}

	return keys, nil
}

// Keys holds the key that encrypts, and all that decrypt. It never changes, so it can be shared.
type Keys struct {
	id     string
	cipher byte
	byID   map[string][]byte
}

// NewKeys decodes keys. Key takes precedence over an entry of DecryptKeys with its name.
func NewKeys(c Config) (*Keys, error) {
	k := &Keys{id: c.KeyID, byID: map[string][]byte{}}
	for number, kind := range ciphers {
		if kind.name == c.Cipher {
			k.cipher = byte(number)
		}
	}

	for id, text := range c.DecryptKeys {
		k.byID[id] = decodeKey(text)
	}

	k.byID[c.KeyID] = decodeKey(c.Key)
	for _, id := range slices.Sorted(maps.Keys(k.byID)) {
		if k.byID[id] == nil {
			return nil, fmt.Errorf("the key %q must be 32 bytes in base64 (openssl rand -base64 32)", id)
		}
	}

	return k, nil
}

// decodeKey returns nil if the text is not a valid key.
func decodeKey(text string) []byte {
	key, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	if err != nil || len(key) != chacha20poly1305.KeySize {
		return nil
	}

	return key
}

// ID returns the name of the key that encrypts.
func (k *Keys) ID() string { return k.id }

// Hash returns a hash of a text that only those with the key that encrypts can compute.
func (k *Keys) Hash(text string) string { return keyedHash(k.byID[k.id], "mqb hash\x00"+text) }

// Fingerprints returns a value for each name. It tells keys apart without revealing them.
func (k *Keys) Fingerprints() map[string]string {
	out := make(map[string]string, len(k.byID))
	for id, key := range k.byID {
		out[id] = fingerprintOf(key)
	}

	return out
}

func fingerprintOf(key []byte) string { return keyedHash(key, "mqb key fingerprint") }

func keyedHash(key []byte, text string) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(text))
	return hex.EncodeToString(mac.Sum(nil)[:8])
}

// hiddenDigest begins a digest that is followed by the fingerprint of a key, and a keyed hash.
const hiddenDigest = "hmac:"

// HideDigest returns what may be stored about the plain text of a part. The digest itself would let
// anybody test guesses of the content. k may be nil.
//
// promised is the earlier result for the same part, or "". The new result uses the same key, so that
// the two can be compared after a rotation. If that key is gone, HideDigest returns promised and false.
func (k *Keys) HideDigest(name, digest, promised string) (hidden string, ok bool) {
	hide := func(key []byte) string {
		return hiddenDigest + fingerprintOf(key) + ":" + keyedHash(key, "mqb part digest\x00"+name+"\x00"+digest)
	}

	switch {
	case promised == "" && k != nil:
		return hide(k.byID[k.id]), true
	case !strings.HasPrefix(promised, hiddenDigest):
		return digest, true
	case k == nil:
		return promised, false
	}

	for _, key := range k.byID {
		if strings.HasPrefix(promised, hiddenDigest+fingerprintOf(key)) {
			return hide(key), true
		}
	}

	return promised, false
}
