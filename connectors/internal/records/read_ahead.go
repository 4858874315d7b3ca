package records

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records/content"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/message"
)

// MinReadAhead is how many bytes must be left in a file to start reading ahead.
const minReadAhead = 1 << 20

// readAhead decodes the blocks of one file on several goroutines and returns their batches in file
// order.
//
// It guesses where records begin, and the reader verifies the guess. A block is cut after what looks
// like the end of a record. A worker decodes the regular records at its beginning. The batch counts
// only if the reader arrives exactly at the beginning of the block.
//
// Everything irregular is left to the recordReader, such as a bad record, a huge one, or a block
// that was cut in the wrong place. So records, numbers and errors are the same as without reading
// ahead. A wrong guess only costs time.
//
// Reading ahead takes memory only while there is plenty (invariant 8). Without it the workers end,
// and the reader continues alone.
type readAhead struct {
	content    content.Reader
	pool       *message.Pool
	decoder    blockDecoder
	blockBytes *atomic.Int64  // size of the next block
	jobs       chan *blockJob // in file order; closed after the last one
	cancel     context.CancelFunc
	ctx        context.Context
	workers    sync.WaitGroup
	panicked   atomic.Pointer[error] // outside of a job
	lease      message.Lease         // for the workers' own buffers

	mu       sync.Mutex // held while a block is cut, to keep the order
	offset   int64      // where the next block begins
	finished bool
}

// aheadState is the part of a reader that reads ahead.
type aheadState struct {
	running   *readAhead // nil while nothing is read ahead
	next      *blockJob  // taken from running, but not delivered yet
	blockEnd  int64      // the recordReader stops here, where the next block begins; 0 means no limit
	notBefore int64      // reading ahead doesn't start before this offset
}

// blockEstimate is what updateEstimate has learned from earlier batches.
type blockEstimate struct {
	blockBytes  atomic.Int64 // input for one batch
	recordBytes float64      // input for one record
	growth      float64      // bytes in the arena for each byte of input
	fill        float64      // how much of a batch a block should fill
}

// blockDecoder decodes whole records. Several goroutines use it at a time.
type blockDecoder interface {
	// inPlace reports whether payloads stay where they are. Then a block is read into the
	// batch's arena.
	inPlace() bool
	// cutBlock returns how many bytes of block are whole records, as far as it can tell.
	cutBlock(block []byte) int
	// decodeBlock appends the regular records at the beginning of block, and returns the bytes
	// that they took. base is the offset of block in the content. The records are numbered from
	// 0.
	decodeBlock(b *message.Batch, block []byte, base int64) int
}

// blockJob is a block that is decoded into a batch.
type blockJob struct {
	start, end int64 // of the block
	decodedEnd int64 // where the records in the batch end
	batch      *message.Batch
	panicked   error
	done       chan struct{}
}

func readAheadWorkers() int { return min(runtime.GOMAXPROCS(0), 4) }

// newReadAhead starts reading ahead at the reader's position. Without memory for it, it returns
// nil.
func newReadAhead(life context.Context, r *Reader, d blockDecoder) *readAhead {
	workers := readAheadWorkers()
	a := &readAhead{content: r.content, pool: r.pool, decoder: d, blockBytes: &r.estimate.blockBytes, offset: r.position.Offset, jobs: make(chan *blockJob, 2*workers)}
	if !d.inPlace() {
		var ok bool
		if a.lease, ok = r.budget.TryReadAhead(int64(workers) * disk.BlockBytes); !ok {
			return nil
		}
	}

	a.ctx, a.cancel = context.WithCancel(life)
	for range workers {
		a.workers.Add(1)
		go a.runWorker()
	}

	go func() {
		a.workers.Wait()
		close(a.jobs)
	}()
	return a
}

func (a *readAhead) runWorker() {
	defer a.workers.Done()
	defer panics.Recover(func(bug error) { a.panicked.Store(&bug) })

	var own []byte
	for {
		j, block := a.nextJob(&own)
		if j == nil {
			return
		}

		a.decodeJob(j, block)
	}
}

// decodeJob decodes a block. It catches a panic, so that the reader can raise it on its own
// goroutine.
func (a *readAhead) decodeJob(j *blockJob, block []byte) {
	defer close(j.done)
	defer panics.Recover(func(bug error) { j.panicked = bug })

	n := a.decoder.decodeBlock(j.batch, block, j.start)
	j.batch.Read = j.batch.Len()
	j.decodedEnd = j.start + int64(n)
}

// nextJob cuts a block. It returns nil if there is no memory, no other whole block, or an error.
// The reader runs into that error itself.
func (a *readAhead) nextJob(own *[]byte) (*blockJob, []byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.finished {
		return nil, nil
	}

	a.finished = true // until a block is cut
	b, ok := a.pool.TryGet()
	if !ok {
		return nil, nil
	}

	size := int(a.blockBytes.Load())
	var block []byte
	if a.decoder.inPlace() {
		b.Arena = b.Arena[:min(size, cap(b.Arena))]
		block = b.Arena
	} else {
		if len(*own) < size {
			*own = make([]byte, size+size/8)
		}

		block = (*own)[:size]
	}

	n, end, err := a.content.ReadAt(a.ctx, block, a.offset)
	cut := 0
	if err == nil && !end {
		cut = a.decoder.cutBlock(block[:n])
	}

	if cut == 0 {
		b.Release()
		return nil, nil
	}

	j := &blockJob{start: a.offset, end: a.offset + int64(cut), batch: b, done: make(chan struct{})}
	select {
	case a.jobs <- j:
	case <-a.ctx.Done():
		b.Release()
		return nil, nil
	}

	a.offset, a.finished = j.end, false
	return j, block[:cut]
}

// stop ends the workers, waits for them and releases their batches.
func (a *readAhead) stop() {
	a.cancel()
	for j := range a.jobs {
		<-j.done
		j.batch.Release()
	}

	a.lease.Release()
}

// takeReadAhead returns the batch of the next block, if it was read ahead and begins at the
// reader's position. nil means that the recordReader reads the next record.
func (r *Reader) takeReadAhead(ctx context.Context) (*message.Batch, error) {
	if r.position.Offset < r.ahead.blockEnd {
		return nil, nil // the rest of a block
	}

	r.ahead.blockEnd = 0
	if r.ahead.running == nil && !r.startReadAhead() {
		return nil, nil
	}

	for {
		j := r.ahead.next
		r.ahead.next = nil
		if j == nil {
			var ok bool
			select {
			case j, ok = <-r.ahead.running.jobs:
			case <-ctx.Done():
				return nil, ctx.Err()
			}

			if !ok {
				if bug := r.ahead.running.panicked.Load(); bug != nil {
					panics.Continue(*bug)
				}

				r.stopReadAhead()
				return nil, nil
			}
		}

		select {
		case <-j.done:
		case <-ctx.Done():
			r.ahead.next = j
			return nil, ctx.Err()
		}

		panics.Continue(j.panicked)
		if j.start != r.position.Offset {
			// The recordReader has passed the beginning of this block: it was cut in the wrong
			// place.
			r.ahead.next = j
			r.stopReadAhead()
			return nil, nil
		}

		if j.decodedEnd < j.end {
			r.ahead.blockEnd = j.end
		}

		if j.batch.Len() == 0 {
			j.batch.Release()
			if j.decodedEnd == j.end { // blank lines
				r.position.Offset = j.end
				continue
			}

			return nil, nil
		}

		for i := range j.batch.Len() {
			j.batch.Msg(i).Ordinal += r.position.Record
		}

		r.position = Position{Offset: j.decodedEnd, Record: r.position.Record + int64(j.batch.Len())}
		return j.batch, nil
	}
}

// startReadAhead starts reading ahead if that pays off.
func (r *Reader) startReadAhead() bool {
	if r.isPipe || r.position.Unterminated || r.wasAtEnd || r.estimate.blockBytes.Load() == 0 || r.position.Offset < r.ahead.notBefore {
		return false
	}

	worth := r.input.MinReadAhead
	if _, packed := r.content.(*content.Stream); packed {
		worth /= 8 // it unpacks to about eight times as much
	}

	if r.content.BytesLeft(r.position.Offset) < worth {
		return false
	}

	if d := r.records.newBlockDecoder(); d != nil {
		r.ahead.running = newReadAhead(r.life, r, d)
	}

	if r.ahead.running == nil {
		r.ahead.notBefore = r.position.Offset + r.input.MinReadAhead
		return false
	}

	return true
}

// updateEstimate estimates the block size that fills one batch, using a batch that began at from. It
// aims a little low, because any excess is left to the slower recordReader.
func (r *Reader) updateEstimate(b *message.Batch, from int64) {
	in, n, out := float64(r.position.Offset-from), float64(b.Read), float64(len(b.Arena)+1)
	if r.estimate.recordBytes == 0 {
		r.estimate.recordBytes, r.estimate.growth, r.estimate.fill = in/n, out/in, 0.95
	}

	r.estimate.recordBytes += (in/n - r.estimate.recordBytes) / 8
	r.estimate.growth += (out/in - r.estimate.growth) / 8
	if r.ahead.blockEnd > 0 {
		r.estimate.fill = max(r.estimate.fill*0.97, 0.5)
	} else {
		r.estimate.fill = min(r.estimate.fill*1.001, 0.95)
	}

	r.estimate.blockBytes.Store(int64(max(r.estimate.fill*min(r.estimate.recordBytes*float64(r.batchSize), disk.BlockBytes/r.estimate.growth, disk.BlockBytes), 1)))
}

// stopReadAhead stops reading ahead for a while.
func (r *Reader) stopReadAhead() {
	if r.ahead.running == nil {
		return
	}

	if r.ahead.next != nil {
		<-r.ahead.next.done
		r.ahead.next.batch.Release()
		r.ahead.next = nil
	}

	r.ahead.running.stop()
	r.ahead.running, r.ahead.blockEnd = nil, 0
	r.ahead.notBefore = r.position.Offset + r.input.MinReadAhead/4
}
