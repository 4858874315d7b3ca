package file

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/container"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
)

// memoryPerTurn is the part of --memory that lets an input decode one more file at a time. The pages of
// a thousand open files would fill the memory, so the files of a pattern take turns.
const memoryPerTurn = 32 << 20

// typedReader reads one Parquet or Avro file for one run. It has the file open only while it decodes.
type typedReader struct {
	source *source
	claim  connectors.Claim
	path   string
	turns  *message.Budget // this run's share of source.turns
	life   wait.Lifetime
	lag    atomic.Int64

	mu       sync.Mutex // Read holds it, so that Close waits
	position filePosition
	file     *os.File
	stat     fs.FileInfo // of file, when it was opened
	idleAt   fs.FileInfo // of the file, when it had no more records; otherwise nil
	unpacked unpackedFile
	turn     message.Lease
	pool     *message.Pool
	decoder  typedDecoder

	deletion typedDeletion
}

var _ connectors.WaitCounter = (*typedReader)(nil)

// typedDeletion is the deletionState of a typedReader.
type typedDeletion struct {
	mu       sync.Mutex
	finished fs.FileInfo // nil until the file was read to its end
	records  int64
	settled  int64
}

// newTypedReader returns a reader of the file at path, or of an open pipe.
func (s *source) newTypedReader(claim connectors.Claim, path string, at filePosition, pipe *os.File) *typedReader {
	claim.Budget, claim.Spec = cmp.Or(claim.Budget, s.budget), cmp.Or(claim.Spec, s.spec)
	r := &typedReader{source: s, claim: claim, path: path, position: at, file: pipe, turns: s.turns.Share(), life: wait.NewLifetime()}
	r.decoder = typedDecoder{cfg: s.cfg, claim: claim, name: path}
	r.lag.Store(s.countBacklog(connectors.Committed{Partition: claim.Partition, Position: claim.Record.Position}))

	// Until a record is committed or promised, any file may take the place of this one. That is how
	// many programs complete it.
	if promised := claim.Record.Intents; at.File == "" && len(promised) > 0 {
		end, _ := parsePosition(promised[0].End) // the committer refuses a promise that it can't keep
		r.position.File, r.position.Tail = end.File, end.Tail
	}

	return r
}

// Read implements connectors.Reader.
func (r *typedReader) Read(ctx context.Context) (*message.Batch, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ctx, cancel := r.life.Limit(ctx)
	defer cancel()

	if err := cmp.Or(r.life.Err(), ctx.Err()); err != nil {
		return nil, err
	}

	if r.isIdle() {
		return nil, connectors.ErrEndOfInput
	}

	batch, err := r.readBatch(ctx)
	if err == nil {
		return batch, nil
	}

	r.closeFile()
	switch {
	case errors.Is(err, io.EOF):
		r.position.AtEnd = true
		r.lag.Store(0)
		r.markFinished()
	case !errors.Is(err, container.ErrIncomplete) || r.source.isPipe:
		return nil, err
	case r.claim.Spec.ExitOnEmpty:
		return nil, &connectors.Error{Class: connectors.ClassData, Err: err, Hint: "to wait for its writer, remove exit_on_empty, or copy with --drain=false"}
	case r.idleAt == nil && r.claim.Log != nil:
		r.claim.Log.Warn("waiting for a file that is not complete", "file", r.path)
	}

	if r.idleAt = r.stat; !r.isIdle() && r.position.AtEnd && r.claim.Spec.ExitOnEmpty {
		return nil, cmp.Or(r.openFile(), connectors.ErrEndOfInput) // there is no later Read to report a gap
	}

	return nil, connectors.ErrEndOfInput
}

// isIdle reports whether the file can't have new records.
func (r *typedReader) isIdle() bool {
	if r.decoder.isOpen() {
		return false
	}

	if r.source.isPipe {
		return r.position.AtEnd
	}

	now, err := os.Stat(r.path)
	if err != nil {
		return r.position.AtEnd && errors.Is(err, fs.ErrNotExist)
	}

	return r.idleAt != nil && isUnchanged(r.idleAt, now)
}

func isUnchanged(before, now fs.FileInfo) bool {
	return os.SameFile(before, now) && before.Size() == now.Size() && before.ModTime().Equal(now.ModTime())
}

func (r *typedReader) readBatch(ctx context.Context) (*message.Batch, error) {
	if !r.decoder.isOpen() {
		if err := r.openDecoder(ctx); err != nil {
			return nil, err
		}
	}

	batch, err := r.decoder.readBatch(ctx, r.pool)

	// What was decoded while another program overwrote the file is neither a record nor a bad file.
	if gap := r.checkOverwritten(); gap != nil {
		if batch != nil {
			batch.Release()
		}

		return nil, gap
	}

	if err != nil {
		return nil, err
	}

	batch.From = r.position.toPosition()
	r.position.Offset, r.position.Record, r.position.AtEnd = r.decoder.place.Offset, r.decoder.place.Record, r.decoder.isAtEnd()
	batch.End, batch.Positions = r.position.toPosition(), positioner{file: r.position.File, tail: r.position.Tail}
	r.lag.Store(r.decoder.size - r.position.Offset)

	return batch, nil
}

func (r *typedReader) openDecoder(ctx context.Context) (err error) {
	if r.turn, err = r.turns.Acquire(ctx, 1); err != nil {
		return err
	}

	content, size, err := r.openContent(ctx)
	if err != nil {
		return err
	}

	if size < r.position.Offset {
		return r.changedError()
	}

	r.pool, r.decoder.place = message.NewPool(r.claim.Budget, blockBytes), typed.Place{Offset: r.position.Offset, Record: r.position.Record}
	r.pool.SetReadAhead(2) // the queues between the stages hold one batch each
	if err := r.decoder.open(content, size); err != nil || r.source.isPipe {
		return err
	}

	id, err := readIdentity(r.file, r.source.shared, headBytes)
	if err != nil {
		return err
	}

	r.position.File = id.String()
	r.position.Tail, err = r.readTail(r.stat.Size())
	return err
}

func (r *typedReader) openContent(ctx context.Context) (content io.ReaderAt, size int64, err error) {
	var from feed
	packed := r.source.typedPacking(r.path, r.claim.Budget)
	switch {
	case !r.source.isPipe:
		if err := r.openFile(); err != nil {
			return nil, 0, err
		}

		if packed.isPlain() {
			return r.file, r.stat.Size(), r.source.checkMagic(r.file)
		}

		from = newFileFeed(r.file, packed)
	case r.file == nil:
		return nil, 0, connectors.Permanent(fmt.Errorf("file source: %s is read only once", r.path), "start the command again")
	default:
		if from, err = newPipe(r.file, packed); err != nil {
			return nil, 0, err
		}
	}

	r.unpacked, err = r.source.unpack(ctx, r.path, from, r.claim.Budget)
	return r.unpacked, r.unpacked.size, err
}

// openFile opens the path, and checks that it leads to the file of the position.
func (r *typedReader) openFile() (err error) {
	if r.file != nil {
		_ = r.file.Close()
	}

	r.file, err = openRegular(r.source.spec.Access, r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return gapError(fmt.Errorf("%s was deleted before it was read to its end: the position is record %d", r.path, r.position.Record))
	} else if err != nil {
		return err
	}

	if r.stat, err = r.file.Stat(); err != nil {
		return err
	}

	if r.position.Record == 0 && len(r.claim.Record.Intents) == 0 {
		return nil
	}

	return r.verifyFile(r.stat.Size())
}

// checkOverwritten returns a gap if the open file no longer has the content that was opened.
func (r *typedReader) checkOverwritten() error {
	if r.source.isPipe {
		return nil
	}

	now, err := r.file.Stat()
	if err != nil || isUnchanged(r.stat, now) {
		return err
	}

	if now.Size() < r.stat.Size() {
		return r.changedError()
	}

	return r.verifyFile(now.Size())
}

func (r *typedReader) verifyFile(size int64) error {
	id, err := parseIdentity(r.position.File)
	if err != nil {
		return err
	}

	if err := verifyIdentity(r.file, id, r.source.shared); err != nil {
		return err
	}

	tail, err := r.readTail(size)
	if err == nil && tail != r.position.Tail {
		return r.changedError()
	}

	return err
}

// readTail returns filePosition.Tail. Avro needs none: its files may grow, and each block repeats a random
// marker of the header.
func (r *typedReader) readTail(size int64) (string, error) {
	if r.source.cfg.Format != format.Parquet {
		return "", nil
	}

	tail := make([]byte, min(size, 16*headBytes))
	n, err := r.file.ReadAt(tail, size-int64(len(tail)))
	if err != nil && !errors.Is(err, io.EOF) {
		return "", classifyError(err)
	}

	return fmt.Sprintf("%d:%016x", size, xxh3.Hash(tail[:n])), nil
}

func (r *typedReader) changedError() error {
	return gapError(fmt.Errorf("%s was %w: the position is record %d", r.path, errRewritten, r.position.Record))
}

// Settle implements connectors.Reader.
func (r *typedReader) Settle(_ context.Context, position message.Position) error {
	r.deletion.mu.Lock()
	defer r.deletion.mu.Unlock()

	settled, _ := position.Number()
	r.deletion.settled = max(r.deletion.settled, settled)
	return r.deleteFinished()
}

// Finish implements connectors.Finisher. Read only logs it if it can't delete the file.
func (r *typedReader) Finish(context.Context) error {
	r.deletion.mu.Lock()
	defer r.deletion.mu.Unlock()
	return r.deleteFinished()
}

func (r *typedReader) markFinished() {
	r.deletion.mu.Lock()
	defer r.deletion.mu.Unlock()

	r.deletion.finished, r.deletion.records = r.stat, r.position.Record
	if err := r.deleteFinished(); err != nil && r.claim.Log != nil {
		r.claim.Log.Warn("cannot delete a file that was read to its end", "error", err)
	}
}

// deleteFinished deletes a file whose records are all durable. A file without records stays, since no
// position says that it was read. The caller holds deletion.mu.
func (r *typedReader) deleteFinished() error {
	state := &r.deletion
	if !r.source.cfg.Delete || state.finished == nil || state.settled < max(state.records, 1) {
		return nil
	}

	isDeleted, err := deleteFile(r.claim, r.path, func(there fs.FileInfo) bool { return isUnchanged(state.finished, there) })
	if isDeleted {
		state.finished = nil
	}

	return err
}

// Waits counts how often the reader has waited for its turn, like message.Budget.Waits.
func (r *typedReader) Waits() (begun, ended int64) { return r.turns.Waits() }

// Lag implements connectors.Reader, in bytes.
func (r *typedReader) Lag() int64 { return r.lag.Load() }

func (r *typedReader) closeFile() {
	r.decoder.close()
	r.unpacked.close()
	r.turn.Release()
	if r.file != nil {
		_ = r.file.Close() // nothing is written
	}

	r.file, r.pool = nil, nil
}

// Close implements connectors.Reader.
func (r *typedReader) Close() error {
	r.life.End()
	r.mu.Lock()
	defer r.mu.Unlock()

	r.closeFile()
	return nil
}
