package crypt

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

// HeadBytes is how much of the beginning of a file CheckPlain needs.
const HeadBytes = lengthBytes + 3

// CheckPlain returns a permanent error if a file or an object is encrypted. head is its beginning.
// A single envelope counts only if the name ends with .enc, because it may be a raw payload.
func CheckPlain(name string, head []byte) error {
	if BeginsFrame(head) || strings.HasSuffix(name, Extension) && beginsEnvelope(head) {
		return fault.Permanent(fmt.Errorf("%s is encrypted", name), "set encryption, with the key that it was written with")
	}

	return nil
}

// BeginsFrame reports whether head is the beginning of a frame of less than 4 GiB.
func BeginsFrame(head []byte) bool {
	if len(head) < HeadBytes {
		return false
	}

	length, version := binary.BigEndian.Uint64(head), head[lengthBytes]
	isKnown := version == VersionPlain || version == versionChained || version == versionChainedLast
	return isKnown && int(head[lengthBytes+1]) < len(ciphers) && head[lengthBytes+2] > 0 && length > 3+tagBytes && length < 1<<32
}

func beginsEnvelope(head []byte) bool {
	return len(head) >= 3 && head[0] == VersionPlain && int(head[1]) < len(ciphers) && head[2] > 0
}

// CanAppend reports whether frames can follow encrypted content that begins with head.
func CanAppend(head []byte) bool { return BeginsFrame(head) && head[lengthBytes] == VersionPlain }

// frameReader decrypts a file or an object. It delivers no byte of a frame that is not authentic.
type frameReader struct {
	opener *Opener
	limit  int64 // of an envelope
	input  io.Reader

	place         framePlace // after the current frame
	lastEnd       framePlace // where next last returned io.EOF
	buffer        []byte
	content       []byte // of the current frame, in buffer
	authenticated []byte
	provenKey     []byte // the id of the key that opened the last frame
	err           error
}

// framePlace is a place between two frames.
type framePlace struct {
	offset      int64
	previousTag [tagBytes]byte
	inChain     bool // the last frame of an object is still to come
	isFinal     bool // an object has ended
}

func (r *frameReader) reset(input io.Reader) {
	r.input, r.place, r.err = input, r.lastEnd, nil
}

// next returns the content of the next frame, which is valid until the next call.
func (r *frameReader) next() ([]byte, error) {
	if r.err == nil {
		r.err = r.readFrame()
	}

	return r.content, r.err
}

func (r *frameReader) readFrame() error {
	r.buffer, r.content = r.buffer[:0], nil
	if err := r.fill(HeadBytes); err != nil {
		return err
	}

	head, isFirst := r.buffer, r.place.offset == 0
	switch {
	case len(head) == 0 && !r.place.inChain:
		r.lastEnd = r.place
		if cap(r.buffer) > 2*FileFrameBytes {
			r.buffer = nil // a file may be followed for a long time
		}

		return io.EOF
	case r.place.isFinal:
		return damageError("more data follows the end of the encrypted object, at byte %d", r.place.offset)
	case isFirst && beginsEnvelope(head):
		return r.readBareEnvelope()
	case len(head) < HeadBytes && (len(head) == 0 || head[0] == 0):
		return r.cutOffError()
	case !BeginsFrame(head) && isFirst:
		return fault.Permanent(errors.New("the data is not encrypted, or its first bytes were changed"), "use encryption only for encrypted files")
	case !BeginsFrame(head):
		return damageError("no encrypted frame begins at byte %d: the data was changed, or plain text was appended", r.place.offset)
	}

	length := int64(binary.BigEndian.Uint64(head))
	if length > r.limit {
		return r.tooLargeError()
	}

	if err := r.fill(lengthBytes + length); err != nil {
		return err
	}

	if int64(len(r.buffer)) < lengthBytes+length {
		return r.cutOffError()
	}

	return r.open(r.buffer[lengthBytes:])
}

func (r *frameReader) readBareEnvelope() error {
	if err := r.fill(r.limit + 1); err != nil {
		return err
	}

	if int64(len(r.buffer)) > r.limit {
		return r.tooLargeError()
	}

	r.place.isFinal = true
	return r.open(r.buffer)
}

// fill reads until the buffer has n bytes, or the input ends. The buffer grows with the bytes that
// arrive, because a length may be wrong.
func (r *frameReader) fill(n int64) error {
	for int64(len(r.buffer)) < n {
		have := len(r.buffer)
		if have == cap(r.buffer) {
			r.buffer = slices.Grow(r.buffer, int(min(n-int64(have), int64(max(have, 64<<10)))))
		}

		got, err := r.input.Read(r.buffer[have:min(n, int64(cap(r.buffer)))])
		r.buffer = r.buffer[:have+got]
		if err == io.EOF { // a wrapped one is a lost connection
			return nil
		}

		if err != nil {
			return err
		}
	}

	return nil
}

// open decrypts the envelope at the end of the buffer in place.
func (r *frameReader) open(data []byte) error {
	at := r.place.offset
	envelope, ok := ParseEnvelope(data)
	if !ok || len(envelope.body) < tagBytes {
		return damageError("the encrypted data at byte %d was changed or cut off", at)
	}

	if r.place.inChain && envelope.Version() == VersionPlain {
		return damageError("the encrypted frame at byte %d does not belong to this object", at)
	}

	var previousTag []byte
	if at > 0 {
		previousTag = r.place.previousTag[:]
	}

	r.authenticated = appendAuthenticated(r.authenticated[:0], envelope.Head, previousTag)
	copy(r.place.previousTag[:], data[len(data)-tagBytes:])

	content, err := r.opener.Open(envelope.body[:0], envelope, r.authenticated)
	switch id := envelope.KeyID(); {
	case errors.Is(err, ErrNotAuthentic) && bytes.Equal(id, r.provenKey):
		return damageError("cannot decrypt the frame at byte %d: it was changed or moved, or written with another key named %q", at, id)
	case errors.Is(err, ErrNotAuthentic):
		return fault.Permanent(fmt.Errorf("cannot decrypt the data at byte %d: the key %q is wrong, or the data was changed or cut off", at, id), "check encryption.key and decrypt_keys")
	case err != nil:
		return fault.Permanent(fmt.Errorf("cannot decrypt the data at byte %d: %w", at, err), "")
	}

	r.content, r.provenKey = content, append(r.provenKey[:0], envelope.KeyID()...)
	r.place.offset += int64(len(r.buffer))
	r.place.inChain = envelope.Version() == versionChained
	r.place.isFinal = r.place.isFinal || envelope.Version() == versionChainedLast
	return nil
}

func (r *frameReader) cutOffError() error {
	return fmt.Errorf("the encrypted frame at byte %d is cut off: %w", r.place.offset, io.ErrUnexpectedEOF)
}

func (r *frameReader) tooLargeError() error {
	return fault.Permanent(fmt.Errorf("the encrypted data at byte %d is damaged, or has more than %d MiB in one piece, which must fit into memory", r.place.offset, r.limit>>20),
		"raise --memory, or let the other program write smaller batches")
}

func damageError(format string, args ...any) error {
	return fault.Permanent(fmt.Errorf(format, args...), "restore it from a backup")
}
