// Package container treats Parquet files and Avro container files alike. It recognizes, opens and writes
// them, and joins several of them into one.
package container

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/avro"
	"github.com/mqbridge/mqb/internal/typed/parquetread"
	"github.com/mqbridge/mqb/internal/typed/spill"
)

// Format is the name of a format, and the extension of its files.
type Format string

// The formats.
const (
	Parquet Format = "parquet"
	Avro    Format = "avro"
)

const parquetMagic = "PAR1"

// ErrIncomplete means that a file lacks its end.
var ErrIncomplete = errors.New("the file is cut off, or is still being written")

// Title returns the name for messages.
func (f Format) Title() string { return strings.ToUpper(string(f[:1])) + string(f[1:]) }

// OfPath returns the format that an extension names, or "".
func OfPath(path string) Format {
	if f := Format(strings.TrimPrefix(compress.ContentExtension(path), ".")); f == Parquet || f == Avro {
		return f
	}

	return ""
}

// OfHead returns the format of a file that begins with head, or "".
func OfHead(head []byte) Format {
	switch {
	case bytes.HasPrefix(head, []byte(parquetMagic+"\x15")): // a page or the footer follows; text may begin with PAR1 too
		return Parquet
	case bytes.HasPrefix(head, []byte(avro.Magic)):
		return Avro
	}

	return ""
}

// IsMarker reports whether a path below the root of a lake has no records, such as _SUCCESS, _metadata or
// the files in _temporary/.
func IsMarker(path string) bool {
	names := strings.Split(path, "/")
	for i, name := range names {
		isData := strings.Contains(name, "=") || i == len(names)-1 && OfPath(name) != ""
		if strings.HasPrefix(name, "_") && !isData {
			return true
		}
	}

	return strings.HasSuffix(path, ".crc")
}

// Limits bound a reader, in bytes.
type Limits struct {
	Memory      int64
	RecordBytes int
	Spill       *spill.Area // takes what exceeds Memory; may be nil
}

// Open returns a reader that begins at a place.
func (f Format) Open(file io.ReaderAt, size int64, at typed.Place, limits Limits) (records typed.FileReader, err error) {
	if f == Avro {
		records, err = avro.OpenFile(file, size, at, avro.Options{MaxMemory: limits.Memory, MaxRecordBytes: limits.RecordBytes, Spill: limits.Spill})
	} else {
		records, err = parquetread.Open(file, size, at, parquetread.Options{MaxMemory: limits.Memory, MaxRecordBytes: limits.RecordBytes, Spill: limits.Spill})
	}

	if err != nil {
		return nil, cmp.Or(f.checkEnds(file, size), err)
	}

	return records, nil
}

// checkEnds tells an incomplete file from one in another format.
func (f Format) checkEnds(file io.ReaderAt, size int64) error {
	magic := avro.Magic
	if f == Parquet {
		magic = parquetMagic
		tail, err := readRange(file, max(size-4, 0), min(size, 4))
		if err != nil || size > 4 && (string(tail) == parquetMagic || string(tail) == "PARE") { // the reader explains encryption
			return err
		}
	}

	head, err := readRange(file, 0, min(size, 5))
	switch other := OfHead(head); {
	case err != nil:
		return err
	case other != "" && other != f:
		return fmt.Errorf("the file is %s, not %s (set format: %s)", other.Title(), f.Title(), other)
	case !strings.HasPrefix(magic, string(head[:min(len(head), len(magic))])):
		return fmt.Errorf("the file is not %s (set another format, or leave the file out with a pattern such as **/*.%s)", f.Title(), f)
	case f == Parquet || other == "":
		return ErrIncomplete
	}

	return nil
}

func readRange(file io.ReaderAt, offset, length int64) ([]byte, error) {
	content := make([]byte, length)
	_, err := io.ReadFull(io.NewSectionReader(file, offset, length), content)
	return content, err
}

// IsIncomplete reports whether an error of a reader may go away when the file grows.
func (f Format) IsIncomplete(err error) bool {
	return errors.Is(err, ErrIncomplete) || f == Avro && errors.Is(err, io.ErrUnexpectedEOF)
}

// NeededMemory returns a Limits.Memory that is enough for a file which has exceeded memory, or 0 if that is unknown.
func (f Format) NeededMemory(file io.ReaderAt, size, memory int64) int64 {
	if f == Avro {
		return 0 // most blocks don't state their decoded size
	}

	return parquetread.NeededMemory(file, size, memory)
}

// IsMemoryLimit reports whether a reader has failed because of Limits.Memory.
func IsMemoryLimit(err error) bool {
	return errors.Is(err, parquetread.ErrMemoryLimit) || errors.Is(err, avro.ErrMemoryLimit)
}
