package records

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
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records/content"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/container"
	"github.com/mqbridge/mqb/message"
)

// MemoryPerTurn is the part of --memory that lets an input decode one more file at a time. The pages of
// a thousand open files would fill the memory, so the files of a pattern take turns.
const MemoryPerTurn = 32 << 20

// TypedReader reads one Parquet or Avro file for one run. It has the file open only while it decodes.
type TypedReader struct {
	// Held is read instead of the file at the path, if it is set. Its owner closes it.
	Held *os.File

	input *Input
	claim connectors.Claim
	path  string
	turns *message.Budget // this run's share of Input.turns
	life  wait.Lifetime
	lag   atomic.Int64

	mu       sync.Mutex // Read holds it, so that Close waits
	position Position
	file     *os.File
	stat     fs.FileInfo // of file, when it was opened
	idleAt   fs.FileInfo // of the file, when it had no more records; otherwise nil
	unpacked unpackedFile
	turn     message.Lease
	pool     *message.Pool
	decoder  typedDecoder

	isIncomplete bool // the last Read has found an unfinished file
}

var _ connectors.WaitCounter = (*TypedReader)(nil)

// NewTypedReader returns a reader of the file at path, or of an open pipe.
func (s *Input) NewTypedReader(claim connectors.Claim, path string, at Position, pipe *os.File) *TypedReader {
	claim.Budget, claim.Spec = cmp.Or(claim.Budget, s.Budget), cmp.Or(claim.Spec, s.Spec)
	r := &TypedReader{input: s, claim: claim, path: path, position: at, file: pipe, turns: s.turns.Share(), life: wait.NewLifetime()}
	r.decoder = typedDecoder{cfg: s.Config, claim: claim, name: path}
	r.lag.Store(s.BytesAfter(path, at))

	// Until a record is committed or promised, any file may take the place of this one. That is how
	// many programs complete it.
	if promised := claim.Record.Intents; at.File == "" && len(promised) > 0 {
		end, _ := ParsePosition(promised[0].End) // the committer refuses a promise that it can't keep
		r.position.File, r.position.Tail = end.File, end.Tail
	}

	return r
}

// Read implements connectors.Reader.
func (r *TypedReader) Read(ctx context.Context) (*message.Batch, error) {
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
	r.isIncomplete = errors.Is(err, container.ErrIncomplete)
	switch {
	case errors.Is(err, io.EOF):
		r.position.AtEnd = true
		r.lag.Store(0)
	case !r.isIncomplete || r.input.IsPipe:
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
func (r *TypedReader) isIdle() bool {
	if r.decoder.isOpen() {
		return false
	}

	if r.input.IsPipe {
		return r.position.AtEnd
	}

	now, err := r.statFile()
	if err != nil {
		return r.position.AtEnd && errors.Is(err, fs.ErrNotExist)
	}

	return r.idleAt != nil && isUnchanged(r.idleAt, now)
}

func (r *TypedReader) statFile() (fs.FileInfo, error) {
	if r.Held != nil {
		return r.Held.Stat()
	}

	return os.Stat(r.path)
}

func isUnchanged(before, now fs.FileInfo) bool {
	return os.SameFile(before, now) && before.Size() == now.Size() && before.ModTime().Equal(now.ModTime())
}

func (r *TypedReader) readBatch(ctx context.Context) (*message.Batch, error) {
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

	batch.From = r.position.Encode()
	r.position.Offset, r.position.Record, r.position.AtEnd = r.decoder.place.Offset, r.decoder.place.Record, r.decoder.isAtEnd()
	batch.End, batch.Positions = r.position.Encode(), positioner{file: r.position.File, tail: r.position.Tail, path: r.path}
	r.lag.Store(r.decoder.size - r.position.Offset)

	return batch, nil
}

func (r *TypedReader) openDecoder(ctx context.Context) (err error) {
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

	r.pool, r.decoder.place = message.NewPool(r.claim.Budget, disk.BlockBytes), typed.Place{Offset: r.position.Offset, Record: r.position.Record}
	if err := r.decoder.open(content, size); err != nil || r.input.IsPipe {
		return err
	}

	id, err := ReadIdentity(r.file, r.input.Shared, HeadBytes)
	if err != nil {
		return err
	}

	r.position.File = id.String()
	r.position.Tail, err = r.readTail(r.stat.Size())
	return err
}

func (r *TypedReader) openContent(ctx context.Context) (_ io.ReaderAt, size int64, err error) {
	var from content.Feed
	packed := r.input.typedPacking(r.path, r.claim.Budget)
	switch {
	case !r.input.IsPipe:
		if err := r.openFile(); err != nil {
			return nil, 0, err
		}

		if packed.IsPlain() {
			return r.file, r.stat.Size(), r.input.checkMagic(r.file)
		}

		from = content.NewFileFeed(r.file, packed)
	case r.file == nil:
		return nil, 0, connectors.Permanent(fmt.Errorf("file source: %s is read only once", r.path), "start the command again")
	default:
		if from, err = content.NewPipe(r.file, packed); err != nil {
			return nil, 0, err
		}
	}

	r.unpacked, err = r.input.unpack(ctx, r.path, from, r.claim.Budget)
	return r.unpacked, r.unpacked.size, err
}

// openFile opens the path, and checks that it leads to the file of the position.
func (r *TypedReader) openFile() (err error) {
	r.releaseFile()
	if r.file = r.Held; r.file == nil {
		r.file, err = disk.OpenRegular(r.input.Spec.Access, r.path)
	}

	if errors.Is(err, fs.ErrNotExist) {
		return remedy.Advice(remedy.FileDeleted).Attach(disk.GapError(fmt.Errorf("%s was deleted before it was read to its end: the position is record %d", r.path, r.position.Record)))
	} else if err != nil {
		return err
	}

	if r.stat, err = r.file.Stat(); err != nil {
		return err
	}

	if r.position.Record == 0 && len(r.claim.Record.Intents) == 0 {
		return nil
	}

	if err = r.verifyFile(r.stat.Size()); errors.Is(err, connectors.ErrGap) {
		return remedy.FileChanged(remedy.Count(r.position.Record)).Attach(err)
	}

	return err
}

// checkOverwritten returns a gap if the open file no longer has the content that was opened.
func (r *TypedReader) checkOverwritten() error {
	if r.input.IsPipe {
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

func (r *TypedReader) verifyFile(size int64) error {
	id, err := ParseIdentity(r.position.File)
	if err != nil {
		return err
	}

	if err := VerifyIdentity(r.file, id, r.input.Shared); err != nil {
		return err
	}

	tail, err := r.readTail(size)
	if err == nil && tail != r.position.Tail {
		return r.changedError()
	}

	return err
}

// readTail returns Position.Tail. Avro needs none: its files may grow, and each block repeats a random
// marker of the header.
func (r *TypedReader) readTail(size int64) (string, error) {
	if r.input.Config.Format != format.Parquet {
		return "", nil
	}

	tail := make([]byte, min(size, 16*HeadBytes))
	n, err := r.file.ReadAt(tail, size-int64(len(tail)))
	if err != nil && !errors.Is(err, io.EOF) {
		return "", disk.ClassifyError(err)
	}

	return fmt.Sprintf("%d:%016x", size, xxh3.Hash(tail[:n])), nil
}

func (r *TypedReader) changedError() error {
	return disk.GapError(fmt.Errorf("%s was %w: the position is record %d", r.path, ErrRewritten, r.position.Record))
}

// Settle implements connectors.Reader. There is nothing to do.
func (r *TypedReader) Settle(context.Context, message.Position) error { return nil }

// Waits counts how often the reader has waited for its turn, like message.Budget.Waits.
func (r *TypedReader) Waits() (begun, ended int64) { return r.turns.Waits() }

// Lag implements connectors.Reader, in bytes.
func (r *TypedReader) Lag() int64 { return r.lag.Load() }

func (r *TypedReader) closeFile() {
	r.decoder.close()
	r.unpacked.close()
	r.turn.Release()
	r.releaseFile()
	r.pool = nil
}

func (r *TypedReader) releaseFile() {
	if r.file != nil && r.file != r.Held {
		_ = r.file.Close() // nothing is written
	}

	r.file = nil
}

// Close implements connectors.Reader.
func (r *TypedReader) Close() error {
	r.life.End()
	r.mu.Lock()
	defer r.mu.Unlock()

	r.closeFile()
	return nil
}
