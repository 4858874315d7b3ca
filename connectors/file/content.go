package file

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
)

// content is the bytes that records are made of. They come from a file, a decompressor or a pipe.
// Several goroutines may call its methods at a time.
type content interface {
	// readAt fills p from offset with as much content as there is. end means that nothing
	// follows for now. The next call looks again.
	readAt(ctx context.Context, p []byte, offset int64) (n int, end bool, err error)
	// knownSize returns where the content ends as far as is known. exact means that it does end
	// there.
	knownSize() (n int64, exact bool, err error)
	// countLines counts the line feeds before offset.
	countLines(offset int64) (int64, error)
	// bytesLeft returns how much of the file follows offset, in bytes of the file.
	bytesLeft(offset int64) int64
	// release says that nobody needs the content before offset any more.
	release(offset int64)
	// endError returns why nothing can be read after knownSize, or nil if the content just ends
	// there. final means that nothing more will be written.
	endError(final bool) error
	close()
}

// storedFile is an open file, or an object that is read like one.
type storedFile interface {
	io.ReaderAt
	io.Closer
	Name() string
	Stat() (fs.FileInfo, error)
}

// plainFile is the content of an uncompressed file. Released content can still be read.
type plainFile struct {
	file storedFile
	// Only errors need line numbers. Each byte is counted once, even if there are many errors.
	counted struct{ offset, lineRecords int64 }
}

func (c *plainFile) readAt(ctx context.Context, p []byte, offset int64) (int, bool, error) {
	if err := ctx.Err(); err != nil {
		return 0, false, err
	}

	n, err := c.file.ReadAt(p, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}

	return n, n < len(p), err
}

func (c *plainFile) knownSize() (int64, bool, error) {
	st, err := c.file.Stat()
	if err != nil {
		return 0, false, err
	}

	return st.Size(), true, nil
}

func (c *plainFile) countLines(offset int64) (int64, error) {
	if offset < c.counted.offset {
		c.counted.offset, c.counted.lineRecords = 0, 0
	}

	buf := make([]byte, max(0, min(blockBytes, offset-c.counted.offset)))
	for c.counted.offset < offset {
		n, err := c.file.ReadAt(buf[:min(int64(len(buf)), offset-c.counted.offset)], c.counted.offset)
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

func (c *plainFile) bytesLeft(offset int64) int64 {
	size, _, err := c.knownSize()
	if err != nil {
		return -1
	}

	return size - offset
}

func (*plainFile) release(int64)       {}
func (*plainFile) endError(bool) error { return nil }
func (*plainFile) close()              {}
