package kafka

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/kafka/kafkatopic"
)

// compressedRuns has the runKey of each faithful copy whose reader has met a compressed batch. Its writers look it up
// here, since metadata would also reach steps and other outputs.
var compressedRuns sync.Map

// runKey is equal for the reader and the writers of a run.
func runKey(claim connectors.Claim) any { return [2]string{claim.Run, claim.Partition.ID} }

func (r *reader) noteCompressed() {
	key := runKey(r.claim)
	r.hasCompressed = true
	compressedRuns.Store(key, r)
	context.AfterFunc(r.life, func() { compressedRuns.CompareAndDelete(key, r) })
}

// noteCompression looks for the signs that a record needs more room in its copy than in its source. It keeps topic
// up to date.
func (w *writer) noteCompression(r *kgo.Record, topic *topicSettings, hasCompressedSource bool) {
	s := w.sink
	if hasCompressedSource && !topic.hasCompressedSource {
		*topic = s.topics.update(r.Topic, func(t *topicSettings) { t.hasCompressedSource = true })
		s.warnOfInflation(r.Topic, *topic, w.log)
	}

	if !s.compressesOversized() || !topic.hasOversized && wireSize(r) <= topic.sendLimit() {
		return
	}

	w.limitGroups(topic.sendLimit())
	lowerTo(&s.compressor.limit, topic.sendLimit())
	if !topic.hasOversized {
		*topic = s.topics.update(r.Topic, func(t *topicSettings) { t.hasOversized = true })
		s.compressor.topics.Add(1)
		w.log.Warn("kafka: a record reaches max.message.bytes of its topic, so such records are sent compressed (set compression.type in producer_options to compress all)", "topic", r.Topic)
	}
}

// warnOfInflation warns if a limit in bytes makes a topic keep fewer records than its source, which compresses them.
func (s *sink) warnOfInflation(name string, topic topicSettings, log *slog.Logger) {
	text, limit := "", topic.config.Retains(kafkatopic.RetentionBytes)
	if topic.hasCompressedSource && limit < math.MaxInt64 && !topic.config.Compresses(s.settings.isCompressed()) {
		advice := "set compression.type in producer_options, for example to zstd"
		if !topic.config.Compresses(true) {
			advice = "set compression.type of the topic, for example to zstd"
		}

		text = fmt.Sprintf("kafka: topic %s may lose records that its source has: it stores compressed batches uncompressed, so it reaches retention.bytes %d sooner (%s)", name, limit, advice)
	}

	s.watcher.warnOfChange(log, copiedTopic{target: name}, "compression", text)
}

// compressesOversized reports whether the output compresses the records that don't fit otherwise. Their source may
// have accepted them compressed. The options of the user come first.
func (s *sink) compressesOversized() bool {
	return s.isFaithful && s.settings.codec == "" && s.settings.batchBytes == 0
}

// sparingCompressor only compresses the batches that would be too large. Safe for concurrent use.
type sparingCompressor struct {
	// limit is the lowest one of the topics that have had oversized records, or 0. A compressor isn't told the topic.
	limit atomic.Int64
	// topics counts these topics.
	topics atomic.Int64
}

// The client's own zstd looks back only 64 KiB, while other producers find repeats that are far apart.
var (
	gzipCompressor, _ = kgo.DefaultCompressor(kgo.GzipCompression().WithLevel(gzip.BestCompression))
	zstdEncoder       = sync.OnceValues(func() (*zstd.Encoder, error) { return zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1)) })
)

// Compress implements kgo.Compressor. The client sends a batch as it is if the result is nil.
func (c *sparingCompressor) Compress(dst *bytes.Buffer, batch []byte, flags ...kgo.CompressFlag) (packed []byte, codec kgo.CompressionCodecType) {
	room := int(c.limit.Load()) - batchHeaderBytes
	if room < 0 || len(batch) <= room {
		return nil, kgo.CodecNone
	}

	// All brokers and consumers know gzip.
	if packed, codec = gzipCompressor.Compress(dst, batch); len(packed) <= room || slices.Contains(flags, kgo.CompressDisableZstd) {
		return packed, codec
	}

	if encoder, err := zstdEncoder(); err == nil {
		return encoder.EncodeAll(batch, packed[:0]), kgo.CodecZstd
	}

	return packed, codec
}
