package compress

import (
	"io"
	"os"
	"sync"
)

// Packer compresses one member after another, on several cores. One goroutine writes members. Any
// may call Close.
type Packer struct {
	mu       sync.Mutex
	writer   Writer
	inMember bool
	closed   bool
}

// NewPacker returns a Packer for any codec except None.
func NewPacker(c Codec) (*Packer, error) {
	z, err := NewWriter(c)
	return &Packer{writer: z}, err
}

// Add adds a block to the current member, or begins one. An error may come from an earlier block.
func (p *Packer) Add(to io.Writer, block []byte) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return os.ErrClosed
	}

	if !p.inMember {
		p.writer.Reset(to)
		p.inMember = true
	}

	_, err := p.writer.Write(block)
	return err
}

// EndMember completes the member, which may be empty.
func (p *Packer) EndMember(to io.Writer) error {
	if err := p.Add(to, nil); err != nil {
		return err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.inMember = false
	return p.writer.Close()
}

// DiscardMember gives up the member. After it returns, nothing more is written to it.
func (p *Packer) DiscardMember() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writer.Reset(io.Discard)
	p.inMember = false
}

// Close discards the current member. Later calls of Add fail.
func (p *Packer) Close() {
	p.DiscardMember()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
}
