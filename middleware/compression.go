package middleware

import (
	"context"
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/route"
)

func compressionType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "compression",
			NewConfig: func() any { return new(CompressionConfig) },
			Capabilities: func(config any) route.MiddlewareCapabilities {
				c := route.MiddlewareCapabilities{Shape: route.ShapeMap, Edits: true, OnDLQ: true, ReplaySame: true, Binary: config.(*CompressionConfig).Algorithm != "none", Pure: true}
				if config.(*CompressionConfig).OnError == compressionDrop {
					c.Shape, c.Drops = route.ShapeDrop, true
				}

				return c
			},
			Input: true, Output: true,
		},
		NeedsPayload: func(config any) bool { return config.(*CompressionConfig).Algorithm != "none" },
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			c, stop := config.(*CompressionConfig), site.OnError == route.OnErrorStop
			if c.Algorithm == "none" {
				return connectors.StageFunc(func() connectors.Middleware { return noCompression{} }), nil
			}

			return connectors.StageFunc(func() connectors.Middleware { return newCompression(c, stop) }), nil
		},
	}
}

// The values of on_error.
const (
	compressionFail = "fail"
	compressionDrop = "drop"
)

// CompressionConfig configures compression.
type CompressionConfig struct {
	Algorithm       string      `yaml:"algorithm" default:"zstd" enum:"zstd|gzip|lz4|none" doc:"Compression format. none does not change payloads."`
	MaxDecompressed route.Bytes `yaml:"max_decompressed_bytes" default:"16MiB" min:"1" max:"1GiB" doc:"Maximum size of a payload after decompression. It protects the node from decompression bombs."`
	OnError         string      `yaml:"on_error" default:"fail" enum:"fail|drop" doc:"If a payload cannot be decompressed. fail: the route's on_error applies. drop: skip and count the message."`

	side route.Side
}

// Summary implements route.Summarizer.
func (*CompressionConfig) Summary() string {
	return "Decompresses payloads on an input and compresses them on an output. Each payload is compressed separately, and standard tools can read it. Kafka tombstones do not change."
}

// Validate checks the configuration.
func (c *CompressionConfig) Validate(side route.Side) []error {
	c.side = side
	return nil
}

// maxBatchBytes bounds the results of a batch that can't be passed on in portions, see package growth.
const maxBatchBytes = 256 << 20

// noCompression passes batches on.
type noCompression struct{}

func (noCompression) Process(context.Context, *message.Batch) error { return nil }
func (noCompression) Close() error                                  { return nil }

// compression is used by one worker.
type compression struct {
	growth.Meter
	converter  compress.Converter
	decompress bool
	drop, stop bool
	spare      []byte // the second arena, see message.Batch.Rewrite
}

func newCompression(c *CompressionConfig, stop bool) *compression {
	m := &compression{decompress: c.side == route.Input, drop: c.OnError == compressionDrop, stop: stop}
	if m.decompress {
		m.converter = compress.NewDecompressor(compress.Codec(c.Algorithm), int(c.MaxDecompressed))
	} else {
		m.converter = compress.NewCompressor(compress.Codec(c.Algorithm))
	}

	return m
}

// Process converts each payload. If one cannot be converted, it keeps its original
// bytes for the dlq.
func (m *compression) Process(_ context.Context, b *message.Batch) error {
	var bad connectors.RowsError
	tooMuch := false
	m.spare = b.Rewrite(m.spare, func(dst []byte, i int) []byte {
		src := b.Payload(i)
		tooMuch = tooMuch || len(dst) > maxBatchBytes
		if len(bad.Rows) > 0 && m.stop && !m.drop || tooMuch || m.Postpones(b, i, len(dst)) {
			return append(dst, src...)
		}

		dst, err := m.converter.Convert(dst, src)
		if err != nil {
			bad.Add(i, fmt.Errorf("compression: a payload of %d bytes: %w", len(src), err))
			dst = append(dst, src...)
		}

		return dst
	})
	growth.Trim(&m.spare)

	switch {
	case tooMuch:
		return connectors.Permanent(fmt.Errorf("compression: the %d payloads of a batch become more than %d MiB", b.Len(), maxBatchBytes>>20), "a smaller batch_size, or a smaller max_decompressed_bytes if they are bombs")
	case len(bad.Rows) == 0:
		return nil
	case !m.drop:
		return &bad
	}

	jsonfield.DropRefused(b, bad.Rows)
	return nil
}

// Close frees the codec.
func (m *compression) Close() error {
	m.converter.Close()
	return nil
}
