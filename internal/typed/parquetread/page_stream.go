package parquetread

import (
	"bufio"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go/format"
)

const (
	streamStep  = 64 << 10
	streamBytes = 512 << 10 // the state of a codec, without the window of zstd
)

// pageStream reads the values of a page without holding it. DuckDB doesn't end a page before 100 MiB.
type pageStream struct {
	stored   storedPage
	decoded  io.Reader
	values   window // over decoded
	width    int
	levels   [2][]byte
	reserved int64
}

// streamPage opens a page as a stream, if it would take too much of the memory and its form allows that.
func (c *column) streamPage(h *pageHeader) bool {
	needed := int64(h.size) + int64(h.storedSize) - int64(cap(c.page)) - int64(cap(c.input.buffer))
	isLarge := h.size > 4*streamBytes && c.memory.used+needed > c.memory.limit/2
	hasRuns := (c.highest.definition == 0 || h.definitionEncoding == format.RLE) && (c.highest.repetition == 0 || h.repetitionEncoding == format.RLE)
	if !isLarge || !hasRuns || h.kind != format.DataPage || h.encoding != format.Plain || c.physical == format.Boolean {
		return false
	}

	// A stream reads its page twice, and the streams of many columns would fill the memory.
	isWorthIt := int64(h.size) > c.memory.limit/4 && c.memory.used < c.memory.limit*5/8
	if !isWorthIt && c.memory.spill.HasRoom(needed) {
		return false
	}

	// Damage may show only at the end of a page, so a first pass checks it. If that fails, reading the
	// page whole either works or gives the reason.
	start := c.input.offset
	isSound := c.openStream(h) && c.stream.verify(h)
	c.closeStream()
	if c.input.offset = start; !isSound {
		return false
	}

	if !c.openStream(h) {
		failDamaged("a page has changed while it was read")
	}

	c.memory.free(&c.page)
	c.decoders, c.dictionary.indexes, c.definitions = valueDecoders{}, runDecoder{}, runDecoder{repeats: h.count}
	c.stream.openLevels(&c.repetitions, &c.stream.levels[0], c.highest.repetition)
	c.stream.openLevels(&c.definitions, &c.stream.levels[1], c.highest.definition)
	c.leftInPage, c.isSpelled, c.values = h.count, false, c.stream

	return true
}

// openStream must be followed by closeStream, even if it returns false.
func (c *column) openStream(h *pageHeader) bool {
	start := c.input.offset
	c.input.skip(int64(h.storedSize))
	s := &pageStream{stored: storedPage{input: &c.input, end: c.input.offset}, width: c.width}
	s.values = window{source: &source{file: s, size: int64(h.size)}, memory: c.memory, name: "a page", readAhead: streamStep, end: int64(h.size)}
	c.stream, c.input.offset = s, start
	s.reserve(streamBytes)

	var err error
	switch stored := bufio.NewReader(&s.stored); c.chunk.codec {
	case format.Uncompressed:
		s.decoded = stored
	case format.Snappy:
		s.decoded, err = newSnappyStream(stored, h.size)
	case format.Gzip:
		s.decoded, err = gzip.NewReader(stored)
	case format.Zstd:
		var frame zstd.Header
		head, _ := stored.Peek(zstd.HeaderMaxSize)
		if frame.Decode(head) != nil || 2*frame.WindowSize > uint64(h.size) {
			return false
		}

		// With a concurrency of 1, the decoder has no goroutines to end.
		s.reserve(2 * int64(frame.WindowSize))
		s.decoded, err = zstd.NewReader(stored, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(frame.WindowSize))
	}

	return s.decoded != nil && err == nil
}

// closeStream moves the column to the next page.
func (c *column) closeStream() {
	s := c.stream
	if s == nil {
		return
	}

	c.memory.used -= s.reserved
	c.memory.free(&s.values.buffer)
	c.memory.free(&s.levels[0])
	c.memory.free(&s.levels[1])
	c.stream, c.values, c.input.offset = nil, nil, s.stored.end
}

func (s *pageStream) reserve(size int64) {
	s.values.memory.reserve(size, "a decompressor")
	s.reserved += size
}

func (s *pageStream) verify(h *pageHeader) bool {
	size, err := io.Copy(io.Discard, io.LimitReader(s.decoded, int64(h.size)+1))
	if h.hasChecksum && s.stored.input.offset == s.stored.end {
		h.check(s.stored.checksum, s.stored.end-int64(h.storedSize))
	}

	return err == nil && size == int64(h.size)
}

func (s *pageStream) openLevels(decoder *runDecoder, buffer *[]byte, highest int32) {
	if highest > 0 {
		data := s.takeSized()
		copy(s.values.memory.resize(buffer, int64(len(data)), "a page"), data)
		decoder.reset(*buffer, levelBits(highest))
	}
}

func (s *pageStream) takeSized() []byte {
	return s.values.take(int64(unsigned(s.values.take(lengthBytes))))
}

func (s *pageStream) next() []byte {
	if s.width == 0 {
		return s.takeSized()
	}

	return s.values.take(int64(s.width))
}

// ReadAt serves the window of the values, which skips nothing and so needs no offset.
func (s *pageStream) ReadAt(dst []byte, _ int64) (int, error) { return io.ReadFull(s.decoded, dst) }

// storedPage reads the compressed bytes of a page.
type storedPage struct {
	input    *window
	end      int64
	checksum uint32
}

func (p *storedPage) Read(dst []byte) (int, error) {
	if p.input.offset == p.end {
		return 0, io.EOF
	}

	data := p.input.take(min(int64(len(dst)), p.end-p.input.offset, streamStep))
	p.checksum = crc32.Update(p.checksum, crc32.IEEETable, data)

	return copy(dst, data), nil
}
