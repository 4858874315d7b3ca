package crypt

import (
	"encoding/binary"
	"io"
	"os"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/internal/lib/compress"
)

// Layout is how encrypted content is stored.
type Layout int

const (
	// File is a series of frames, to which more can be appended.
	File Layout = iota
	// Object is one envelope, or chained frames if it has more than ObjectFrameBytes of content.
	Object
)

// The most content that a frame gets, before compression. A record may span frames.
const (
	FileFrameBytes   = 256 << 10
	ObjectFrameBytes = 4 << 20
)

// lengthBytes is the size of the length before the envelope of a frame.
const lengthBytes = 8

// Packer compresses and encrypts one member after another. A member is an object, a part, or what is
// appended to a file at a time. It has the methods of compress.Packer.
type Packer interface {
	Add(to io.Writer, block []byte) error
	EndMember(to io.Writer) error
	DiscardMember()
	Close()
}

// NewPacker returns a Packer, or nil if there are neither keys nor compression.
func NewPacker(keys *Keys, c compress.Codec, layout Layout) (Packer, error) {
	switch {
	case keys == nil && c == compress.None:
		return nil, nil
	case keys == nil:
		p, err := compress.NewPacker(c)
		if err != nil {
			return nil, err
		}

		return p, nil
	}

	p := &framePacker{sealer: NewSealer(keys), layout: layout, frameBytes: FileFrameBytes}
	if layout == Object {
		p.frameBytes = ObjectFrameBytes
	}

	if c != compress.None {
		p.compressor = compress.NewCompressor(c)
	}

	p.contentAt = lengthBytes + len(p.sealer.head)
	p.pending = make([]byte, p.contentAt)
	return p, nil
}

// framePacker is the Packer with encryption. It writes each frame with one call.
type framePacker struct {
	sealer     *Sealer
	compressor compress.Converter // nil without compression
	layout     Layout
	frameBytes int
	// contentAt is where the content begins in pending and compressed. The space before it is for
	// the length and the head, so that a frame is encrypted in place.
	contentAt int

	mu            sync.Mutex
	pending       []byte
	compressed    []byte
	previousTag   []byte // empty before the first frame of a member
	authenticated []byte
	closed        bool
}

func (p *framePacker) Add(to io.Writer, block []byte) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return os.ErrClosed
	}

	for len(block) > 0 {
		// A full frame waits for more content, because it may be the last one.
		if len(p.pending) == p.contentAt+p.frameBytes {
			if err := p.writeFrame(to, false); err != nil {
				return err
			}
		}

		n := min(len(block), p.contentAt+p.frameBytes-len(p.pending))
		p.pending, block = append(p.pending, block[:n]...), block[n:]
	}

	return nil
}

func (p *framePacker) EndMember(to io.Writer) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return os.ErrClosed
	}

	err := p.writeFrame(to, true)
	p.previousTag = p.previousTag[:0]
	return err
}

func (p *framePacker) writeFrame(to io.Writer, isLast bool) error {
	frame := slices.Grow(p.pending, tagBytes)
	p.pending = frame[:p.contentAt]
	if p.compressor != nil {
		out, err := p.compressor.Convert(append(p.compressed[:0], p.pending...), frame[p.contentAt:])
		if err != nil {
			return err
		}

		p.compressed = slices.Grow(out, tagBytes)
		frame = p.compressed
	}

	isBare := p.layout == Object && isLast && len(p.previousTag) == 0
	version := byte(versionChained)
	switch {
	case p.layout == File || isBare:
		version = VersionPlain
	case isLast:
		version = versionChainedLast
	}

	head := p.sealer.NextHead(version)
	copy(frame[lengthBytes:], head)
	p.authenticated = appendAuthenticated(p.authenticated[:0], head, p.previousTag)
	frame = p.sealer.Seal(frame[:p.contentAt], frame[p.contentAt:], p.authenticated)
	p.previousTag = append(p.previousTag[:0], frame[len(frame)-tagBytes:]...)

	binary.BigEndian.PutUint64(frame, uint64(len(frame)-lengthBytes))
	if isBare {
		frame = frame[lengthBytes:]
	}

	_, err := to.Write(frame)
	return err
}

// appendAuthenticated appends what a frame authenticates besides its content.
func appendAuthenticated(dst, head, previousTag []byte) []byte {
	if head[0] == VersionPlain {
		return dst
	}

	return append(append(dst, head...), previousTag...)
}

func (p *framePacker) DiscardMember() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pending, p.previousTag = p.pending[:p.contentAt], p.previousTag[:0]
}

func (p *framePacker) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.compressor != nil && !p.closed {
		p.compressor.Close()
	}

	p.closed = true
}
