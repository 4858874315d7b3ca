// Package content gives a reader the text of a file or a pipe, after decryption and decompression.
package content

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"

	"github.com/mqbridge/mqb/connectors/internal/disk"
)

// Reader is the bytes that records are made of. They come from a file, a decompressor or a pipe.
// Several goroutines may call its methods at a time.
type Reader interface {
	// ReadAt fills p from offset with as much content as there is. end means that nothing
	// follows for now. The next call looks again.
	ReadAt(ctx context.Context, p []byte, offset int64) (n int, end bool, err error)
	// KnownSize returns where the content ends as far as is known. exact means that it does end
	// there.
	KnownSize() (n int64, exact bool, err error)
	// CountLines counts the line feeds before offset.
	CountLines(offset int64) (int64, error)
	// BytesLeft returns how much of the file follows offset, in bytes of the file.
	BytesLeft(offset int64) int64
	// Release says that nobody needs the content before offset any more.
	Release(offset int64)
	// Shrink frees spare memory until the next ReadAt, because the reader may have to wait.
	Shrink()
	// EndError returns why nothing can be read after KnownSize, or nil if the content just ends
	// there. final means that nothing more will be written.
	EndError(final bool) error
	Close()
}

// File is an open file, or an object that is read like one.
type File interface {
	io.ReaderAt
	io.Closer
	Name() string
	Stat() (fs.FileInfo, error)
}

// PlainFile is the content of an uncompressed file. Released content can still be read.
type PlainFile struct {
	File File
	// Only errors need line numbers. Each byte is counted once, even if there are many errors.
	counted struct{ offset, lineRecords int64 }
}

func (c *PlainFile) ReadAt(ctx context.Context, p []byte, offset int64) (int, bool, error) {
	if err := ctx.Err(); err != nil {
		return 0, false, err
	}

	n, err := c.File.ReadAt(p, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}

	return n, n < len(p), err
}

func (c *PlainFile) KnownSize() (int64, bool, error) {
	st, err := c.File.Stat()
	if err != nil {
		return 0, false, err
	}

	return st.Size(), true, nil
}

func (c *PlainFile) CountLines(offset int64) (int64, error) {
	if offset < c.counted.offset {
		c.counted.offset, c.counted.lineRecords = 0, 0
	}

	buf := make([]byte, max(0, min(disk.BlockBytes, offset-c.counted.offset)))
	for c.counted.offset < offset {
		n, err := c.File.ReadAt(buf[:min(int64(len(buf)), offset-c.counted.offset)], c.counted.offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, err
		}

		if n == 0 {
			break
		}

		c.counted.lineRecords += int64(bytes.Count(buf[:n], []byte{'\n'}))
		c.counted.offset += int64(n)
	}

	return c.counted.lineRecords, nil
}

func (c *PlainFile) BytesLeft(offset int64) int64 {
	size, _, err := c.KnownSize()
	if err != nil {
		return -1
	}

	return size - offset
}

func (*PlainFile) Release(int64) {}

func (*PlainFile) Shrink() {}

func (*PlainFile) EndError(bool) error { return nil }

func (*PlainFile) Close() {}

// MaxIdleBuffer is the largest buffer that a reader keeps when nothing needs it.
const MaxIdleBuffer = 4 * disk.BlockBytes
