package container

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/mqbridge/mqb/internal/typed/avro"
)

// avroCopier writes the blocks of several files under one header.
type avroCopier struct {
	out    io.Writer
	header *avro.Header
}

// newAvroCopier begins a file like model. If base is alike, its header stays, with its metadata.
func newAvroCopier(out io.Writer, model, base *io.SectionReader) (copier, error) {
	header, err := avro.ReadHeader(model, model.Size())
	if err != nil {
		return nil, err
	}

	c := &avroCopier{out: out, header: header}
	if existing, err := avro.ReadHeader(base, base.Size()); err == nil && c.matches(existing) {
		c.header, model = existing, base
	}

	_, err = io.Copy(out, io.NewSectionReader(model, 0, c.header.Size))
	return c, err
}

func (c *avroCopier) matches(header *avro.Header) bool {
	return header.Compression == c.header.Compression && header.Schema.String() == c.header.Schema.String()
}

// plan copies all records or none. A small block costs only 18 bytes.
func (c *avroCopier) plan(file segmentFile, _ bool) (int64, func() error, error) {
	header, err := avro.ReadHeader(file, file.Size())
	if err != nil || file.keep != allRecords || !c.matches(header) {
		return 0, nil, err
	}

	return allRecords, func() error { return copyBlocks(c.out, file.SectionReader, header, c.header.Sync[:]) }, nil
}

func (*avroCopier) finish() error { return nil }

// copyBlocks copies the blocks of a file, and ends each with another marker.
func copyBlocks(out io.Writer, file *io.SectionReader, header *avro.Header, marker []byte) error {
	in := bufio.NewReaderSize(io.NewSectionReader(file, header.Size, file.Size()-header.Size), int(min(file.Size(), 256<<10)))
	for number := 1; ; number++ {
		if _, err := in.Peek(1); errors.Is(err, io.EOF) {
			return nil
		}

		err := copyBlock(out, in, header)
		if err == nil {
			_, err = out.Write(marker)
		}

		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return ErrIncomplete
		} else if err != nil {
			return fmt.Errorf("block %d: %w", number, err)
		}
	}
}

func copyBlock(out io.Writer, in *bufio.Reader, header *avro.Header) error {
	records, recordsErr := binary.ReadVarint(in)
	size, sizeErr := binary.ReadVarint(in)
	if err := errors.Join(recordsErr, sizeErr); err != nil {
		return err
	}

	if _, err := out.Write(binary.AppendVarint(binary.AppendVarint(nil, records), size)); err != nil {
		return err
	}

	if _, err := io.CopyN(out, in, size); err != nil {
		return err
	}

	var marker [len(header.Sync)]byte
	if _, err := io.ReadFull(in, marker[:]); err != nil || marker == header.Sync {
		return err
	}

	return errors.New("it is damaged")
}
