package parts

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"sync"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/backup"
	"github.com/mqbridge/mqb/internal/flow/partcount"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/message"
)

const (
	// writeBytes is the size of a write. Larger blocks are written at once.
	writeBytes = 256 << 10
	// directBytes is the size from which a block is written without copying it first.
	directBytes = 64 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var errNameTaken = errors.New("another writer has taken the name (its records are read again for a new part)")

// writer is the PartWriter of one run. Stage, Seal, OpenPart and Abort belong to one goroutine,
// Publish, Exists and Covered to another. Any may call Close.
type writer struct {
	*inventory
	encoder *format.Encoder
	// packer is nil without compression and encryption. The first part creates it.
	packer crypt.Packer

	// Only the staging goroutine uses these: the unwritten bytes of the open part, and the
	// number of spools so far.
	buffer []byte
	spools int
	// preview is nil unless the open part may be the one that an earlier run promised.
	preview   *previewCheck
	hasSealed bool

	mu     sync.Mutex
	open   *spool
	sealed map[string]*spool // by name of the part
	closed bool
}

// spool is an unfinished part. The staging goroutine writes
// it, or the packer if it is compressed or encrypted.
type spool struct {
	file        *os.File
	records     int64
	bytes       int64  // before compression
	crc         uint32 // before compression and encryption, whose output varies
	stored      int64  // bytes in the file
	writtenBack int64  // bytes that the kernel was asked to write to the disk
	content     string // Label.Content, once it is sealed
	// hasTopicState means that its records have the settings and the number of partitions of a Kafka topic.
	hasTopicState bool
}

// Stage implements connectors.PartWriter. An error discards the open part. Only a
// *connectors.RowsError (a payload that the format cannot hold) leaves it as it was before the
// call.
func (w *writer) Stage(ctx context.Context, b *message.Batch, i, j int) error {
	if err := ctx.Err(); err != nil || i >= j {
		return err
	}

	sp, err := w.currentSpool()
	if err != nil {
		return err
	}

	if block := w.encoder.FramedBlock(b, i, j); block != nil {
		err = w.writeBlock(sp, block)
	} else {
		var refused *connectors.RowsError
		if w.buffer, refused = w.encoder.AppendAllOrNone(w.buffer, b, i, j); refused != nil {
			return refused
		}

		if len(w.buffer) >= writeBytes {
			err = w.flushBuffer(sp)
		}
	}

	if err != nil {
		_ = w.Abort()
		return w.wrapError("write part", err)
	}

	if sp.records == 0 && w.claim.Spec.FaithfulCopy {
		_, sp.hasTopicState = b.Meta(i, backup.KafkaPartition)
	}

	sp.records += int64(j - i)
	w.preview.addMessages(b, i, j)
	w.content.addMessages(b, i, j)
	hook.At("part.staged")
	return nil
}

// currentSpool returns the open part, and opens one if needed.
func (w *writer) currentSpool() (*spool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return nil, os.ErrClosed
	}

	if w.open != nil {
		return w.open, nil
	}

	if err := w.startPreviewCheck(); err != nil {
		return nil, err
	}

	w.spools++
	f, err := w.createSpool(w.spools)
	if err != nil {
		return nil, w.wrapError("create spool", err)
	}

	sp := &spool{file: f}
	if w.packer == nil {
		if w.packer, err = crypt.NewPacker(w.options.Keys, w.options.Codec, w.options.Layout); err != nil {
			removeFile(sp.file)
			return nil, w.wrapError("compress", err)
		}
	}

	if w.buffer == nil {
		w.buffer = make([]byte, 0, writeBytes+directBytes)
	}

	w.buffer = w.buffer[:0]
	w.encoder.StartFile()
	w.expectEarlier()
	w.content.startPart()
	w.open = sp
	return w.open, nil
}

// writeBlock appends p to the part. Small blocks go through the buffer.
func (w *writer) writeBlock(sp *spool, p []byte) error {
	if len(p) < directBytes {
		w.buffer = append(w.buffer, p...)
		if len(w.buffer) < writeBytes {
			return nil
		}

		return w.flushBuffer(sp)
	}

	if err := w.flushBuffer(sp); err != nil {
		return err
	}

	return w.writeCounted(sp, p)
}

func (w *writer) flushBuffer(sp *spool) error {
	if len(w.buffer) == 0 {
		return nil
	}

	err := w.writeCounted(sp, w.buffer)
	w.buffer = w.buffer[:0]
	return err
}

func (w *writer) writeCounted(sp *spool, p []byte) (err error) {
	sp.crc = crc32.Update(sp.crc, castagnoli, p)
	sp.bytes += int64(len(p))
	if w.packer != nil {
		return w.packer.Add(sp, p)
	}

	_, err = sp.Write(p)
	return err
}

// Write implements io.Writer for the packer.
func (sp *spool) Write(p []byte) (int, error) {
	n, err := sp.file.Write(p)
	sp.stored += int64(n)
	if err == nil {
		sp.writtenBack = durable.WriteBack(sp.file, sp.writtenBack, sp.stored)
	}

	return n, err
}

// OpenPart implements connectors.PartWriter.
func (w *writer) OpenPart() (records, bytes int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.open == nil {
		return 0, 0
	}

	return w.open.records, w.open.bytes + int64(len(w.buffer))
}

// Seal implements connectors.PartWriter. A part without records is an empty file that still covers
// its range.
func (w *writer) Seal(_ context.Context, from, end message.Position, name string) (checkpoint.Intent, error) {
	first, last, err := w.recordRange(from, end)
	if err != nil {
		return checkpoint.Intent{}, err
	}

	if name == "" {
		name = w.newName(connectors.Range{First: first, Last: last})
	} else if err := w.checkName(name); err != nil {
		return checkpoint.Intent{}, err
	} else if err := w.checkEncryption(name); err != nil {
		return checkpoint.Intent{}, err
	}

	sp, err := w.currentSpool()
	if err != nil {
		return checkpoint.Intent{}, err
	}

	if err := w.flushBuffer(sp); err != nil {
		_ = w.Abort()
		return checkpoint.Intent{}, w.wrapError("write part", err)
	}

	// A restore knows an empty part by its size, which the header of encryption would hide.
	if isBare := sp.records == 0 && w.options.Keys != nil && w.claim.Spec.FaithfulCopy; w.packer != nil && !isBare {
		if err := w.packer.EndMember(sp); err != nil {
			_ = w.Abort()
			return checkpoint.Intent{}, w.wrapError("write part", err)
		}
	}

	durable.StartWriteback(sp.file, sp.writtenBack, sp.stored-sp.writtenBack)
	sp.content = w.contentLabel()

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return checkpoint.Intent{}, os.ErrClosed
	}

	w.open = nil
	if old := w.sealed[name]; old != nil {
		removeFile(old.file)
	}

	w.sealed[name] = sp
	hook.At("part.sealed")
	return checkpoint.Intent{
		From: from, End: end, First: first, Last: last, Name: name, ID: w.id,
		Records: sp.records, Bytes: sp.bytes, Digest: w.promisedDigest(name, sp),
	}, nil
}

// promisedDigest returns the digest of a sealed part for its promise. A Kafka topic may have changed its state since
// an earlier run promised the part, and either state is right. Then only the number of records is compared.
func (w *writer) promisedDigest(name string, sp *spool) string {
	digest := w.hideDigest(name, name, w.digestOf(name, sp))
	for _, promise := range w.claim.Record.Intents {
		if promise.Name == name && sp.hasTopicState {
			return promise.Digest
		}
	}

	return digest
}

// Publish implements connectors.PartWriter. The content becomes durable before the name, and the
// name before Publish returns.
func (w *writer) Publish(ctx context.Context, in checkpoint.Intent) error {
	hook.At("part.before-publish")
	w.mu.Lock()
	sp := w.sealed[in.Name]
	w.mu.Unlock()
	if sp == nil {
		return w.requireFinished(ctx, in, w.Exists)
	}

	if err := w.place.Complete(sp.file); err != nil {
		w.dropSpool(in.Name, sp)
		return w.wrapError("complete part "+in.Name, err)
	}

	if err := ctx.Err(); err != nil {
		return err
	}

	if err := w.index.announce(ctx, in.Name); err != nil {
		return w.wrapError("publish part "+in.Name, err)
	}

	// Check the gate before the step that cannot be undone (invariant 1). A late part would
	// change nothing, but it is better avoided.
	if err := w.claim.Gate(); err != nil {
		return fmt.Errorf("%s: part %s: %w", w.options.Sink, in.Name, err)
	}

	err := w.labels.PublishLabeled(ctx, sp.file, in.Name, Label{ID: in.ID, Content: sp.content})
	w.dropSpool(in.Name, sp)
	if errors.Is(err, fs.ErrExist) {
		return w.checkExisting(ctx, in)
	}

	if err != nil {
		return w.wrapError("publish part "+in.Name, err)
	}

	partcount.Of(w.options.Scope).Add(w.claim.Route, sp.stored)
	return nil
}

// checkExisting accepts a part that this run or an earlier one has created for the same promise. Anything
// else under its name ends the run, and the next one makes a new promise.
func (w *writer) checkExisting(ctx context.Context, in checkpoint.Intent) error {
	size, label, err := w.labels.Stat(ctx, in.Name)
	if err != nil {
		return w.wrapError("look for part "+in.Name, err)
	}

	if !w.isPromised(in, size, label) {
		return w.wrapError("publish part "+in.Name, errNameTaken)
	}

	if w.packer == nil && size != in.Bytes && w.claim.Log != nil {
		w.claim.Log.Warn("kept an existing part of the same name, but its size differs", "part", in.Name, "there", size, "ours", in.Bytes)
	}

	return nil
}

// Exists implements connectors.PartWriter.
func (w *writer) Exists(ctx context.Context, in checkpoint.Intent) (bool, error) {
	state, err := w.inspect(ctx, in)
	return state == connectors.PromiseKept, err
}

// Abort implements connectors.PartWriter.
func (w *writer) Abort() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.open != nil {
		if w.packer != nil {
			w.packer.DiscardMember()
		}

		removeFile(w.open.file)
		w.open = nil
	}

	return nil
}

// Close implements connectors.Writer. A call in progress fails.
func (w *writer) Close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	if w.packer != nil {
		w.packer.Close() // now nobody writes to the spools
	}

	if w.open != nil {
		removeFile(w.open.file)
		w.open = nil
	}

	for name, sp := range w.sealed {
		removeFile(sp.file)
		delete(w.sealed, name)
	}

	return nil
}

// dropSpool forgets a sealed part and removes its spool.
func (w *writer) dropSpool(name string, sp *spool) {
	w.mu.Lock()
	if w.sealed[name] == sp {
		delete(w.sealed, name)
	}

	w.mu.Unlock()
	removeFile(sp.file)
}
