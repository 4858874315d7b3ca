package parquetread

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
)

// snappyHistory is how far back Google's encoder refers. The format allows more.
const snappyHistory = 64 << 10

var errSnappyStream = errors.New("the snappy block is invalid, or refers too far back")

// snappyStream decodes one block of snappy piece by piece. Libraries only decode whole blocks.
type snappyStream struct {
	stored      *bufio.Reader
	out         []byte // the history, then the bytes that nobody has read
	read        int
	leftLiteral uint64
	err         error
}

func newSnappyStream(stored *bufio.Reader, size int) (*snappyStream, error) {
	if claimed, err := binary.ReadUvarint(stored); err != nil || claimed != uint64(size) {
		return nil, errPageSize
	}

	return &snappyStream{stored: stored, out: make([]byte, 0, snappyHistory+2*streamStep)}, nil
}

func (s *snappyStream) Read(dst []byte) (int, error) {
	if s.read == len(s.out) {
		s.read = copy(s.out, s.out[max(0, len(s.out)-snappyHistory):])
		for s.out = s.out[:s.read]; s.err == nil && len(s.out) < snappyHistory+streamStep; {
			s.err = s.decodeBuffered()
		}

		if s.read == len(s.out) {
			return 0, s.err
		}
	}

	n := copy(dst, s.out[s.read:])
	s.read += n

	return n, nil
}

// decodeBuffered decodes the elements that begin in the next bytes.
func (s *snappyStream) decodeBuffered() error {
	const longestTag, portion = 5, 2048 // a portion decodes to less than streamStep

	input, _ := s.stored.Peek(portion + longestTag)
	if len(input) == 0 {
		if s.leftLiteral > 0 {
			return errSnappyStream
		}

		return io.EOF
	}

	at := 0
	for at < min(portion, len(input)) {
		size := int(min(s.leftLiteral, uint64(len(input)-at)))
		if size > 0 {
			s.out, s.leftLiteral = append(s.out, input[at:at+size]...), s.leftLiteral-uint64(size)
		} else if size = s.decodeTag(input[at:]); size == 0 {
			return errSnappyStream
		}

		at += size
	}

	_, err := s.stored.Discard(at)

	return err
}

// decodeTag begins a literal or makes a copy. It returns the bytes of the tag, or 0 for a bad one.
func (s *snappyStream) decodeTag(input []byte) int {
	const literal, shortCopy, longestInTag = 0, 1, 60

	kind, length := input[0]&3, int(input[0]>>2)+1
	extra := [...]int{max(0, length-longestInTag), 1, 2, 4}[kind]
	if extra >= len(input) {
		return 0
	}

	number := unsigned(input[1 : 1+extra])

	switch kind {
	case literal:
		if s.leftLiteral = uint64(length); extra > 0 {
			s.leftLiteral = number + 1
		}

		return 1 + extra
	case shortCopy:
		length, number = 4+int(input[0]>>2&7), number|uint64(input[0]>>5)<<8
	}

	if number == 0 || number > uint64(min(len(s.out), snappyHistory)) {
		return 0
	}

	// A copy may overlap its own result.
	for from, end := len(s.out)-int(number), len(s.out)+length; len(s.out) < end; {
		s.out = append(s.out, s.out[from:min(len(s.out), from+end-len(s.out))]...)
	}

	return 1 + extra
}
