package filesink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// deadLetterWriter appends dead letters to a file that several partitions and processes share. Each
// Write appends whole records under the lock on the file, and makes them durable. A run never
// cuts letters off, so one can occur twice, with the same id.
type deadLetterWriter struct {
	sink    *sink
	claim   connectors.Claim
	path    string
	encoder *format.Encoder
	buffer  []byte
	closed  atomic.Bool
	// inspected is the csv file as it was before the last write, if its records were complete.
	inspected os.FileInfo
}

func (s *sink) openDeadLetters(claim connectors.Claim, spec *route.Spec) (connectors.Writer, error) {
	if err := s.cfg.TakesLetters(spec.Output.Config); err != nil {
		return nil, connectors.Permanent(fmt.Errorf("file sink: %s: %w", s.cfg.Path, err), "")
	}

	enc, err := format.NewEncoder(s.cfg.ContentFormat(), claim)
	if err != nil {
		return nil, err
	}

	enc.KeepFields() // a letter is the only copy of its record
	return &deadLetterWriter{sink: s, claim: claim, path: s.targetPath(claim.Partition), encoder: enc}, nil
}

// Write implements connectors.PlainWriter. Letters are rare, so it opens the file each time.
// Between two writes, the file can be moved away.
func (w *deadLetterWriter) Write(ctx context.Context, b *message.Batch, i, j int) error {
	if w.closed.Load() {
		return os.ErrClosed
	}

	if err := ctx.Err(); err != nil || i >= j {
		return err
	}

	if err := w.claim.Gate(); err != nil {
		return fmt.Errorf("file sink: %s: %w", w.path, err)
	}

	if _, err := os.Lstat(ManifestPath(w.path)); err == nil {
		// The route that appends to this file holds the lock while it runs. It may be this
		// route.
		return connectors.Permanent(fmt.Errorf("file sink: %s cannot hold dead letters: a route appends its records to it", w.path), "give the dlq its own file")
	}

	refused, err := w.appendLetters(ctx, b, i, j)
	if cap(w.buffer) > 4*writeBytes {
		w.buffer = nil
	}

	if err != nil {
		return disk.ClassifyError(fmt.Errorf("file sink: route %s partition %s: append to %s: %w", w.claim.Route, w.claim.Partition.ID, w.path, err))
	}

	if refused != nil {
		return refused
	}

	return nil
}

// appendLetters encodes messages [i, j) under the lock, because the file decides about the columns of csv.
func (w *deadLetterWriter) appendLetters(ctx context.Context, b *message.Batch, i, j int) (refused *connectors.RowsError, err error) {
	f, err := openLocked(ctx, w.path, w.openFile)
	if err != nil {
		return nil, err
	}

	defer func() { err = cmp.Or(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}

	inRecord, err := w.continueFile(f, info)
	if err != nil {
		return nil, err
	}

	w.buffer = w.buffer[:0]
	if inRecord {
		w.buffer = append(w.buffer, w.encoder.Delimiter()...) // ends the record of another program
	}

	// A refusal stops the run, and the next one would repeat the other letters.
	if w.buffer, refused = w.encoder.AppendAllOrNone(w.buffer, b, i, j); refused != nil {
		return refused, nil
	}

	if _, err := f.Write(w.buffer); err != nil {
		// The disk may be full. Remove the incomplete record.
		return nil, errors.Join(err, f.Truncate(info.Size()))
	}

	hook.At("append.written")
	if err := datasync(f); err != nil || info.Size() > 0 {
		return nil, err
	}

	// The file was empty, so its name may not be durable yet.
	return nil, durable.SyncDir(filepath.Dir(w.path))
}

// continueFile prepares the encoder for the file, and reports whether the file ends inside a record.
func (w *deadLetterWriter) continueFile(f *os.File, info os.FileInfo) (inRecord bool, err error) {
	size := info.Size()
	if size == 0 {
		w.encoder.StartFile()
		return false, nil
	}

	head, err := disk.ReadHead(f)
	if err != nil {
		return false, err
	}

	if crypt.BeginsFrame(head) {
		return false, connectors.Permanent(errors.New("the file is encrypted"), "give the dlq its own file")
	}

	from := max(0, size-int64(len(w.encoder.Delimiter())))
	if w.sink.cfg.IsCSV() {
		// A line end may be inside quotes, so csv is read from the last known end of a record.
		from = 0
		if os.SameFile(w.inspected, info) && w.inspected.Size() < size {
			from = w.inspected.Size()
		}
	}

	inRecord, inQuotes, err := w.encoder.InspectEnd(io.NewSectionReader(f, from, size-from))
	switch {
	case err != nil:
		return false, err
	case inQuotes && from > 0: // the file may have been emptied and filled again
		w.inspected = nil
		return w.continueFile(f, info)
	case inQuotes:
		return false, connectors.Permanent(errors.New("the file ends inside a quoted field"), "remove its last row, or move the file away")
	case !inRecord:
		w.inspected = info
	}

	return inRecord, w.encoder.ContinueFile(w.path, io.NewSectionReader(f, 0, size), format.Columns{})
}

func (w *deadLetterWriter) openFile() (*os.File, error) {
	if w.closed.Load() {
		return nil, os.ErrClosed
	}

	const flags = os.O_RDWR | os.O_APPEND
	rules, cfg := w.sink.spec.Access, w.sink.cfg
	f, err := rules.OpenFile(w.path, flags, 0)
	if errors.Is(err, os.ErrNotExist) {
		if err := rules.CreateDirectory(filepath.Dir(w.path), cfg.DirectoryMode()); err != nil {
			return nil, err
		}

		f, err = rules.CreateFile(w.path, flags, cfg.FileMode())
	}

	return f, err
}

// Close implements connectors.Writer.
func (w *deadLetterWriter) Close() error {
	w.closed.Store(true)
	return nil
}
