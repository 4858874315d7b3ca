package parquetwrite

import (
	"fmt"

	"github.com/klauspost/compress/s2"
	"github.com/parquet-go/parquet-go/compress/gzip"
	"github.com/parquet-go/parquet-go/compress/lz4"
	"github.com/parquet-go/parquet-go/compress/uncompressed"
	"github.com/parquet-go/parquet-go/compress/zstd"
	"github.com/parquet-go/parquet-go/format"
)

type codec interface {
	CompressionCodec() format.CompressionCodec
	// Encode overwrites dst.
	Encode(dst, src []byte) ([]byte, error)
}

// All encoders share these, since they pool their memory.
var (
	gzipCodec = &gzip.Codec{Level: gzip.DefaultCompression}
	zstdCodec = &zstd.Codec{Level: zstd.SpeedDefault}
)

func findCodec(name string) (codec, error) {
	switch name {
	case "", "snappy":
		return fastSnappy{}, nil
	case "none":
		return &uncompressed.Codec{}, nil
	case "gzip":
		return gzipCodec, nil
	case "zstd":
		return zstdCodec, nil
	case "lz4", "lz4_raw":
		return &lz4.Codec{Level: lz4.Fastest}, nil
	}

	return nil, fmt.Errorf("compression: Parquet has no %q (use none, snappy, gzip, zstd or lz4)", name)
}

// fastSnappy uses the fastest level, which the codec of parquet-go doesn't offer.
type fastSnappy struct{}

func (fastSnappy) CompressionCodec() format.CompressionCodec { return format.Snappy }

func (fastSnappy) Encode(dst, src []byte) ([]byte, error) {
	return s2.EncodeSnappy(dst[:cap(dst)], src), nil
}
