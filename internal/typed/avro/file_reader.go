package avro

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/spill"
	"github.com/mqbridge/mqb/message"
)

// ErrMemoryLimit says that the schema or a block of a file is too large for Options.MaxMemory.
var ErrMemoryLimit = errors.New("it needs more memory than the limit allows")

const defaultMaxMemory = 1 << 30

// Options say how a container file is read.
type Options struct {
	// MaxMemory bounds the buffers; 0 means 1 GiB. A block may have a quarter of it, since it is held
	// compressed, in the decompressor's window, and twice while its buffer grows.
	MaxMemory int64
	// Spill takes larger blocks. It may be nil, and must outlive the reader.
	Spill *spill.Area
	// MaxRecordBytes limits the JSON of a record; 0 means 64 MiB. A larger one is a *typed.RecordError.
	MaxRecordBytes int
	// Reader is the schema that records are resolved to. nil means that of the file.
	Reader *Schema
}

type fileReader struct {
	file           window
	header         *Header
	plan           *node
	table          *message.Table
	decompressor   *decompressor
	decoder        decoder
	maxRecordBytes int

	block     frame
	records   []byte // the rest of the block
	remaining int64  // how many records that is
	record    int64  // the number of the next one
	err       error
}

// OpenFile returns a reader that begins at a place of a container file.
func OpenFile(file io.ReaderAt, size int64, at typed.Place, options Options) (_ typed.FileReader, err error) {
	r := &fileReader{file: window{file: file, size: size}, maxRecordBytes: cmp.Or(options.MaxRecordBytes, maxMessageBytes)}
	maxMemory := cmp.Or(options.MaxMemory, defaultMaxMemory)
	if r.header, err = readHeader(&r.file, maxMemory); err != nil {
		return nil, err
	}

	schema := cmp.Or(options.Reader, r.header.Schema)
	if r.plan, err = resolve(r.header.Schema, schema); err != nil {
		return nil, err
	}

	if r.decompressor, err = newDecompressor(r.header.Compression, int(maxMemory/4)); err != nil {
		return nil, err
	}

	r.decompressor.spill = options.Spill
	r.table, r.block.end, r.decoder = schema.table, r.header.Size, schema.newDecoder()
	if err := r.seek(at); err != nil {
		r.Close()
		return nil, fmt.Errorf("resume after record %d of the Avro file: %w", at.Record, err)
	}

	return r, nil
}

func (r *fileReader) Table() *message.Table { return r.table }

func (r *fileReader) Close() { r.decompressor.close() }

func (r *fileReader) Next(dst []byte) ([]byte, error) {
	for r.err == nil && r.remaining == 0 {
		if r.block.end == r.file.size {
			return dst, io.EOF
		}

		if err := r.loadBlock(r.block.end); err != nil {
			r.err = fmt.Errorf("the Avro block at byte %d: %w", r.block.end, err)
		}
	}

	if r.err != nil {
		return dst, r.err
	}

	out, size, err := r.decoder.decode(dst, r.records, r.plan, r.maxRecordBytes)
	if err != nil {
		size, _ = r.measure(r.records, 1) // loadBlock has checked it
		err = &typed.RecordError{Err: err}
	}

	r.records = r.records[size:]
	r.remaining--
	r.record++

	return out, err
}

// frame is the place of a block in its file.
type frame struct {
	start, dataStart, end int64
	count                 int64
}

func (r *fileReader) readFrame(start int64) (frame, error) {
	data, err := r.file.read(start, min(2*binary.MaxVarintLen64, r.file.size-start))
	if err != nil {
		return frame{}, err
	}

	in := cursor{data: data}
	count, size := in.readLong(), in.readLong()
	dataStart := start + int64(in.at)

	switch {
	case errors.Is(in.err, errBadNumber) || count < 0 || size < 0:
		return frame{}, errors.New("it is damaged: its count or size is invalid")
	case in.err != nil || size > r.file.size-dataStart-syncBytes:
		return frame{}, fmt.Errorf("the file ends inside it: %w", io.ErrUnexpectedEOF)
	case count > maxEmptyItems && r.header.Schema.root.isEmpty:
		return frame{}, fmt.Errorf("it has more than %d records that take no bytes", maxEmptyItems)
	}

	return frame{start: start, dataStart: dataStart, end: dataStart + size + syncBytes, count: count}, nil
}

// loadBlock checks a whole block first. Most have no checksum, and damage would shift values into other fields.
func (r *fileReader) loadBlock(start int64) error {
	block, err := r.readFrame(start)
	if err != nil {
		return err
	}

	if size := block.end - block.dataStart; size-syncBytes > int64(r.decompressor.limit) && !r.decompressor.growOnDisk(&r.file.buffer, size) {
		return r.blockTooLarge()
	}

	data, err := r.file.read(block.dataStart, block.end-block.dataStart)
	if err != nil {
		return err
	}

	data, ok := bytes.CutSuffix(data, r.header.Sync[:])
	if !ok {
		return errors.New("it is damaged: it doesn't end with the file's sync marker")
	}

	switch data, err = r.decompressor.decompress(data); {
	case errors.Is(err, ErrMemoryLimit):
		return r.blockTooLarge()
	case err != nil:
		return fmt.Errorf("it is damaged: %s: %v", r.header.Compression, err)
	}

	switch size, err := r.measure(data, block.count); {
	case errors.Is(err, errTooDeep):
		return err
	case err != nil || size < len(data):
		return errors.New("it is damaged: its records don't match its size and the schema")
	}

	r.block, r.records, r.remaining = block, data, block.count

	return nil
}

func (r *fileReader) blockTooLarge() error {
	return fmt.Errorf("%w: a block may have %d bytes (write the file with smaller blocks)", ErrMemoryLimit, r.decompressor.limit)
}

// measure returns the size of the first count records in data.
func (r *fileReader) measure(data []byte, count int64) (int, error) {
	in := cursor{data: data}
	for ; count > 0 && in.err == nil; count-- {
		in.skip(r.header.Schema.root)
	}

	return in.at, in.err
}
