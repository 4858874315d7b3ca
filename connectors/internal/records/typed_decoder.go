package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"strconv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/container"
	"github.com/mqbridge/mqb/internal/typed/spill"
	"github.com/mqbridge/mqb/message"
)

// minDecoderMemory lets common files be read with a small --memory. Their writers choose the size of pages.
const minDecoderMemory = 64 << 20

// decoderMemory returns how much memory the decoder of one file may use.
func decoderMemory(budget *message.Budget) int64 { return max(budget.Size(), minDecoderMemory) }

// typedDecoder fills batches with the records of one Parquet or Avro file, wherever that is stored.
type typedDecoder struct {
	cfg   *fileconfig.Config
	claim connectors.Claim
	name  string
	// assumed may be nil; see Reader.assumed.
	assumed assumptions

	records typed.FileReader // nil while it is closed
	stored  watchedFile
	spill   spill.Area
	size    int64
	folders folderFields
	place   typed.Place // of the next record
	failure error       // what follows the last batch; io.EOF at the end
	// hasMetadata means that the arenas may have metadata between their lines.
	hasMetadata bool
}

// watchedFile remembers a failed read, so that it isn't mistaken for a damaged file.
type watchedFile struct {
	file io.ReaderAt
	err  error
}

func (f *watchedFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.file.ReadAt(p, offset)
	if err != nil && !errors.Is(err, io.EOF) {
		f.err = err
	}

	return n, err
}

// open prepares reading at d.place.
func (d *typedDecoder) open(file io.ReaderAt, size int64) error {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))

	if unpacked, ok := file.(unpackedFile); ok && unpacked.isSecret {
		d.spill.Refusal = errors.New("an encrypted file must fit into memory")
	}

	d.stored, d.size, d.failure = watchedFile{file: file}, size, nil
	limits := container.Limits{Memory: decoderMemory(d.claim.Budget), RecordBytes: int(cmp.Or(d.claim.Spec.MaxRecordBytes, defaultMaxRecordBytes)), Spill: &d.spill}
	records, err := container.Format(d.cfg.Format).Open(&d.stored, size, d.place, limits)
	if err != nil {
		return d.describeError(err)
	}

	d.records, d.folders = records, folderFields{table: records.Table()}
	if !d.cfg.IgnoreFolders {
		d.folders = newFolderFields(d.name, records.Table())
	}

	d.note("took fields from the folders of a file", d.folders.describe())
	if shapes, ok := records.(interface{ HasGeometry() bool }); ok && shapes.HasGeometry() {
		d.note("a file has geometries", "geometries are read without their coordinate system (set it in the target, for example with ST_SetSRID)")
	}

	return nil
}

func (d *typedDecoder) note(event, what string) {
	if what != "" && d.claim.Log != nil && (d.assumed == nil || d.assumed.isNew(what)) {
		d.claim.Log.Info(event, "file", d.name, logging.Assumed, what)
	}
}

func (d *typedDecoder) isOpen() bool { return d.records != nil }

// isAtEnd reports whether the file is known to have no further record.
func (d *typedDecoder) isAtEnd() bool {
	return errors.Is(d.failure, io.EOF) || d.failure == nil && d.place.Offset == d.size
}

// readBatch returns the next records without positions, or io.EOF. An error comes after the batch with the
// records before it, and is repeated until the decoder is opened again.
func (d *typedDecoder) readBatch(ctx context.Context, pool *message.Pool) (*message.Batch, error) {
	if d.failure != nil {
		return nil, d.failure
	}

	batch, err := pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	batch.DescribeAll(d.folders.table)
	if d.failure = d.fillBatch(ctx, batch); batch.Read == 0 {
		batch.Release()
		return nil, d.failure
	}

	d.spill.CountWork(int64(len(batch.Arena)))
	if !d.hasMetadata {
		batch.MarkFramed()
	}

	if d.cfg.SourceMetadata {
		addSourceMetadata(batch, d.name)
	}

	return batch, nil
}

// fillBatch decodes straight into the arena, as lines. It leaves room for one more record, so that the
// arena rarely has to grow.
func (d *typedDecoder) fillBatch(ctx context.Context, batch *message.Batch) error {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))

	for limit := max(d.claim.Spec.BatchSize, 1); batch.Read < limit && len(batch.Arena) < disk.BlockBytes*7/8; batch.Read++ {
		start := len(batch.Arena)
		arena, err := d.records.Next(batch.Arena)
		next := d.records.Place()
		if err != nil {
			if err := d.reject(ctx, err); err != nil {
				return err
			}

			batch.Dropped++
		} else {
			arena = d.folders.appendTo(arena, start)
			batch.Arena = append(arena, '\n')
			batch.Add(start, len(arena)-start, d.place.Record, next.Offset)
			for _, column := range d.records.JSONNulls() {
				batch.NoteJSONNull(column)
			}

			if d.cfg.Format == string(container.Avro) {
				typed.Branches{Batch: batch, Index: batch.Len() - 1, Log: d.claim.Log}.NoteFrom(d.records)
				d.hasMetadata = d.hasMetadata || batch.MetaLen(batch.Len()-1) > 0
			}
		}

		d.place = next
	}

	return nil
}

// reject applies on_error if cause concerns only one record. It returns nil if reading continues.
func (d *typedDecoder) reject(ctx context.Context, cause error) error {
	if cause == io.EOF { //nolint:errorlint // an error that wraps it is about a damaged file
		return io.EOF
	}

	refused, ok := errors.AsType[*typed.RecordError](cause)
	if !ok {
		return d.describeError(cause)
	}

	bad := connectors.BadRecord{Ordinal: d.place.Record, Place: d.name + ": record " + strconv.FormatInt(d.place.Record+1, 10), Err: refused.Err}
	if d.claim.Reject == nil {
		return &connectors.Error{Class: connectors.ClassData, Err: fmt.Errorf("%s: %w", bad.Place, bad.Err)}
	}

	return d.claim.Reject(ctx, bad)
}

// describeError names the file, and gives a class to an error that ends it.
func (d *typedDecoder) describeError(cause error) error {
	if d.stored.err != nil {
		return disk.ClassifyError(d.stored.err)
	}

	where, hint := d.name, ""
	if d.place.Record > 0 {
		where = fmt.Sprintf("%s: after record %d", d.name, d.place.Record)
	}

	switch {
	case container.IsMemoryLimit(cause):
		hint = d.memoryHint()
	case container.Format(d.cfg.Format).IsIncomplete(cause):
		cause = container.ErrIncomplete
	case errors.Is(cause, io.EOF):
		cause = errors.New(cause.Error()) // it must not pass for the end of the records
	}

	return &connectors.Error{Class: connectors.ClassData, Err: fmt.Errorf("%s: %w", where, cause), Hint: hint}
}

func (d *typedDecoder) memoryHint() string {
	hint, memory := "raise --memory if you trust the file", decoderMemory(d.claim.Budget)
	if needed := container.Format(d.cfg.Format).NeededMemory(&d.stored, d.size, memory); needed > memory {
		hint = fmt.Sprintf("set --memory %dMiB if you trust the file", needed>>20+1)
	}

	if d.spill.Refusal != nil {
		hint += "; " + d.spill.Refusal.Error()
	}

	return hint
}

func (d *typedDecoder) close() {
	if d.records != nil {
		d.records.Close()
	}

	d.spill.Close()
	d.records, d.stored = nil, watchedFile{}
}
