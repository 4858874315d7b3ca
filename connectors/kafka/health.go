package kafka

import (
	"errors"
	"math"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	dial "github.com/mqbridge/mqb/internal/dial/kafka"
)

const (
	// fetchBytes is the maximum size of a fetch. A reader holds at most two: the
	// current one and the next one (invariant 8). A single record batch may be larger,
	// up to max.message.bytes of the topic.
	fetchBytes = 512 << 10
	// unpackedBytes is the target size of a fetch after decompression. If records
	// compress well, fetches become smaller, down to minFetchBytes.
	unpackedBytes = 1 << 20
	minFetchBytes = 16 << 10
	// fetchWait is how long a broker waits for records before it answers a fetch.
	fetchWait = 500 * time.Millisecond
	// decompressBytes bounds a record batch after decompression, unless
	// max_record_bytes is more than half of it.
	decompressBytes = 64 << 20
)

// fetchOptions returns the options for the client of one reader. It reads one partition
// from an offset, without a group. With a separate client, a reader that pauses does
// not stop the fetches of others.
func fetchOptions(e *endpoint, maxRecord int64, partition int32, from position, h *health) (*kgo.Client, error) {
	return dial.Client(e.settings.dial,
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{e.config.Topic: {
			partition: kgo.NoResetOffset().At(from.offset).WithEpoch(from.epoch),
		}}),
		// If the log lacks a position, return an error. Never resume at another
		// position (invariant 10).
		kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.FetchIsolationLevel(e.settings.isolation),
		// Transaction markers have offsets after the last record.
		kgo.KeepControlRecords(),
		kgo.FetchMaxBytes(fetchBytes),
		kgo.FetchMaxPartitionBytes(fetchBytes),
		kgo.FetchMaxWait(fetchWait),
		kgo.MaxDecompressBatchBytes(unpackLimit(maxRecord)),
		kgo.WithPools(&slabs{}),
		kgo.WithHooks(h),
	)
}

func unpackLimit(maxRecord int64) int {
	return int(min(max(decompressBytes, 2*maxRecord), math.MaxInt32))
}

// health monitors the connections of a client, because kgo retries forever without an
// error. It also measures the compression of fetches. Safe for concurrent use.
type health struct {
	failing atomic.Pointer[failure] // nil after an answer

	packed, unpacked atomic.Int64 // bytes of the batches since the last resize
}

type failure struct {
	since time.Time
	err   error
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (h *health) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if err != nil {
		h.fail(err)
	}
}

// OnBrokerDisconnect implements kgo.HookBrokerDisconnect. If the connection was only
// idle, a response on a new one clears the failure.
func (h *health) OnBrokerDisconnect(kgo.BrokerMetadata, net.Conn) { h.fail(errDisconnected) }

var errDisconnected = errors.New("the connection was closed, and reconnecting failed")

// OnBrokerE2E implements kgo.HookBrokerE2E. Only a response proves that a broker works:
// a frozen one still accepts connections. Responses before the login do not count.
func (h *health) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e2e kgo.BrokerE2E) {
	if err := e2e.Err(); err != nil {
		h.fail(err)
		return
	}

	switch kmsg.Key(key) {
	case kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate:
		return
	}

	h.startWaiting()
}

// startWaiting clears the failure after a response, or before a new request.
func (h *health) startWaiting() {
	if h.failing.Load() != nil {
		h.failing.Store(nil)
	}
}

// OnFetchBatchRead implements kgo.HookFetchBatchRead.
func (h *health) OnFetchBatchRead(_ kgo.BrokerMetadata, _ string, _ int32, m kgo.FetchBatchMetrics) {
	h.packed.Add(int64(m.CompressedBytes))
	h.unpacked.Add(int64(m.UncompressedBytes))
}

// fetchSize returns the size of the next fetch, based on the compression of the last
// ones. ok is false if nothing was fetched since the last call.
func (h *health) fetchSize() (n int64, ok bool) {
	packed, unpacked := h.packed.Swap(0), h.unpacked.Swap(0)
	if packed == 0 || unpacked == 0 {
		return 0, false
	}

	return min(fetchBytes, max(minFetchBytes, unpackedBytes*packed/unpacked)), true
}

func (h *health) fail(err error) {
	h.failing.CompareAndSwap(nil, &failure{since: time.Now(), err: err})
}

// unreachable returns the first error since the last response, if that was more than d
// ago.
func (h *health) unreachable(d time.Duration) error {
	if f := h.failing.Load(); f != nil && time.Since(f.since) > d {
		return f.err
	}

	return nil
}

// slabs reuses the memory of decoded record batches, which would otherwise be garbage
// of 150 bytes per record. It keeps the memory of one fetch at most. Safe for
// concurrent use.
type slabs struct {
	mu        sync.Mutex
	records   [][]kgo.Record
	kept      int // records in slabs
	bytes     [][]byte
	keptBytes int
}

const (
	maxSlabs       = 128
	maxSlabRecords = 8 << 10
	maxKeptBytes   = 2 * unpackedBytes
)

// GetRecords implements kgo.PoolRecords.
func (s *slabs) GetRecords(n int) []kgo.Record {
	s.mu.Lock()
	defer s.mu.Unlock()

	// Drop the slabs that are too small, or they would fill the pool for good.
	for len(s.records) > 0 {
		slab := pop(&s.records)
		if s.kept -= cap(slab); cap(slab) >= n {
			return slab[:0]
		}
	}

	return make([]kgo.Record, 0, n+n/8)
}

func pop[T any](stack *[]T) T {
	last := len(*stack) - 1
	top := (*stack)[last]
	*stack = slices.Delete(*stack, last, last+1)
	return top
}

// PutRecords implements kgo.PoolRecords.
func (s *slabs) PutRecords(r []kgo.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.records) < maxSlabs && s.kept+cap(r) <= maxSlabRecords {
		s.records = append(s.records, r)
		s.kept += cap(r)
	}
}

// GetDecompressBytes implements kgo.PoolDecompressBytes.
func (s *slabs) GetDecompressBytes([]byte, kgo.CompressionCodecType) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.bytes) > 0 {
		b := pop(&s.bytes)
		s.keptBytes -= cap(b)
		return b
	}

	return nil
}

// PutDecompressBytes implements kgo.PoolDecompressBytes.
func (s *slabs) PutDecompressBytes(b []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.bytes) < maxSlabs && s.keptBytes+cap(b) <= maxKeptBytes {
		s.keptBytes += cap(b)
		s.bytes = append(s.bytes, b)
	}
}
