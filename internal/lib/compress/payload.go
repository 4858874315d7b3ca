package compress

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Converter compresses or decompresses single payloads. Reuse it, because creating one costs more
// than converting most payloads. It is not safe for concurrent use.
type Converter interface {
	// Convert appends the converted src to dst. After an error it returns dst unchanged.
	Convert(dst, src []byte) ([]byte, error)
	Close()
}

// NewCompressor returns a Converter that compresses. c must not be None.
func NewCompressor(c Codec) Converter {
	switch c {
	case Gzip:
		return NewGzipCompressor(gzipLevel)
	case LZ4:
		return newLz4Encoder()
	}

	return newZstdEncoder()
}

// NewDecompressor returns a Converter that decompresses, and refuses results of more than limit
// bytes. c must not be None.
func NewDecompressor(c Codec, limit int) Converter {
	switch c {
	case Gzip:
		return newGzipDecoder(limit)
	case LZ4:
		return newLz4Decoder(limit)
	}

	return newZstdDecoder(limit)
}

// maxSpareBytes is the largest buffer that a Converter keeps between payloads.
const maxSpareBytes = 4 << 20

// tooLargeError is the error of a payload that becomes larger than limit.
func tooLargeError(limit int) error {
	return fmt.Errorf("becomes larger than %d bytes (max_decompressed_bytes)", limit)
}

type zstdEncoder struct{ e *zstd.Encoder }

func newZstdEncoder() zstdEncoder {
	// Use the fastest level. On payloads of a few hundred bytes, the next level takes
	// twice as long and saves nothing.
	e, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithZeroFrames(true), zstd.WithWindowSize(1<<20), zstd.WithEncoderLevel(zstd.SpeedFastest))
	if err != nil {
		panic("codec: zstd: " + err.Error()) // only if the options above are invalid
	}

	return zstdEncoder{e}
}

func (z zstdEncoder) Convert(dst, src []byte) ([]byte, error) { return z.e.EncodeAll(src, dst), nil }
func (z zstdEncoder) Close()                                  { _ = z.e.Close() }

type zstdDecoder struct {
	d     *zstd.Decoder
	limit int
	out   []byte
	wide  *streamDecoder // for windows larger than limit, created on first use
}

// maxPayloadWindow is the largest window that a frame may declare, even if the limit is
// smaller. Encoders that do not know the length of a payload declare the window of
// their level, up to 8 MiB.
const maxPayloadWindow = 16 << 20

func newZstdDecoder(limit int) *zstdDecoder {
	return &zstdDecoder{d: newBoundedZstd(zstd.WithDecoderMaxMemory(uint64(limit))), limit: limit}
}

func newBoundedZstd(bound zstd.DOption) *zstd.Decoder {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), bound)
	if err != nil {
		panic("codec: zstd: " + err.Error())
	}

	return d
}

// convertWide decompresses a frame with a window larger than the limit. DecodeAll would
// reject it, because it compares the window with the limit.
func (z *zstdDecoder) convertWide(dst, src []byte) ([]byte, error) {
	if z.wide == nil {
		d := newBoundedZstd(zstd.WithDecoderMaxWindow(maxPayloadWindow))
		z.wide = &streamDecoder{r: d, reset: d.Reset, limit: z.limit}
	}

	dst, err := z.wide.Convert(dst, src)
	if errors.Is(err, zstd.ErrWindowSizeExceeded) {
		err = fmt.Errorf("needs a window of more than %d bytes", max(z.limit, maxPayloadWindow))
	}

	return dst, err
}

func (z *zstdDecoder) Convert(dst, src []byte) ([]byte, error) {
	if len(src) == 0 {
		return dst, io.ErrUnexpectedEOF
	}

	// DecodeAll counts the bytes that are already in its destination, so it needs a
	// separate buffer.
	out, err := z.d.DecodeAll(src, z.out[:0])
	if cap(out) <= maxSpareBytes {
		z.out = out
	}

	switch {
	case errors.Is(err, zstd.ErrWindowSizeExceeded):
		return z.convertWide(dst, src)
	case errors.Is(err, zstd.ErrDecoderSizeExceeded), len(out) > z.limit:
		return dst, tooLargeError(z.limit)
	case err != nil:
		return dst, err
	}

	return append(dst, out...), nil
}

func (z *zstdDecoder) Close() {
	z.d.Close()
	if z.wide != nil {
		z.wide.r.(*zstd.Decoder).Close()
	}
}

// byteWriter collects what an encoder writes.
type byteWriter struct{ b []byte }

func (s *byteWriter) Write(p []byte) (int, error) {
	s.b = append(s.b, p...)
	return len(p), nil
}

// streamEncoder compresses through a writer.
type streamEncoder struct {
	to byteWriter
	w  interface {
		io.WriteCloser
		Reset(io.Writer)
	}
}

// gzipLevel is low because payloads are small. From level 3, clearing the tables takes
// ten times as long as compressing a few hundred bytes.
const gzipLevel = 2

// NewGzipCompressor is NewCompressor for gzip at a level from 1 to 9.
func NewGzipCompressor(level int) Converter {
	w, err := gzip.NewWriterLevel(io.Discard, level)
	if err != nil {
		panic("codec: gzip: " + err.Error())
	}

	return &streamEncoder{w: w}
}

func newLz4Encoder() *streamEncoder {
	w := lz4.NewWriter(io.Discard)
	if err := w.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ConcurrencyOption(1)); err != nil {
		panic("codec: lz4: " + err.Error())
	}

	return &streamEncoder{w: w}
}

func (s *streamEncoder) Convert(dst, src []byte) ([]byte, error) {
	s.to.b = dst
	s.w.Reset(&s.to)
	_, err := s.w.Write(src)
	if err = errors.Join(err, s.w.Close()); err != nil {
		return dst, err
	}

	dst, s.to.b = s.to.b, nil
	return dst, nil
}

func (*streamEncoder) Close() {}

// streamDecoder decompresses through a reader and stops after limit bytes.
type streamDecoder struct {
	from  bytes.Reader
	r     io.Reader
	reset func(io.Reader) error
	limit int
}

func newGzipDecoder(limit int) *streamDecoder {
	r := new(gzip.Reader)
	return &streamDecoder{r: r, reset: r.Reset, limit: limit}
}

func newLz4Decoder(limit int) *streamDecoder {
	r := lz4.NewReader(nil)
	if err := r.Apply(lz4.ConcurrencyOption(1)); err != nil {
		panic("codec: lz4: " + err.Error())
	}

	return &streamDecoder{r: r, reset: func(from io.Reader) error { r.Reset(from); return nil }, limit: limit}
}

func (s *streamDecoder) Convert(dst, src []byte) ([]byte, error) {
	if len(src) == 0 {
		return dst, io.ErrUnexpectedEOF
	}

	s.from.Reset(src)
	if err := s.reset(&s.from); err != nil {
		return dst, err
	}

	out, mark := dst, len(dst)
	for {
		if len(out) == cap(out) {
			out = append(out, 0)[:len(out)]
		}

		n, err := s.r.Read(out[len(out):cap(out)])
		out = out[:len(out)+n]
		if len(out)-mark > s.limit {
			return out[:mark], tooLargeError(s.limit)
		}

		if err == io.EOF {
			return out, nil
		}

		if err != nil {
			return out[:mark], err
		}
	}
}

func (*streamDecoder) Close() {}
