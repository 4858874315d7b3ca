package compress

import (
	"fmt"
	"io"
	"runtime"

	"github.com/klauspost/compress/zstd"
	"github.com/klauspost/pgzip"
	"github.com/pierrec/lz4/v4"
)

// Writer writes members. Close ends the current one, and Reset begins the next one. A member
// without content is valid.
type Writer interface {
	io.Writer
	Reset(io.Writer)
	Close() error
}

// packBytes is how much one core compresses at a time. That is enough to find repetitions, and
// little enough to hold several times.
const packBytes = 512 << 10

// NewWriter returns a Writer for any codec except None. It uses the fastest level,
// because files are written as fast as records arrive.
func NewWriter(c Codec) (Writer, error) {
	cores := min(runtime.GOMAXPROCS(0), 4)
	switch c {
	case Gzip:
		w, err := pgzip.NewWriterLevel(nil, pgzip.BestSpeed)
		return gzipWriter{w, cores}, err
	case Zstd:
		// A job has four windows.
		return zstd.NewWriter(nil, zstd.WithConcurrentBlocks(true), zstd.WithEncoderConcurrency(cores),
			zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(packBytes/4))
	case LZ4:
		return &lz4Writer{cores: cores}, nil
	}

	return nil, fmt.Errorf("unknown codec %q", c)
}

type gzipWriter struct {
	*pgzip.Writer
	cores int
}

// Reset also sets the limits of memory, which pgzip forgets.
func (w gzipWriter) Reset(to io.Writer) {
	w.Writer.Reset(to)
	_ = w.SetConcurrency(packBytes, w.cores)
}

type lz4Writer struct {
	*lz4.Writer
	cores int
}

// Reset makes a new writer, because goroutines of the last one may still use it after Close.
func (w *lz4Writer) Reset(to io.Writer) {
	if w.Writer != nil {
		_ = w.Close() // ends the goroutines of an incomplete member
	}

	w.Writer = lz4.NewWriter(to)
	_ = w.Apply(lz4.BlockSizeOption(lz4.Block256Kb), lz4.ConcurrencyOption(w.cores)) // both are valid
}
