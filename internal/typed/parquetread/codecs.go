package parquetread

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go/format"
	"github.com/pierrec/lz4/v4"
)

const lz4FrameMagic = "\x04\x22\x4d\x18"

var errPageSize = errors.New("its size is not the one in its header")

// decompressor has the state of the codecs, which all columns share.
type decompressor struct {
	stored bytes.Reader
	gzip   gzip.Reader
	brotli *brotli.Reader
	zstd   *zstd.Decoder
}

// decompress fills dst exactly. No codec continues beyond it, whatever src holds.
func (d *decompressor) decompress(codec format.CompressionCodec, dst, src []byte) {
	if len(dst) == 0 {
		return // some writers compress nothing to nothing, which no codec accepts
	}

	d.stored.Reset(src)
	size, err := d.decode(codec, dst[:len(dst):len(dst)], src)
	if err == nil && size != len(dst) {
		err = errPageSize
	}

	if err != nil {
		failDamaged("a page can't be read as %s: %v", codec, err)
	}
}

func (d *decompressor) decode(codec format.CompressionCodec, dst, src []byte) (size int, err error) {
	switch codec {
	case format.Uncompressed:
		copy(dst, src)
		return len(src), nil
	case format.Snappy:
		if size, err = snappy.DecodedLen(src); err == nil && size == len(dst) {
			_, err = snappy.Decode(dst, src)
		}

		return size, err
	case format.Gzip:
		if err := d.gzip.Reset(&d.stored); err != nil {
			return 0, err
		}

		return readStream(dst, &d.gzip)
	case format.Brotli:
		if d.brotli == nil {
			d.brotli = brotli.NewReader(nil)
		}

		if err := d.brotli.Reset(&d.stored); err != nil {
			return 0, err
		}

		return readStream(dst, d.brotli)
	case format.Zstd:
		return d.decodeZstd(dst, src)
	case format.Lz4Raw:
		return lz4.UncompressBlock(src, dst)
	case format.Lz4: // writers have given this name to three formats
		if decodeHadoopLZ4(dst, src) {
			return len(dst), nil
		}

		if bytes.HasPrefix(src, []byte(lz4FrameMagic)) {
			return readStream(dst, lz4.NewReader(&d.stored))
		}

		return lz4.UncompressBlock(src, dst)
	}

	fail(fmt.Errorf("the Parquet file has compression %d, %s, which is not supported (write it with snappy, zstd, gzip, lz4 or brotli)", int(codec), codec))

	return 0, nil
}

func (d *decompressor) decodeZstd(dst, src []byte) (size int, err error) {
	if d.zstd == nil {
		if d.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true)); err != nil {
			return 0, err
		}
	}

	decoded, err := d.zstd.DecodeAll(src, dst[:0])
	copy(dst, decoded) // costs nothing unless the decoder has moved to another buffer

	return len(decoded), err
}

// readStream also reads the end of a stream, where its checksum is.
func readStream(dst []byte, stream io.Reader) (int, error) {
	size, err := io.ReadFull(stream, dst)
	if err != nil {
		return size, err
	}

	extra, err := io.Copy(io.Discard, io.LimitReader(stream, 1))

	return size + int(extra), err
}

// decodeHadoopLZ4 reads frames, each with its decoded size and then blocks with their stored sizes.
func decodeHadoopLZ4(dst, src []byte) bool {
	for leftInFrame := 0; len(src) >= lengthBytes; {
		length := int(binary.BigEndian.Uint32(src))
		if src = src[lengthBytes:]; leftInFrame == 0 {
			leftInFrame = length
			continue
		}

		if uint(length) > uint(len(src)) || uint(leftInFrame) > uint(len(dst)) {
			return false
		}

		size, err := lz4.UncompressBlock(src[:length], dst[:leftInFrame])
		if err != nil {
			return false
		}

		dst, src, leftInFrame = dst[size:], src[length:], leftInFrame-size
	}

	return len(dst) == 0 && len(src) == 0
}

func (d *decompressor) close() {
	if d.zstd != nil {
		d.zstd.Close()
	}
}
