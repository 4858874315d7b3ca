package rules

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"encoding/hex"
	"errors"
	"hash"
	"strings"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// A hash depends on the key and the value, and not on the column, so joins keep working. Targets store hashes, so
// these functions must never change.
//
// Most texts become 80 bits of their HMAC-SHA256, and UUIDs 122 bits. Integers and short codes have too few bits for
// that, and would collide. They are permuted instead.

// textLength is the number of characters in the hash of a text. Codes are shorter.
const textLength = 16

// Both domains are reserved, so no mail reaches anybody. The short one is for narrow columns, in which a local
// part of 12 characters still has 60 bits.
const (
	emailDomain, shortDomain = "@example.com", "@x.test"
	emailLength              = textLength + len(emailDomain)
	minEmailLength           = 12 + len(shortDomain)
)

// lowerBase32 has one case, since a collation may ignore it.
var lowerBase32 = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567")

var (
	errCut       = errors.New("a value has special characters, so its hash needs 16 characters to stay unique")
	errWrongType = errors.New("a value doesn't have the type of its column")
)

// hashFormat says how the values of a column are written.
type hashFormat struct {
	kind   message.Type
	isJSON bool
	// room is the greatest length of a text up to textLength. Spaces fill it up to padding.
	room, padding int
	// emailRoom is the greatest length up to emailLength if the hash is an email address, and otherwise 0.
	emailRoom int
	folding   folding
}

func formatOf(system message.System, column *message.Column) (format hashFormat, ok bool) {
	format = hashFormat{kind: column.Type, isJSON: system == message.SystemMySQL, room: textLength}
	if format.isJSON && (strings.HasPrefix(column.Native, "set") || strings.HasPrefix(column.Native, "year")) {
		return hashFormat{}, false
	}

	if column.Type == message.TypeText && column.Size > 0 {
		if format.room = min(column.Size, textLength); column.Padded && !format.isJSON {
			format.padding = column.Size
		}
	}

	return format, column.Type == message.TypeText || column.Type == message.TypeInt || column.Type == message.TypeUUID
}

// hasher is for one goroutine. It allocates nothing for a value.
type hasher struct {
	mac    hash.Hash
	cipher cipher.Block

	purpose [1]byte
	digest  [sha256.Size]byte
	block   [aes.BlockSize]byte
	text    []byte
	folded  []byte
}

// Each use of the key has its own first byte.
const forText, forUUID, forShape, forCipher, forKeyID = 't', 'u', 's', 'c', 'k'

func newHasher(key string) *hasher {
	h := &hasher{mac: hmac.New(sha256.New, []byte(key))}
	h.cipher, _ = aes.NewCipher(h.sum(forCipher, nil)) // the size is right
	return h
}

func (h *hasher) sum(purpose byte, value []byte) []byte {
	h.purpose[0] = purpose
	h.mac.Reset()
	h.mac.Write(h.purpose[:])
	h.mac.Write(value)
	return h.mac.Sum(h.digest[:0])
}

func (h *hasher) keyID() string { return hex.EncodeToString(h.sum(forKeyID, nil)[:8]) }

// appendHash takes and appends a value in the form of a row. With errCut, it has appended the start of the hash.
func (h *hasher) appendHash(dst, value []byte, format hashFormat) (_ []byte, err error) {
	isQuoted := format.isJSON && len(value) > 1 && value[0] == '"'
	if isQuoted {
		h.text = jsontext.AppendUnescaped(h.text[:0], value[1:len(value)-1])
		dst, value = append(dst, '"'), h.text
	}

	switch format.kind {
	case message.TypeText:
		dst, err = h.appendText(dst, value, format)
	case message.TypeInt:
		dst, err = h.appendInteger(dst, value)
	case message.TypeUUID:
		dst = h.appendUUID(dst, value)
	default:
		err = errWrongType
	}

	if isQuoted {
		dst = append(dst, '"')
	}

	return dst, err
}

func (h *hasher) appendText(dst, text []byte, format hashFormat) (_ []byte, err error) {
	start := len(dst)
	if format.padding > 0 {
		text = bytes.TrimRight(text, " ")
	}

	if format.folding != (folding{}) {
		h.folded = format.folding.appendFolded(h.folded[:0], text, format.emailRoom == 0)
		text = h.folded
	}

	switch {
	case format.emailRoom > 0 && len(text) > 0:
		dst = h.appendEmail(dst, text, format.emailRoom)
	case isCode(text):
		dst = h.appendCode(dst, text)
	default:
		if dst = h.appendDigest(dst, text); format.room < textLength {
			dst, err = dst[:start+format.room], errCut
		}
	}

	for len(dst) < start+format.padding {
		dst = append(dst, ' ')
	}

	return dst, err
}

func (h *hasher) appendDigest(dst, text []byte) []byte {
	return lowerBase32.AppendEncode(dst, h.sum(forText, text)[:textLength*5/8])
}

func (h *hasher) appendEmail(dst, text []byte, room int) []byte {
	domain := emailDomain
	if room < emailLength {
		domain = shortDomain
	}

	end := len(dst) + min(textLength, room-len(domain))
	return append(h.appendDigest(dst, text)[:end], domain...)
}

// appendUUID appends one of version 4, since applications and MariaDB check these bits.
func (h *hasher) appendUUID(dst, value []byte) []byte {
	id := h.sum(forUUID, value)
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80

	for _, size := range [...]int{4, 2, 2, 2} {
		dst, id = append(hex.AppendEncode(dst, id[:size]), '-'), id[size:]
	}

	return hex.AppendEncode(dst, id[:6])
}
