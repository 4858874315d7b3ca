package compress

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// MaxWindow is the largest zstd window that is read. A reader keeps all of it in memory. The zstd
// tool has the same limit by default.
const MaxWindow = 128 << 20

// Reader reads all members of a file, one after another. If the file ends inside a member, it
// returns io.ErrUnexpectedEOF after the last readable bytes.
type Reader interface {
	io.Reader
	// Reset starts again at r, which must begin with a member.
	Reset(r io.Reader) error
	Close() error
}

// NewReader returns a Reader that starts at r. An empty r is an empty file, not an
// error.
func NewReader(c Codec, r io.Reader, window uint64) (Reader, error) {
	var d Reader
	switch c {
	case None:
		d = &uncompressed{}
	case Gzip:
		d = &gzipReader{}
	case Zstd:
		z, err := zstd.NewReader(nil, zstd.WithDecoderMaxWindow(window))
		if err != nil {
			return nil, err
		}

		d = &zstdReader{Decoder: z, window: window}
	case LZ4:
		d = &lz4Reader{decoder: lz4.NewReader(nil)}
	default:
		return nil, fmt.Errorf("unknown codec %q", c)
	}

	return d, d.Reset(r)
}

// gzipReader reads the header of a member only when a caller needs its bytes. So an empty file is
// not an error, and the end of a member is reported at once.
type gzipReader struct {
	input    bufio.Reader
	decoder  gzip.Reader
	inMember bool
}

func (g *gzipReader) Reset(r io.Reader) error {
	g.input.Reset(r)
	g.inMember = false
	return nil
}

func (g *gzipReader) Read(p []byte) (int, error) {
	if !g.inMember {
		if _, err := g.input.Peek(1); err != nil {
			return 0, err // io.EOF: no other member
		}

		if err := g.decoder.Reset(&g.input); err != nil {
			return 0, unexpectedEOF(err)
		}

		g.decoder.Multistream(false)
		g.inMember = true
	}

	n, err := g.decoder.Read(p)
	if errors.Is(err, io.EOF) {
		g.inMember, err = false, nil
	}

	return n, err
}

func (g *gzipReader) Close() error { return nil }

// uncompressed reads a file that is not compressed.
type uncompressed struct{ io.Reader }

func (u *uncompressed) Reset(r io.Reader) error {
	u.Reader = r
	return nil
}

func (*uncompressed) Close() error { return nil }

type zstdReader struct {
	*zstd.Decoder
	window uint64
}

func (z *zstdReader) Read(p []byte) (int, error) {
	n, err := z.Decoder.Read(p)
	if errors.Is(err, zstd.ErrWindowSizeExceeded) {
		err = fmt.Errorf("%w: reading it needs more than %d MiB of memory for each open file (compress it without --long or --ultra, or raise --memory)", err, z.window>>20)
	}

	return n, err
}

func (z *zstdReader) Close() error {
	z.Decoder.Close()
	return nil
}

type lz4Reader struct{ decoder *lz4.Reader }

func (l *lz4Reader) Reset(r io.Reader) error {
	l.decoder.Reset(r)
	return nil
}

func (l *lz4Reader) Read(p []byte) (int, error) { return l.decoder.Read(p) }

func (l *lz4Reader) Close() error {
	l.decoder.Reset(nil)
	return nil
}

// unexpectedEOF replaces an io.EOF inside a member by io.ErrUnexpectedEOF.
func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}

	return err
}
