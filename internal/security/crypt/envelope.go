package crypt

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"fmt"

	"golang.org/x/crypto/chacha20poly1305"
)

// An envelope has a version, the number of its cipher, the length of the key's id, the id, a nonce,
// and the ciphertext with its tag. The part before the ciphertext is its head.
const (
	VersionPlain         = 1 // only the content is authenticated
	VersionAuthenticated = 2 // the head and the metadata of a message are authenticated, too

	// The frames of a large object authenticate their head and the tag of the previous frame.
	// So none can be removed, moved or added.
	versionChained     = 0x81
	versionChainedLast = 0x82

	tagBytes = 16
)

// ciphers are the ciphers by their number in an envelope.
var ciphers = [...]struct {
	name       string
	nonceBytes int
	new        func(key []byte) (cipher.AEAD, error)
}{
	{"xchacha20poly1305", chacha20poly1305.NonceSizeX, chacha20poly1305.NewX},
	{"aes256gcm", 12, func(key []byte) (cipher.AEAD, error) {
		block, err := aes.NewCipher(key)
		if err != nil {
			return nil, err
		}

		return cipher.NewGCM(block)
	}},
}

// Sealer makes envelopes. It is not safe for concurrent use.
//
// Its nonces count up from a random number: random nonces of 12 bytes would repeat after some billion
// envelopes, and a repeated one breaks the cipher.
type Sealer struct {
	aead  cipher.AEAD
	head  []byte
	nonce []byte // the end of head
}

// NewSealer returns a Sealer for the key that encrypts.
func NewSealer(k *Keys) *Sealer {
	kind := ciphers[k.cipher]
	s := &Sealer{head: append([]byte{0, k.cipher, byte(len(k.id))}, k.id...)}
	s.aead, _ = kind.new(k.byID[k.id]) // NewKeys has checked the length
	s.head = append(s.head, make([]byte, kind.nonceBytes)...)
	s.nonce = s.head[len(s.head)-kind.nonceBytes:]
	_, _ = rand.Read(s.nonce) // never fails
	return s
}

// NextHead begins an envelope. The head is valid until the next call.
func (s *Sealer) NextHead(version byte) []byte {
	s.head[0] = version
	for i := len(s.nonce) - 1; i >= 0; i-- {
		if s.nonce[i]++; s.nonce[i] != 0 {
			break
		}
	}

	return s.head
}

// Seal appends the rest of the envelope to dst. Call it once after each NextHead.
func (s *Sealer) Seal(dst, content, authenticated []byte) []byte {
	return s.aead.Seal(dst, s.nonce, content, authenticated)
}

// Envelope is a parsed envelope. It refers to the bytes that it was parsed from.
type Envelope struct {
	Head []byte
	body []byte
}

// ParseEnvelope splits an envelope of any version. It returns false if data has no valid head.
func ParseEnvelope(data []byte) (Envelope, bool) {
	if len(data) < 3 || int(data[1]) >= len(ciphers) {
		return Envelope{}, false
	}

	n := 3 + int(data[2]) + ciphers[data[1]].nonceBytes
	if len(data) < n {
		return Envelope{}, false
	}

	return Envelope{Head: data[:n], body: data[n:]}, true
}

// Version returns the version of the envelope.
func (e Envelope) Version() byte { return e.Head[0] }

// KeyID returns the name of the key.
func (e Envelope) KeyID() []byte { return e.Head[3 : 3+int(e.Head[2])] }

// ErrNotAuthentic means that the key is wrong, or that the envelope was changed.
var ErrNotAuthentic = errors.New("not authentic")

// Opener decrypts envelopes. It is not safe for concurrent use.
type Opener struct {
	keys  *Keys
	aeads [len(ciphers)]map[string]cipher.AEAD
}

// NewOpener returns an Opener for all keys.
func NewOpener(k *Keys) *Opener {
	o := &Opener{keys: k}
	for i := range o.aeads {
		o.aeads[i] = map[string]cipher.AEAD{}
	}

	return o
}

// Open appends the content of an envelope to dst. After an error it returns dst unchanged.
func (o *Opener) Open(dst []byte, e Envelope, authenticated []byte) ([]byte, error) {
	number, id := e.Head[1], e.KeyID()
	aead := o.aeads[number][string(id)]
	if aead == nil {
		key := o.keys.byID[string(id)]
		if key == nil {
			return dst, fmt.Errorf("the key %q is unknown (add it to decrypt_keys)", id)
		}

		aead, _ = ciphers[number].new(key) // NewKeys has checked the length
		o.aeads[number][string(id)] = aead
	}

	out, err := aead.Open(dst, e.Head[3+len(id):], e.body, authenticated)
	if err != nil {
		return dst, ErrNotAuthentic
	}

	return out, nil
}
