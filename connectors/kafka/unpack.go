package kafka

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"runtime"
	"sync"
	"unsafe"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

const (
	// fetchCost is the memory that a reader acquires for a fetch, and for the batches that it makes of it.
	fetchCost = 3 << 20
	// wantedCost is what a fetch should take of that. The rest is for its last record batch, whose size is only
	// known once it is unpacked.
	wantedCost = 2 << 20
	// smallBudget is the size below which a budget has no room for fetches. It then counts only their batches.
	smallBudget = 16 << 20
	// Fetches become smaller if their records compress well, or are tiny. A single record batch may be larger, up to
	// max.message.bytes of the topic.
	minFetchBytes, firstFetchBytes = 16 << 10, 512 << 10
	// decompressBytes bounds a record batch after decompression, unless
	// max_record_bytes is more than half of it.
	decompressBytes = 64 << 20

	decodedRecordBytes = int64(unsafe.Sizeof(kgo.Record{}))
	// minSlab is the fewest records that are allocated together, and minPlainSlab the fewest decompressed bytes.
	minSlab, minPlainSlab = 64, 16 << 10
	// maxScratchBytes is the size above which decompressed bytes aren't worth a copy.
	maxScratchBytes = 2 << 20
)

func unpackLimit(maxRecord int64) int {
	return int(min(max(decompressBytes, 2*maxRecord), math.MaxInt32))
}

// unpackTurns bounds the memory that is in use before its size is known. More readers couldn't work at once anyway.
var unpackTurns = make(chan struct{}, runtime.GOMAXPROCS(0))

// fetched has the records of one fetch, and their memory.
type fetched struct {
	budget  *message.Budget
	records []*kgo.Record
	lease   message.Lease
	copied  []byte // of the response, if records may refer to it
	slabs   [][]kgo.Record
	plain   [][]byte // slabs with the decompressed record batches, to which the records refer

	// These describe the record batches that were unpacked.
	decompressor       kgo.Decompressor
	cost, packed       int64
	largestPackedBatch int64
}

var errEnough = errors.New("the fetch has used its memory")

// Decompress implements kgo.Decompressor. Once the memory is used, it leaves the other batches to the next fetch.
func (f *fetched) Decompress(packed []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if f.cost >= wantedCost {
		return nil, errEnough
	}

	scratch, err := f.decompressor.Decompress(packed, codec)
	if err != nil || f.budget == nil || cap(scratch) > maxScratchBytes {
		return scratch, err
	}

	defer scratchPool{}.PutDecompressBytes(scratch)
	return append(carve(f.budget, &f.plain, len(scratch), minPlainSlab), scratch...), nil
}

// scratchPool lends a decompressor the memory for a result whose size nobody knows yet. The result belongs to the
// caller of Decompress, who puts it back once it has a copy.
type scratchPool struct{}

var scratches = sync.Pool{New: func() any { return new([]byte) }}

// GetDecompressBytes implements kgo.PoolDecompressBytes.
func (scratchPool) GetDecompressBytes([]byte, kgo.CompressionCodecType) []byte {
	return *scratches.Get().(*[]byte)
}

// PutDecompressBytes implements kgo.PoolDecompressBytes.
func (scratchPool) PutDecompressBytes(scratch []byte) { scratches.Put(&scratch) }

// countBatch counts the bytes twice, since they are copied into batches.
func (f *fetched) countBatch(batch kgo.FetchBatchMetrics) {
	if batch.UncompressedBytes == batch.CompressedBytes && batch.NumRecords == 0 {
		return // it wasn't unpacked
	}

	packed := int64(batch.CompressedBytes) + batchHeaderBytes
	f.cost += 2*int64(batch.UncompressedBytes) + decodedRecordBytes*int64(batch.NumRecords)
	f.packed, f.largestPackedBatch = f.packed+packed, max(f.largestPackedBatch, packed)
}

// GetRecords implements kgo.PoolRecords. Without it, each record would be garbage.
func (f *fetched) GetRecords(n int) []kgo.Record { return carve(f.budget, &f.slabs, n, minSlab) }

// carve returns an empty slice with room for n elements from the last slab, or from a new one. Slabs grow to 16 times
// the size of the first.
func carve[T any](budget *message.Budget, slabs *[][]T, n, firstSize int) []T {
	last := len(*slabs) - 1
	if last < 0 || cap((*slabs)[last])-len((*slabs)[last]) < n {
		*slabs, last = append(*slabs, message.Grow[T](budget, nil, max(n, firstSize<<min(len(*slabs), 4)))), last+1
	}

	slab := (*slabs)[last]
	(*slabs)[last] = slab[:len(slab)+n]
	return slab[len(slab) : len(slab) : len(slab)+n]
}

// PutRecords implements kgo.PoolRecords. dropFetched recycles all slabs at once.
func (*fetched) PutRecords([]kgo.Record) {}

// dropFetched frees the records of the last fetch.
func (r *reader) dropFetched() {
	for _, slab := range r.fetched.slabs {
		clear(slab)
		message.Recycle(r.claim.Budget, slab)
	}

	for _, slab := range r.fetched.plain {
		message.Recycle(r.claim.Budget, slab)
	}

	message.Recycle(r.claim.Budget, r.fetched.copied)
	r.fetched.lease.Release()
	r.fetched, r.at = fetched{}, 0
}

// unpack decodes an answer. If the records need more memory than there is, it drops them, and the next fetch waits
// for enough.
func (r *reader) unpack(got *answer) {
	r.fetched = fetched{budget: r.claim.Budget, lease: got.lease}
	if got.isCopy {
		r.fetched.copied = got.RecordBatches
	}

	result, next := r.decode(got)
	r.adjustFetch(len(got.RecordBatches) > 0 && next == r.fetch.offset)
	if !r.fetched.payCost() {
		r.dropFetched()
		return
	}

	r.fetched.records, r.fetch.offset = result.Records, next
	if isUnpackFailure(result.Err, got.RecordBatches) {
		r.failed = r.explainUnpackError(result.Err)
	}
}

// isUnpackFailure is false if the fetch has used its memory, or if the broker has cut off its first record batch.
// The next fetch then continues, or asks for more.
func isUnpackFailure(err error, batches []byte) bool {
	if err == nil || errors.Is(err, errEnough) {
		return false
	}

	const beforeBody = batchLengthAt + 4
	isCut := len(batches) > 0 && (len(batches) < beforeBody || int64(binary.BigEndian.Uint32(batches[batchLengthAt:])) > int64(len(batches)-beforeBody))
	return !isCut || len(batches) >= maxBatchBytes
}

// decode makes one call for all record batches, since only that tells aborted transactions from later ones.
func (r *reader) decode(got *answer) (result kgo.FetchPartition, next int64) {
	unpackTurns <- struct{}{}
	defer func() { <-unpackTurns }()

	r.fetched.decompressor, _ = r.fetch.lanes.quickClient.OptValue(kgo.WithDecompressor).(kgo.Decompressor)
	return kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
		Topic: r.name, Partition: r.partition, Offset: r.fetch.offset,
		IsolationLevel: r.source.settings.isolation, Pools: []kgo.Pool{&r.fetched},
		KeepControlRecords: true, // transaction markers have offsets after the last record
	}, &got.FetchResponseTopicPartition, &r.fetched, r.fetched.countBatch)
}

// fetchShare returns what a fetch acquires of its cost.
func fetchShare(budget *message.Budget, cost int64) int64 {
	if budget.Size() < smallBudget {
		return min(cost, budget.Size()/4, batchBytes)
	}

	return min(cost, budget.Size())
}

// payCost gives the lease the size of the cost, without waiting.
func (f *fetched) payCost() bool {
	missing := fetchShare(f.budget, f.cost) - f.lease.Bytes()
	if f.budget.Size() < smallBudget {
		missing = -f.lease.Bytes() // each batch acquires its own
	}

	if missing <= 0 {
		surplus := f.lease.Split(-missing)
		surplus.Release()
		return true
	}

	more, ok := f.budget.TryAcquire(missing)
	f.lease.Join(more)
	return ok
}

// adjustFetch sizes the next fetch by the last one. isCut means that the answer had only a part of a record batch.
func (r *reader) adjustFetch(isCut bool) {
	last := &r.fetched
	size := int64(r.fetch.maxBytes)
	switch {
	case last.cost > 0:
		size = max(minFetchBytes, wantedCost*last.packed/last.cost, last.largestPackedBatch*9/8)
		r.fetch.cost = max(fetchCost, last.cost*9/8)
	case isCut:
		size *= 2
	}

	r.fetch.maxBytes = int32(min(size, maxBatchBytes))
}

func (r *reader) explainUnpackError(err error) error {
	large, ok := errors.AsType[*kgo.ErrDecompressTooLarge](err)
	if !ok {
		return r.explainFetchError(err)
	}

	return r.wrapError("fetch", &connectors.Error{
		Class: connectors.ClassData,
		Err:   fmt.Errorf("the records at offsets %d to %d were compressed together and unpack to more than %d bytes", large.Offset, large.NextOffset-1, unpackLimit(r.source.spec.MaxRecordBytes)),
		Hint:  "up to twice max_record_bytes is unpacked, if that is more",
	})
}
