package avro

import (
	"bytes"
	"compress/bzip2"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"

	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/typed/spill"
)

const (
	codecNull    = "null"
	codecDeflate = "deflate"
	codecSnappy  = "snappy"
	codecZstd    = "zstandard"
	codecBzip2   = "bzip2"

	// minZstdWindow is declared by streaming writers, however small the block is.
	minZstdWindow = 8 << 20
)

// decompressor returns ErrMemoryLimit for a block of more than limit bytes, unless spill has room.
type decompressor struct {
	name   string
	limit  int
	spill  *spill.Area
	input  bytes.Reader
	output []byte
	flate  io.Reader
	zstd   *zstd.Decoder
}

func newDecompressor(name string, limit int) (d *decompressor, err error) {
	d = &decompressor{name: name, limit: limit}
	switch name {
	case codecNull, codecSnappy, codecBzip2:
	case codecDeflate:
		d.flate = flate.NewReader(&d.input)
	case codecZstd:
		window := min(max(limit, minZstdWindow), compress.MaxWindow)
		d.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(uint64(window)))
	default:
		err = fmt.Errorf("the Avro file has the unsupported compression %.40q (write it with deflate, snappy, zstandard or bzip2)", name)
	}

	return d, err
}

// decompress returns bytes that are valid until its next call.
func (d *decompressor) decompress(block []byte) ([]byte, error) {
	d.input.Reset(block)

	switch d.name {
	case codecSnappy:
		return d.decodeSnappy(block)
	case codecBzip2:
		return d.readAll(bzip2.NewReader(&d.input))
	case codecDeflate:
		if err := d.flate.(flate.Resetter).Reset(&d.input, nil); err != nil {
			return nil, err
		}

		return d.readAll(d.flate)
	case codecZstd:
		if err := d.zstd.Reset(&d.input); err != nil {
			return nil, err
		}

		return d.readAll(d.zstd)
	}

	return block, nil
}

func (d *decompressor) readAll(stream io.Reader) ([]byte, error) {
	for d.output = d.output[:0]; ; {
		size := len(d.output)
		switch {
		case size < cap(d.output):
		case size <= d.limit:
			d.output = append(make([]byte, 0, min(2*size+64<<10, d.limit+1)), d.output...)
		case int64(size) >= spill.MaxBuffer || !d.growOnDisk(&d.output, min(2*int64(size), spill.MaxBuffer)):
			return nil, ErrMemoryLimit
		}

		n, err := stream.Read(d.output[size:cap(d.output)])
		d.spill.CountWork(int64(n))
		switch d.output = d.output[:size+n]; {
		case errors.Is(err, zstd.ErrWindowSizeExceeded), errors.Is(err, zstd.ErrDecoderSizeExceeded):
			return nil, ErrMemoryLimit
		case err == io.EOF:
			return d.output, nil
		case err != nil:
			return nil, err
		}
	}
}

func (d *decompressor) decodeSnappy(block []byte) ([]byte, error) {
	const maxRatio = 22 // three bytes copy at most 64

	end := max(len(block)-crc32.Size, 0)
	size, err := s2.DecodedLen(block[:end])
	switch {
	case err != nil || size > maxRatio*end:
		return nil, s2.ErrCorrupt
	case size > d.limit && !d.growOnDisk(&d.output, int64(size)):
		return nil, ErrMemoryLimit
	}

	d.output, err = s2.Decode(d.output, block[:end])
	if err == nil && crc32.ChecksumIEEE(d.output) != binary.BigEndian.Uint32(block[end:]) {
		err = errors.New("wrong checksum")
	}

	return d.output, err
}

// growOnDisk gives a buffer a capacity, and keeps its content. It returns false if there is no room.
func (d *decompressor) growOnDisk(buffer *[]byte, capacity int64) bool {
	if capacity <= int64(cap(*buffer)) {
		return true
	}

	larger := d.spill.Take(capacity)
	if larger != nil {
		d.spill.Release(*buffer)
		*buffer = append(larger[:0], *buffer...)
	}

	return larger != nil
}

func (d *decompressor) close() {
	if d.zstd != nil {
		d.zstd.Close()
	}
}

// compressFunc returns a compressed block, in the empty buffer if that is large enough.
type compressFunc func(buffer, block []byte) ([]byte, error)

// newCompressor takes our names of compressions and Avro's, and returns Avro's.
func newCompressor(name string) (string, compressFunc, error) {
	switch name {
	case "none", codecNull:
		return codecNull, func(buffer, block []byte) ([]byte, error) { return append(buffer, block...), nil }, nil
	case codecSnappy:
		return codecSnappy, encodeSnappy, nil
	case "zstd", codecZstd:
		return codecZstd, compress.NewCompressor(compress.Zstd).Convert, nil
	case "", "gzip", codecDeflate: // the only one that all readers must know
		writer, err := flate.NewWriter(nil, flate.BestSpeed)

		return codecDeflate, func(buffer, block []byte) ([]byte, error) {
			output := bytes.NewBuffer(buffer)
			writer.Reset(output)
			_, err := writer.Write(block)
			err = errors.Join(err, writer.Close())

			return output.Bytes(), err
		}, err
	}

	return "", nil, fmt.Errorf("compression %s can't be written to Avro files (use none, gzip, snappy or zstd)", name)
}

func encodeSnappy(buffer, block []byte) ([]byte, error) {
	buffer = slices.Grow(buffer, s2.MaxEncodedLen(len(block))+crc32.Size)
	return binary.BigEndian.AppendUint32(s2.EncodeSnappy(buffer[:cap(buffer)], block), crc32.ChecksumIEEE(block)), nil
}
