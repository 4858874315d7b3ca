package file

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/internal/logging"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// blockBytes is the size of a read and of a batch's arena. It is large enough to make system calls
// cheap per record, and small enough for the CPU cache.
const blockBytes = 256 << 10

const defaultMaxRecordBytes = 16 << 20

// maxIdleBuffer is the largest buffer that a reader keeps when nothing needs it.
const maxIdleBuffer = 4 * blockBytes

// recordReader reads the records of one format. fillBatch appends records to a batch, starting at
// r.position, and moves r.position past them. It stops at the end of the file or when the batch is
// full. With final, the end of the file also ends a record. An error means that the record at
// r.position cannot be read. The records before it are in the batch.
type recordReader interface {
	fillBatch(ctx context.Context, b *message.Batch, final bool) error
	// readHeader reads what comes before the first record. It returns false while that is
	// incomplete.
	readHeader(ctx context.Context, final bool) (bool, error)
	// newBlockDecoder returns a decoder for reading ahead, or nil if that isn't possible yet.
	newBlockDecoder() blockDecoder
	// dropBuffer frees memory at the end of the file.
	dropBuffer()
}

// reader reads one file for one run.
type reader struct {
	source  *source
	claim   connectors.Claim
	file    storedFile
	path    string // of the partition; after a rotation, file has another name and extension
	content content
	records recordReader
	budget  *message.Budget
	pool    *message.Pool
	// smallPool replaces pool near the end of the file; nil until then.
	smallPool  *message.Pool
	smallArena int // the size of the batches of smallPool

	isPipe          bool  // the content arrives over time, and only once
	isObject        bool  // the content is complete, and never changes
	exitOnEmpty     bool  // the end of the file is the end of the input
	filtersBlank    bool  // the lines are raw, but the route needs their fields
	carriageReturns bool  // lines of csv may end with a CR alone
	batchSize       int   // most messages in a batch
	maxRecordBytes  int64 // most bytes in a record

	position        filePosition // of the next record
	positionChecked bool         // a record begins where this run began
	wasAtEnd        bool         // the last Read reached the end of the file
	hasBuffers      bool         // the file was read since dropBuffers
	heldError       error        // the error of the record after the last batch, for the next Read
	lag             atomic.Int64

	findings   format.Findings
	valueLines *format.ValueLines // nil until an error needs it
	assumed    assumptions        // shared by the objects of a run; nil for files
	head       fileHead
	ahead      aheadState
	estimate   blockEstimate
	deletion   deletionState

	// life ends with Close. This also ends a Read that waits.
	life wait.Lifetime
}

// fileHead is what a reader knows about the beginning of its file.
type fileHead struct {
	identity identity        // names the file in positions
	text     string          // identity as text
	bytes    []byte          // covered by identity
	buffer   [headBytes]byte // for reading them again
}

func (s *source) newReader(f *os.File, claim connectors.Claim, at filePosition) (*reader, error) {
	path, _ := s.filePath(claim.Partition) // Open has checked it
	r := s.configureReader(f, path, claim, at)

	recorded := cmp.Or(at.File, claim.Record.Source)
	if recorded != "" {
		id, err := parseIdentity(recorded)
		if err != nil {
			return nil, err
		}

		if err := verifyIdentity(f, id, s.shared); err != nil {
			return nil, err
		}
	}

	if !r.isPipe {
		var err error
		if r.head.identity, err = readIdentity(f, s.shared, 0); err != nil {
			return nil, err
		}

		r.head.text = r.head.identity.String()
		if err := r.checkHead(); err != nil {
			return nil, err
		}
	}

	if err := r.openContent(); err != nil {
		return nil, err
	}

	return r, nil
}

// configureReader returns a reader with the settings of the route, and without content.
func (s *source) configureReader(f storedFile, path string, claim connectors.Claim, at filePosition) *reader {
	budget, spec := cmp.Or(claim.Budget, s.budget), cmp.Or(claim.Spec, s.spec)
	r := &reader{
		file: f, path: path, isPipe: s.isPipe, source: s, claim: claim, position: at,
		budget:         budget,
		pool:           message.NewPool(budget, blockBytes),
		batchSize:      max(spec.BatchSize, 1),
		maxRecordBytes: spec.MaxRecordBytes,
		exitOnEmpty:    spec.ExitOnEmpty,
		filtersBlank:   s.cfg.HasBlankLines() && readsFields(spec, s.cfg.Encryption.TrimExtension(path)),
		life:           wait.NewLifetime(),
	}
	if r.maxRecordBytes <= 0 {
		r.maxRecordBytes = defaultMaxRecordBytes
	}

	return r
}

// openContent prepares reading at the position.
func (r *reader) openContent() (err error) {
	if r.content, err = r.source.newContent(r.file, r.isPipe, r.budget, r.maxRecordBytes, &r.findings); err != nil {
		return err
	}

	r.lag.Store(r.content.bytesLeft(r.position.Offset))
	if r.source.cfg.contentFormat().Name() == format.CSV {
		r.records = newCSVRecords(r)
	} else {
		r.records = newLineRecords(r)
		r.content.release(r.position.Offset - 1)
	}

	return nil
}

// plainPath returns the path that the file would have without encryption.
func (r *reader) plainPath() string { return r.source.cfg.Encryption.TrimExtension(r.path) }

// readsFields reports whether a route has no use for the blank lines of a file. A statement may insert
// whole lines of a text, so typed outputs count only for JSON.
func readsFields(spec *route.Spec, path string) bool {
	return spec.Input.ReadsFields(route.Input) || spec.Output.ReadsFields(route.Output) || spec.HasOnlyTypedOutputs() && hasJSONExtension(path)
}

// shouldDeliver reports whether a batch with records is delivered now, because the pipe has nothing
// at offset yet.
func (r *reader) shouldDeliver(b *message.Batch, offset int64) bool {
	if !r.isPipe || b.Read == 0 {
		return false
	}

	size, exact, _ := r.content.knownSize()
	return size <= offset && !exact
}

// addMetadata says where each record is, if the configuration asks for it.
func (r *reader) addMetadata(b *message.Batch) {
	var number [20]byte
	if r.source.cfg.Mode == "group_subscribe" {
		for i := range b.Len() {
			b.PutMeta(i, "file_offset", strconv.AppendInt(number[:0], b.Msg(i).Next, 10))
		}
	}

	if r.source.cfg.SourceMetadata {
		addSourceMetadata(b, r.path)
	}
}

func addSourceMetadata(b *message.Batch, name string) {
	var number [20]byte
	path := []byte(name)
	for i := range b.Len() {
		b.PutMeta(i, "mqb.src.file_path", path)
		b.PutMeta(i, "mqb.src.file_record", strconv.AppendInt(number[:0], b.Msg(i).Ordinal, 10))
	}
}

// Read implements connectors.Reader.
func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	if err := r.heldError; err != nil {
		// Return the error once. If the caller reads on, it meets the record again.
		r.heldError = nil
		return nil, err
	}

	ctx, cancel := r.life.Limit(ctx)
	defer cancel()
	for {
		b, err := r.readBatch(ctx, false)
		if b != nil || err != nil {
			return b, err
		}

		// The end of the file, or an unfinished record before it.
		if err := r.content.endError(false); err != nil {
			return nil, r.wrapError("read", err)
		}

		size, exact, err := r.content.knownSize()
		if err != nil {
			return nil, r.wrapError("stat", err)
		}

		rest := size - r.position.Offset
		torn := r.content.endError(true) != nil
		if rest > 0 && r.isPipe && exact || (rest > 0 || torn) && r.exitOnEmpty && !r.isPipe {
			more, err := r.awaitGrowth(ctx)
			if err != nil {
				return nil, err
			}

			if more {
				continue
			}

			if err := r.content.endError(true); err != nil {
				return nil, r.wrapError("read", err)
			}

			before := r.position.Offset
			b, err := r.readBatch(ctx, true)
			if b != nil || err != nil {
				return b, err
			}

			if r.position.Offset != before {
				continue // blank lines only
			}
		}

		r.wasAtEnd = true
		if err := r.checkHead(); err != nil {
			return nil, err
		}

		if rest == 0 && !r.isPipe && !r.isObject {
			r.position.AtEnd = true
			if err := r.checkPath(); err != nil {
				return nil, err
			}

			r.markEnd(!torn) // a torn member is still being written
		}

		return nil, connectors.ErrEndOfInput
	}
}

// awaitGrowth waits for the quiet period and reports whether the file has grown.
func (r *reader) awaitGrowth(ctx context.Context) (bool, error) {
	if r.isPipe || r.isObject {
		return false, nil // their end is final
	}

	before, err := r.file.Stat()
	if err != nil {
		return false, r.wrapError("stat", err)
	}

	if err := wait.Sleep(ctx, r.source.quietPeriod); err != nil {
		return false, err
	}

	after, err := r.file.Stat()
	if err != nil {
		return false, r.wrapError("stat", err)
	}

	if after.Size() != before.Size() {
		return true, nil
	}

	size, _, err := r.content.knownSize()
	if err != nil {
		return false, r.wrapError("stat", err)
	}

	// The file may have grown before the first Stat.
	n, _, err := r.readAt(ctx, make([]byte, 1), size)
	return n > 0, err
}

// readBatch reads one batch. At the end of the file it returns nil without an error.
func (r *reader) readBatch(ctx context.Context, final bool) (*message.Batch, error) {
	if r.isIdle() {
		r.dropBuffers()
		return nil, nil
	}

	r.hasBuffers = true
	if ok, err := r.detectContent(final); !ok || err != nil {
		return nil, err
	}

	for {
		from := r.position
		b, err := r.takeReadAhead(ctx)
		if b != nil {
			if err := r.checkHead(); err != nil {
				b.Release()
				r.position = from
				return nil, err
			}

			return r.completeBatch(b, from)
		}

		if err != nil {
			return nil, err
		}

		if b, err = r.getBatch(ctx); err != nil {
			return nil, err
		}

		from = r.position
		ok, err := r.records.readHeader(ctx, final)
		if err == nil {
			err = r.checkStart(ctx)
		}

		if err == nil && ok {
			err = r.records.fillBatch(ctx, b, final)
		}

		if b.Read > 0 {
			r.heldError = err
			return r.completeBatch(b, from)
		}

		b.Release()
		if err != nil || r.ahead.blockEnd == 0 || r.position.Offset < r.ahead.blockEnd {
			return nil, err
		}

		// The rest of the block was blank.
	}
}

// getBatch gets an empty batch. Before it waits for memory, it stops reading ahead, which may hold
// that memory.
func (r *reader) getBatch(ctx context.Context) (*message.Batch, error) {
	if r.ahead.running != nil {
		if b, ok := r.pool.TryGet(); ok {
			return b, nil
		}

		r.stopReadAhead()
	}

	return r.batchPool().Get(ctx)
}

// completeBatch completes a batch that begins at from and ends at r.position.
func (r *reader) completeBatch(b *message.Batch, from filePosition) (*message.Batch, error) {
	size, exact, err := r.content.knownSize()
	if err != nil {
		b.Release()
		return nil, r.wrapError("stat", err)
	}

	if !exact && size == r.position.Offset && !r.isPipe {
		// Find out whether this was the last record, because the file may be deleted before the
		// next run. If this fails, the next Read fails too.
		n, end, err := r.content.readAt(r.life, make([]byte, 1), size)
		exact = err == nil && n == 0 && end
	}

	r.position.AtEnd = exact && size == r.position.Offset
	r.lag.Store(r.content.bytesLeft(r.position.Offset))
	r.content.release(r.position.Offset)
	r.updateEstimate(b, from.Offset)

	end := r.position
	from.File, end.File = r.head.text, r.head.text
	b.From, b.End, b.Positions = from.toPosition(), end.toPosition(), positioner{file: r.head.text}

	if r.filtersBlank {
		// Blank lines keep their numbers, so that a change of the route doesn't renumber other records.
		b.Keep(func(i int) bool { return !format.IsBlank(b.Payload(i)) })
	}

	if r.source.table != nil && end.AtEnd && b.Len() > 0 && format.IsTotalRow(b.Payload(b.Len()-1)) {
		r.logAssumption("the last row looks like totals, but is read as a record (remove it, or add a filter)")
	}

	b.DescribeAll(r.source.table)
	r.addMetadata(b)

	return b, nil
}

// logAssumption tells the user what the reader concluded from the content of the file.
func (r *reader) logAssumption(what string) {
	if r.claim.Log != nil && (r.assumed == nil || r.assumed.isNew(what)) {
		r.claim.Log.Info("chose how to read a file by its content", "file", r.file.Name(), logging.Assumed, what)
	}
}

// readAt fills p from offset with as much content as there is. end means that nothing follows for
// now.
func (r *reader) readAt(ctx context.Context, p []byte, offset int64) (n int, end bool, err error) {
	if n, end, err = r.content.readAt(ctx, p, offset); err != nil {
		return n, end, r.wrapError("read", err)
	}

	return n, end, r.checkHead()
}

func (r *reader) wrapError(op string, err error) error {
	if r.isObject {
		return err // it names the object
	}

	return classifyError(fmt.Errorf("file source: %s partition %s: %w", op, r.claim.Partition.ID, err))
}

// Lag implements connectors.Reader, in bytes.
func (r *reader) Lag() int64 { return max(r.lag.Load(), 0) }

// Close implements connectors.Reader.
func (r *reader) Close() error {
	r.life.End()
	r.stopReadAhead()
	r.content.close()
	return r.file.Close()
}
