package records

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/internal/records/content"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const defaultMaxRecordBytes = 16 << 20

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
	// bufferBytes returns the memory that dropBuffer would free.
	bufferBytes() int
}

// Reader reads one file for one run.
type Reader struct {
	// IsComplete is asked if the last row has no line end. It reports whether the writer has finished the file.
	IsComplete func() bool
	// KeepsFile makes Close leave the file open.
	KeepsFile bool

	input   *Input
	claim   connectors.Claim
	file    content.File
	path    string // of the partition; after a rotation, file has another name and extension
	content content.Reader
	records recordReader
	budget  *message.Budget
	pool    *message.Pool
	large   recordMemory

	isPipe          bool  // the content arrives over time, and only once
	isObject        bool  // the content is complete, and never changes
	exitOnEmpty     bool  // the end of the file is the end of the input
	filtersBlank    bool  // the lines are raw, but the route needs their fields
	carriageReturns bool  // lines of csv may end with a CR alone
	batchSize       int   // most messages in a batch
	maxRecordBytes  int64 // most bytes in a record

	position        Position // of the next record
	positionChecked bool     // a record begins where this run began
	wasAtEnd        bool     // the last Read reached the end of the file
	hasRest         bool     // an unfinished record follows that end
	holdsLines      bool     // that record has whole lines, and only waits for more
	hasBuffers      bool     // the file was read since dropBuffers
	heldError       error    // the error of the record after the last batch, for the next Read
	lag             atomic.Int64

	sum        Checksum // up to the end of the last batch
	hasSum     bool
	skipsZeros bool // see SumPositions

	table    *message.Table // of csv
	decimals *decimalCheck  // nil if there is nothing to find out
	folders  textFolders
	notes    []string // see noteOnce

	findings   format.Findings
	valueLines *format.ValueLines // nil until an error needs it
	lines      *lineFinder        // nil until the first batch
	assumed    assumptions        // shared by the objects of a run; nil for files
	head       fileHead
	ahead      aheadState
	estimate   blockEstimate

	// life ends with Close. This also ends a Read that waits.
	life wait.Lifetime
}

// fileHead is what a reader knows about the beginning of its file.
type fileHead struct {
	identity Identity        // names the file in positions
	text     string          // identity as text
	bytes    []byte          // covered by identity
	buffer   [HeadBytes]byte // for reading them again
}

// NewReader returns a reader of f, which begins at a position. path names the partition, also if f was rotated.
func (s *Input) NewReader(f *os.File, path string, claim connectors.Claim, at Position) (*Reader, error) {
	r := s.configureReader(f, path, claim, at)

	recorded := cmp.Or(at.File, claim.Record.Source)
	if recorded != "" {
		id, err := ParseIdentity(recorded)
		if err != nil {
			return nil, err
		}

		if err := VerifyIdentity(f, id, s.Shared); err != nil {
			return nil, err
		}
	}

	if !r.isPipe {
		var err error
		if r.head.identity, err = ReadIdentity(f, s.Shared, 0); err != nil {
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
func (s *Input) configureReader(f content.File, path string, claim connectors.Claim, at Position) *Reader {
	budget, spec := cmp.Or(claim.Budget, s.Budget), cmp.Or(claim.Spec, s.Spec)
	r := &Reader{
		file: f, path: path, isPipe: s.IsPipe, input: s, claim: claim, position: at, sum: at.Sum, table: s.table,
		budget:         budget,
		pool:           message.NewPool(budget, disk.BlockBytes),
		batchSize:      max(spec.BatchSize, 1),
		maxRecordBytes: spec.MaxRecordBytes,
		exitOnEmpty:    spec.ExitOnEmpty,
		filtersBlank:   s.Config.HasBlankLines() && readsFields(spec, s.Config.Encryption.TrimExtension(path)),
		life:           wait.NewLifetime(),
		IsComplete:     func() bool { return s.Config.CompleteFiles },
	}
	if r.maxRecordBytes <= 0 {
		r.maxRecordBytes = defaultMaxRecordBytes
	}

	if s.ambiguousTable != nil && spec.MayConvertCells() {
		r.decimals = &decimalCheck{}
	}

	if !s.Config.IgnoreFolders && (s.Config.FolderFields || !s.Config.ContentFormat().Faithful) { // a backup lacks no field
		r.folders.fields = parseFolders(filepath.ToSlash(path))
	}

	return r
}

// openContent prepares reading at the position.
func (r *Reader) openContent() (err error) {
	if r.content, err = r.input.newContent(r.file, r.isPipe, r.budget, r.maxRecordBytes, &r.findings); err != nil {
		return err
	}

	r.lag.Store(r.content.BytesLeft(r.position.Offset))
	if r.input.Config.ContentFormat().Name() == format.CSV {
		r.records = newCSVRecords(r)
		return nil
	}

	lines := newLineRecords(r)
	if r.records = lines; r.input.firstLine != nil {
		r.records = &multilineRecords{lineRecords: lines}
	}

	r.release(r.position.Offset - 1)

	return nil
}

// plainPath returns the path that the file would have without encryption.
func (r *Reader) plainPath() string { return r.input.Config.Encryption.TrimExtension(r.path) }

// readsFields reports whether a route has no use for the blank lines of a file. A statement may insert
// whole lines of a text, so typed outputs count only for JSON.
func readsFields(spec *route.Spec, path string) bool {
	return spec.Input.ReadsFields(route.Input) || spec.Output.ReadsFields(route.Output) || spec.HasOnlyTypedOutputs() && fileconfig.HasJSONExtension(path)
}

// shouldDeliver reports whether a batch with records is delivered now, because the pipe has nothing
// at offset yet.
func (r *Reader) shouldDeliver(b *message.Batch, offset int64) bool {
	if !r.isPipe || b.Read == 0 {
		return false
	}

	size, exact, _ := r.content.KnownSize()
	return size <= offset && !exact
}

// addMetadata says where each record is, if the configuration asks for it.
func (r *Reader) addMetadata(b *message.Batch) {
	var number [20]byte
	if r.input.Config.Mode == "group_subscribe" {
		for i := range b.Len() {
			b.PutMeta(i, "file_offset", strconv.AppendInt(number[:0], b.Msg(i).Next, 10))
		}
	}

	if r.input.Config.SourceMetadata {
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
func (r *Reader) Read(ctx context.Context) (*message.Batch, error) {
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
		if err := r.content.EndError(false); err != nil {
			return nil, r.wrapError("read", err)
		}

		size, exact, err := r.content.KnownSize()
		if err != nil {
			return nil, r.wrapError("stat", err)
		}

		rest := size - r.position.Offset
		torn := r.IsTorn()
		if r.isFinalRest(rest, exact, torn) {
			more, err := r.awaitGrowth(ctx)
			if err != nil {
				return nil, err
			}

			if more {
				continue
			}

			if err := r.content.EndError(true); err != nil {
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

		r.wasAtEnd, r.hasRest = true, rest > 0 || torn
		r.dropLargeBuffer()
		if err := r.checkHead(); err != nil {
			return nil, err
		}

		if rest == 0 && !r.isPipe && !r.isObject {
			r.position.AtEnd = true
			if err := r.checkPath(); err != nil {
				return nil, err
			}
		}

		return nil, connectors.ErrEndOfInput
	}
}

// isFinalRest reports whether the content ends with an unfinished record that nobody will continue.
func (r *Reader) isFinalRest(rest int64, isExact, isTorn bool) bool {
	switch {
	case r.isPipe:
		return rest > 0 && isExact
	case r.exitOnEmpty:
		return rest > 0 || isTorn
	}

	return rest > 0 && !isTorn && r.IsComplete()
}

// awaitGrowth waits for the quiet period and reports whether the file has grown.
func (r *Reader) awaitGrowth(ctx context.Context) (bool, error) {
	if r.isPipe || r.isObject {
		return false, nil // their end is final
	}

	before, err := r.file.Stat()
	if err != nil {
		return false, r.wrapError("stat", err)
	}

	if err := wait.Sleep(ctx, r.input.QuietPeriod); err != nil {
		return false, err
	}

	after, err := r.file.Stat()
	if err != nil {
		return false, r.wrapError("stat", err)
	}

	if after.Size() != before.Size() {
		return true, nil
	}

	size, _, err := r.content.KnownSize()
	if err != nil {
		return false, r.wrapError("stat", err)
	}

	// The file may have grown before the first Stat.
	n, _, err := r.readAt(ctx, make([]byte, 1), size)
	return n > 0, err
}

// readBatch reads one batch. At the end of the file it returns nil without an error.
func (r *Reader) readBatch(ctx context.Context, final bool) (*message.Batch, error) {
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

		from = r.position
		if b, err = r.decodeBatch(ctx, final); b == nil {
			return nil, err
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

// completeBatch completes a batch that begins at from and ends at r.position.
func (r *Reader) completeBatch(b *message.Batch, from Position) (*message.Batch, error) {
	from.Sum = r.sum
	if err := r.extendSum(); err != nil {
		b.Release()
		r.position, r.heldError = from, nil
		return nil, err
	}

	size, exact, err := r.content.KnownSize()
	if err != nil {
		b.Release()
		return nil, r.wrapError("stat", err)
	}

	if !exact && size == r.position.Offset && !r.isPipe {
		// Find out whether this was the last record, because the file may be deleted before the
		// next run. If this fails, the next Read fails too.
		n, end, err := r.content.ReadAt(r.life, make([]byte, 1), size)
		exact = err == nil && n == 0 && end
	}

	r.position.AtEnd = exact && size == r.position.Offset
	if err := r.checkDecimals(b, from.Offset == 0); err != nil {
		b.Release()
		return nil, err
	}

	r.lag.Store(r.content.BytesLeft(r.position.Offset))
	r.content.Release(r.position.Offset)
	if r.position.Offset-from.Offset > largeRecord {
		r.content.Shrink()
	}

	r.positionChecked = true // the delimiter before it has been released
	r.updateEstimate(b, from.Offset)

	end := r.position
	end.AtEnd = end.AtEnd || r.endsWithBlankLines()
	from.File, end.File, end.Sum = r.head.text, r.head.text, r.sum
	b.From, b.End, b.Positions = from.Encode(), end.Encode(), positioner{file: r.head.text, sum: r.sum, path: r.path, lines: r.lineFinder(from.Record)}

	if r.filtersBlank {
		// Blank lines keep their numbers, so that a change of the route doesn't renumber other records.
		b.Keep(func(i int) bool { return !format.IsBlank(b.Payload(i)) })
	}

	if r.input.table != nil && end.AtEnd && b.Len() > 0 && format.IsTotalRow(b.Payload(b.Len()-1)) {
		r.logAssumption("the last row looks like totals, but is read as a record (remove it, or add a filter)")
	}

	if end.AtEnd && end.Record == 1 && b.Len() == 1 && compress.ContentExtension(r.plainPath()) == ".json" && isObjectOfColumns(b.Payload(0)) {
		r.logAssumption(`the file looks like the columns of a table, but is read as one record (in pandas, use to_json(orient="records", lines=True, date_format="iso"))`)
	}

	b.DescribeAll(r.table)
	r.applyFolders(b)
	r.addMetadata(b)

	return b, nil
}

// logAssumption tells the user what the reader concluded from the content of the file.
func (r *Reader) logAssumption(what string) {
	if r.claim.Log != nil && (r.assumed == nil || r.assumed.isNew(what)) {
		r.claim.Log.Info("chose how to read a file by its content", "file", r.file.Name(), logging.Assumed, what)
	}
}

// noteOnce is logAssumption for something that many records may show.
func (r *Reader) noteOnce(what string) {
	if !slices.Contains(r.notes, what) {
		r.notes = append(r.notes, what)
		r.logAssumption(what)
	}
}

// readAt fills p from offset with as much content as there is. end means that nothing follows for
// now.
func (r *Reader) readAt(ctx context.Context, p []byte, offset int64) (n int, end bool, err error) {
	if n, end, err = r.content.ReadAt(ctx, p, offset); err != nil {
		return n, end, r.wrapError("read", err)
	}

	return n, end, r.checkHead()
}

func (r *Reader) wrapError(op string, err error) error {
	if r.isObject {
		return err // it names the object
	}

	return disk.ClassifyError(fmt.Errorf("file source: %s partition %s: %w", op, r.claim.Partition.ID, err))
}

// ReadRest reads a batch of a file that has ended, so its last line needs no line end. It returns nil if nothing is left.
func (r *Reader) ReadRest(ctx context.Context) (*message.Batch, error) { return r.readBatch(ctx, true) }

// Position returns the position of the next record.
func (r *Reader) Position() Position {
	at := r.position
	at.Sum = r.sum
	return at
}

// Identity returns what identifies the file, as far as it was read.
func (r *Reader) Identity() Identity { return r.head.identity }

// Stat describes the open file, whatever its name is by now.
func (r *Reader) Stat() (os.FileInfo, error) {
	info, err := r.file.Stat()
	if err != nil {
		return nil, r.wrapError("stat", err)
	}

	return info, nil
}

// Settle implements connectors.Reader. There is nothing to do.
func (r *Reader) Settle(context.Context, message.Position) error { return nil }

// Lag implements connectors.Reader, in bytes.
func (r *Reader) Lag() int64 { return max(r.lag.Load(), 0) }

// Close implements connectors.Reader.
func (r *Reader) Close() error {
	r.life.End()
	r.stopReadAhead()
	r.content.Close()
	if r.KeepsFile {
		return nil
	}

	return r.file.Close()
}
