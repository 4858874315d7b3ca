package parts

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"io"
	"os"
	"sync"
)

// pendingBytes is how much of a part waits in memory for more.
const pendingBytes = 2 << 10

// scratch keeps all unfinished parts of a set in one spool, so that an open part needs neither a file
// descriptor nor a compressor.
type scratch struct {
	file *os.File
	// cipher is set if the parts will be encrypted. Its key never leaves the process.
	cipher cipher.Block

	mu   sync.Mutex
	size int64
}

// scratchPart is the content of one part, before compression and encryption.
type scratchPart struct {
	scratch *scratch
	extents []extent
	pending []byte
	number  uint64
	out     io.Writer
}

type extent struct{ offset, size int64 }

func newScratch(file *os.File, isSecret bool) *scratch {
	s := &scratch{file: file}
	if isSecret {
		var key [32]byte
		_, _ = rand.Read(key[:])            // it never fails
		s.cipher, _ = aes.NewCipher(key[:]) // the size is valid
	}

	return s
}

// newPart begins a part. Each one needs another number.
func (s *scratch) newPart(number uint64) *scratchPart {
	part := &scratchPart{scratch: s, number: number}
	part.out = part.throughCipher(writerFunc(part.store))
	return part
}

// throughCipher returns a writer that encrypts or decrypts the part from its beginning.
func (p *scratchPart) throughCipher(to io.Writer) io.Writer {
	if p.scratch.cipher == nil {
		return to
	}

	var counter [aes.BlockSize]byte
	binary.BigEndian.PutUint64(counter[:], p.number)
	return cipher.StreamWriter{S: cipher.NewCTR(p.scratch.cipher, counter[:]), W: to} // #nosec G407 -- the key is random, and the number unique
}

// Write implements io.Writer.
func (p *scratchPart) Write(data []byte) (int, error) {
	if len(p.pending)+len(data) > pendingBytes {
		if err := p.flush(); err != nil {
			return 0, err
		}
	}

	if len(data) > pendingBytes {
		return p.out.Write(data)
	}

	p.pending = append(p.pending, data...)
	return len(data), nil
}

func (p *scratchPart) flush() error {
	if len(p.pending) == 0 {
		return nil
	}

	_, err := p.out.Write(p.pending)
	p.pending = p.pending[:0]
	return err
}

// end stores the rest of the part, and frees its buffer.
func (p *scratchPart) end() error {
	err := p.flush()
	p.pending = nil
	return err
}

func (p *scratchPart) store(data []byte) (int, error) {
	s := p.scratch
	s.mu.Lock()
	defer s.mu.Unlock()

	n, err := s.file.Write(data)
	if last := len(p.extents) - 1; last >= 0 && p.extents[last].offset+p.extents[last].size == s.size {
		p.extents[last].size += int64(n)
	} else {
		p.extents = append(p.extents, extent{s.size, int64(n)})
	}

	s.size += int64(n)
	return n, err
}

// copyTo writes a part that has ended.
func (p *scratchPart) copyTo(to io.Writer, buffer []byte) error {
	to = writerFunc(p.throughCipher(to).Write) // a file's ReadFrom would allocate a buffer for each extent
	for _, at := range p.extents {
		if _, err := io.CopyBuffer(to, io.NewSectionReader(p.scratch.file, at.offset, at.size), buffer); err != nil {
			return err
		}
	}

	return nil
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(data []byte) (int, error) { return f(data) }
