package records

import (
	"bytes"
	"context"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
)

// indexLineEnd returns the index of the first delimiter in text, or -1.
func (r *Reader) indexLineEnd(text, delimiter []byte) int {
	if r.carriageReturns {
		return bytes.IndexAny(text, "\r\n")
	}

	return bytes.Index(text, delimiter)
}

// findLineEnd returns the offset after the first delimiter at or after offset. If there is none, ok
// is false and end is the end of the file.
func (r *Reader) findLineEnd(ctx context.Context, offset int64, delimiter []byte) (end int64, ok bool, err error) {
	buf := make([]byte, disk.BlockBytes)
	for {
		n, eof, err := r.readAt(ctx, buf, offset)
		if err != nil {
			return offset, false, err
		}

		if i := r.indexLineEnd(buf[:n], delimiter); i >= 0 {
			return offset + int64(i+len(delimiter)), true, nil
		}

		if !eof {
			n = max(0, n-len(delimiter)+1) // the block may end inside a delimiter
		}

		offset += int64(n)
		if eof {
			return offset, false, nil
		}
	}
}

// endsWithBlankLines reports whether only line ends follow the position, in a file that will be taken away.
// No later batch would say that it was read to its end.
func (r *Reader) endsWithBlankLines() bool {
	config := r.input.Config
	if !fileconfig.TakesFiles(config) || config.HasBlankLines() || r.content.BytesLeft(r.position.Offset) > HeadBytes {
		return false
	}

	rest := make([]byte, HeadBytes)
	n, isEnd, err := r.content.ReadAt(r.life, rest, r.position.Offset)
	return err == nil && isEnd && config.Delimiter == "" && len(bytes.Trim(rest[:n], "\r\n")) == 0
}
