package records

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records/content"
	"github.com/mqbridge/mqb/internal/typed/container"
	"github.com/mqbridge/mqb/message"
)

// maxUnpackedBytes limits the temporary copy of a Parquet or Avro file.
const maxUnpackedBytes = 16 << 30

// unpackedFile is a copy of a file that can only be read in order: a pipe, or a compressed or encrypted
// file. Decoders of Parquet begin at the end. The zero value is closed.
type unpackedFile struct {
	io.ReaderAt
	size     int64
	isSecret bool // it was encrypted, so no disk may get any of it
}

// typedPacking returns the layers around a Parquet or Avro file.
func (s *Input) typedPacking(name string, budget *message.Budget) content.Packing {
	compression, _ := s.Config.CompressionOf(name) // only a key can be wrong
	return content.Packing{Keys: s.keys, Codec: compression, Window: content.WindowLimit(budget)}
}

// unpack copies a feed to its end, and closes it. What was encrypted stays in memory, so that no disk gets it.
func (s *Input) unpack(ctx context.Context, name string, from content.Feed, budget *message.Budget) (unpackedFile, error) {
	defer from.Close()
	defer from.Stop()
	defer context.AfterFunc(ctx, from.Stop)()

	if s.keys != nil {
		var plain bytes.Buffer
		size, err := copyWithin(ctx, &plain, from, name, decoderMemory(budget), "it is decrypted in memory: raise --memory")
		return unpackedFile{bytes.NewReader(plain.Bytes()), size, true}, err
	}

	temporary, err := disk.CreateUnnamed("")
	if err != nil {
		return unpackedFile{}, disk.ClassifyError(fmt.Errorf("make a temporary copy of %s: %w", name, err))
	}

	size, err := copyWithin(ctx, temporary, from, name, maxUnpackedBytes, "store it as a plain file, and read that")
	if err != nil {
		_ = temporary.Close()
		return unpackedFile{}, err
	}

	return unpackedFile{ReaderAt: temporary, size: size}, nil
}

func copyWithin(ctx context.Context, to io.Writer, from io.Reader, name string, limit int64, hint string) (size int64, _ error) {
	for {
		n, err := io.CopyN(to, from, min(4*disk.BlockBytes, limit+1-size))
		switch size += n; {
		case ctx.Err() != nil:
			return 0, ctx.Err()
		case size > limit:
			return 0, connectors.Permanent(fmt.Errorf("%s has more than %d bytes", name, limit), hint)
		case errors.Is(err, format.ErrTorn):
			return 0, &connectors.Error{Class: connectors.ClassData, Err: fmt.Errorf("%s: %w", name, container.ErrIncomplete)}
		case errors.Is(err, io.EOF):
			return size, nil
		case err != nil:
			return 0, disk.ClassifyError(err)
		}
	}
}

func (u *unpackedFile) close() {
	if temporary, ok := u.ReaderAt.(*os.File); ok {
		_ = temporary.Close()
	}

	*u = unpackedFile{}
}
