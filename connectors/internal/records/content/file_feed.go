package content

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/internal/lib/compress"
)

// FileFeed is the feed of a file. It decrypts and decompresses the members of a file, one after
// another. The file may grow by whole members, and by a part of one that is still being written.
//
// In the second case, FileFeed decompresses that member again from its beginning, and skips what it
// delivered before. It does so when the file has grown by an eighth or its writer has paused.
// Otherwise a file that grows in small steps would be decompressed again for each of them.
type FileFeed struct {
	file    File
	packing Packing
	decoder compress.Reader
	input   sectionReader

	decoded     int64                         // content offset of the decoder
	delivered   int64                         // content offset up to which Read has delivered
	memberStart struct{ file, content int64 } // where the last whole member ended
	torn        bool
	seenSize    int64 // size of the file when hasMore found too little growth
}

// sectionReader reads a file from an offset. The decompressor may read from its own goroutine.
type sectionReader struct {
	file   File
	offset atomic.Int64
}

func (r *sectionReader) Read(p []byte) (int, error) {
	n, err := r.file.ReadAt(p, r.offset.Load())
	r.offset.Add(int64(n))
	if n > 0 {
		err = nil
	}

	return n, err
}

func NewFileFeed(f File, p Packing) *FileFeed {
	m := &FileFeed{file: f, packing: p}
	m.input.file = f
	return m
}

func (m *FileFeed) Read(p []byte) (int, error) {
	if m.decoder == nil {
		z, err := m.packing.newReader(&m.input)
		if err != nil {
			return 0, m.decodeError(err)
		}

		m.decoder = z
	}

	for {
		n, err := m.decoder.Read(p)
		repeated := min(int64(n), max(m.delivered-m.decoded, 0))
		m.decoded += int64(n)
		if repeated > 0 {
			n = copy(p, p[repeated:n])
		}

		m.delivered += int64(n)
		switch {
		case errors.Is(err, io.EOF):
			m.memberStart.file, m.memberStart.content, m.torn = m.input.offset.Load(), m.decoded, false
			return n, io.EOF
		case err != nil:
			return n, m.decodeError(err)
		case n > 0:
			return n, nil
		}
	}
}

func (m *FileFeed) decodeError(err error) error {
	if m.packing.IsPlain() {
		return err // of the file system
	}

	if m.packing.isFinal(err) {
		return fmt.Errorf("%s: %w", m.file.Name(), err)
	}

	at := m.input.offset.Load()
	if errors.Is(err, io.ErrUnexpectedEOF) {
		m.torn, m.seenSize = true, 0
		hint := "the records before it were read"
		if _, isLocal := m.file.(*os.File); isLocal {
			hint += "; if the file is still being written, follow it (remove exit_on_empty, or copy with --drain=false)"
		}

		return &connectors.Error{
			Class: connectors.ClassData,
			Err:   fmt.Errorf("%s: the %s data %w: it is cut off at byte %d of the file, byte %d of its content", m.file.Name(), m.packing, format.ErrTorn, at, m.decoded),
			Hint:  hint,
		}
	}

	return &connectors.Error{
		Class: connectors.ClassData,
		Err:   fmt.Errorf("%s: invalid %s data near byte %d of the file, byte %d of its content: %w", m.file.Name(), m.packing, at, m.decoded, err),
		Hint:  "the records before it were read; check the file and its compression",
	}
}

func (m *FileFeed) hasMore() (bool, error) {
	st, err := m.file.Stat()
	if err != nil {
		return false, err
	}

	size, at := st.Size(), m.input.offset.Load()
	switch {
	case size < at:
		return false, disk.GapError(fmt.Errorf("%s was truncated to %d bytes, %d of which had been read", m.file.Name(), size, at))
	case size == at:
		return false, nil
	case m.torn && (size-at) < (at-m.memberStart.file)/8 && size != m.seenSize:
		m.seenSize = size
		return false, nil
	}

	// Decompress the unfinished member again. Read skips what it has delivered.
	m.decoded = m.memberStart.content
	m.input.offset.Store(m.memberStart.file)
	m.torn = false
	if m.decoder == nil {
		return true, nil
	}

	if err := m.decoder.Reset(&m.input); err != nil {
		return false, m.decodeError(err)
	}

	return true, nil
}

func (m *FileFeed) BytesLeft() int64 {
	st, err := m.file.Stat()
	if err != nil {
		return -1
	}

	return max(st.Size()-m.input.offset.Load(), 0)
}

func (*FileFeed) Stop() {}

func (m *FileFeed) Close() {
	if m.decoder != nil {
		_ = m.decoder.Close() // nothing is written
	}
}
