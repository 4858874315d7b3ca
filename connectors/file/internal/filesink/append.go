package filesink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/message"
)

// writeBytes is how much is collected before it is compressed.
const writeBytes = 256 << 10

// appendState is what the checkpoint record holds about the file (see doc.go). Bytes
// after Length were not committed, and the next run cuts them off.
type appendState struct {
	V int `json:"v"`
	// Path is a hash of the path. A different hash means that the state is from an earlier output of the route.
	Path   string         `json:"path"`
	Device uint64         `json:"device"`
	Inode  uint64         `json:"inode"`
	Length int64          `json:"length"`
	Codec  compress.Codec `json:"compression,omitempty"`
	// Keys has a fingerprint for the name of each key that an encrypted file may contain.
	Keys map[string]string `json:"keys,omitempty"`
	// Unterminated: the last record has no delimiter, because another program left it like that.
	Unterminated bool `json:"open,omitempty"`
	format.Columns
}

// Appender writes to the end of one file, which it has locked. Only one goroutine may use it,
// except for Close.
type Appender struct {
	ownedFile
	codec compress.Codec
	fsync bool // fsync is not off

	encoder      *format.Encoder
	unterminated bool  // the file ends inside a record
	dirty        bool  // written since the last sync
	broken       error // why nothing can be written any more

	buffer []byte
	// length is the length of the file, as far as we wrote it. While a member is being written,
	// it belongs to the packer.
	length       int64
	statedLength int64        // the length in the last State
	writtenBack  int64        // bytes that the kernel was asked to write to the disk
	packer       crypt.Packer // nil without compression and encryption
	inMember     bool         // the packer has begun a member

	keyFingerprints map[string]string // see appendState.Keys

	mu     sync.Mutex
	closed bool
}

var (
	_ connectors.StatefulWriter = (*Appender)(nil)
	_ connectors.CommitPacer    = (*Appender)(nil)
	_ connectors.CommitObserver = (*Appender)(nil)
)

// CommitInterval implements connectors.CommitPacer.
func (w *Appender) CommitInterval() time.Duration { return w.sink.cfg.CommitEvery() }

// Write implements connectors.PlainWriter. Readers see plain records when it returns, and
// State makes them durable. After an error, even a *connectors.RowsError, the file is as it was
// before the call, or the writer is unusable.
func (w *Appender) Write(ctx context.Context, b *message.Batch, i, j int) error {
	if err := w.checkUsable(ctx); err != nil {
		return err
	}

	if i >= j {
		return nil
	}

	// Check the gate before a reader can see the bytes (invariant 1). The next owner would cut
	// off a late write, but it is better avoided.
	if err := w.claim.Gate(); err != nil {
		return fmt.Errorf("file sink: %s: %w", w.path, err)
	}

	var from int64
	if w.packer == nil {
		if err := w.checkLength(); err != nil {
			return err
		}

		from = w.length
	}

	open, headed := w.unterminated, w.encoder.HasHeader()
	refused, err := w.writeRecords(b, i, j)
	if err != nil {
		if !errors.Is(err, w.broken) {
			err = w.wrapError("write", err)
			w.undoWrite(from, open, headed, err)
		}

		return err
	}

	hook.At("append.written")
	if refused != nil {
		return refused
	}

	return nil
}

func (w *Appender) writeRecords(b *message.Batch, i, j int) (refused *connectors.RowsError, err error) {
	at := len(w.buffer)
	if w.unterminated {
		// Another program left its last record open. End it, so that ours doesn't join it.
		w.buffer = append(w.buffer, w.encoder.Delimiter()...)
	}

	if block := w.encoder.FramedBlock(b, i, j); block != nil {
		w.unterminated = false
		return nil, w.putBlock(block)
	}

	if w.buffer, refused = w.encoder.AppendAllOrNone(w.buffer, b, i, j); refused != nil {
		w.buffer = w.buffer[:at]
		return refused, nil
	}

	w.unterminated = false
	if len(w.buffer) >= writeBytes || w.packer == nil {
		return nil, w.flushBuffer()
	}

	return nil, nil
}

func (w *Appender) putBlock(block []byte) error {
	if err := w.flushBuffer(); err != nil {
		return err
	}

	return w.writeTail(block)
}

// flushBuffer writes the buffer, or passes it to the packer.
func (w *Appender) flushBuffer() error {
	if len(w.buffer) == 0 {
		return nil
	}

	err := w.writeTail(w.buffer)
	w.buffer = w.buffer[:0]
	return err
}

// writeTail writes p at the end of the file, or passes it to the packer.
func (w *Appender) writeTail(p []byte) error {
	if w.packer == nil {
		w.dirty = true
		_, err := tail{w}.Write(p)
		return err
	}

	if !w.inMember {
		if err := w.checkLength(); err != nil {
			return err
		}
	}

	w.dirty, w.inMember = true, true
	return w.packer.Add(tail{w}, p)
}

// tail writes to the end of the file.
type tail struct{ w *Appender }

func (t tail) Write(p []byte) (int, error) {
	w := t.w
	n, err := w.file.WriteAt(p, w.length)
	w.length += int64(n)
	if err == nil {
		w.writtenBack = durable.WriteBack(w.file, w.writtenBack, w.length)
	}

	return n, err
}

// undoWrite removes what a failed Write has written, so that it can be retried. In a compressed
// or encrypted file that isn't possible.
func (w *Appender) undoWrite(length int64, open, headed bool, cause error) {
	w.buffer = w.buffer[:0]
	if w.packer != nil || w.file.Truncate(length) != nil {
		_ = w.markBroken(cause)
		return
	}

	w.length, w.unterminated = length, open
	if !headed {
		w.encoder.StartFile()
	}
}

// State implements connectors.StatefulWriter. It ends the member, waits for the disk (fsync) and
// returns where the file ends. So the record covers only durable data (invariant 2).
func (w *Appender) State(ctx context.Context) ([]byte, error) {
	if err := w.checkUsable(ctx); err != nil {
		return nil, err
	}

	if err := w.flushBuffer(); err != nil {
		return nil, w.markBroken(w.wrapError("write", err))
	}

	if w.inMember {
		w.inMember = false
		if err := w.packer.EndMember(tail{w}); err != nil {
			return nil, w.markBroken(w.wrapError("write", err))
		}
	}

	if err := w.checkLength(); err != nil {
		return nil, err
	}

	if err := w.checkPath(); err != nil {
		return nil, err
	}

	if w.fsync && w.dirty {
		// After a failed sync the content of the disk is unknown. The next run cuts it off.
		if err := datasync(w.file); err != nil {
			return nil, w.markBroken(w.wrapError("fsync", err))
		}
	}

	if w.fsync && w.nameDirty {
		if err := durable.SyncDir(filepath.Dir(w.path)); err != nil {
			return nil, w.wrapError("fsync directory", err)
		}
	}

	w.dirty, w.nameDirty, w.statedLength = false, false, w.length
	hook.At("append.synced")
	st := appendState{V: 1, Path: disk.HashOf(w.path), Codec: w.codec, Device: uint64(w.stat.Dev), Inode: w.stat.Ino, Length: w.length, Unterminated: w.unterminated}
	st.Columns, st.Keys = w.encoder.Columns(), w.keyFingerprints
	return json.Marshal(st)
}

// Close implements connectors.Writer. It leaves the file as it is: the next run cuts off what was
// not committed.
func (w *Appender) Close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return nil
	}

	w.closed = true
	if w.packer != nil {
		w.packer.Close()
	}

	if w.file == nil {
		return nil
	}

	return w.file.Close() // this also releases the lock
}

func (w *Appender) checkUsable(ctx context.Context) error {
	if w.broken != nil {
		return w.broken
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return os.ErrClosed
	}

	return ctx.Err()
}

// markBroken makes the writer unusable because of err. Only another run can retry, because it opens
// the file again. So a retryable error becomes a lost connection.
func (w *Appender) markBroken(err error) error {
	if w.broken = err; connectors.Classify(err) == connectors.ClassRetryable {
		w.broken = connectors.Connection(err)
	}

	return err
}

// checkLength checks that the file is as long as we made it. If another program truncated it, writing
// at the old end would leave a hole of NULs. If another program appended to it, we would overwrite its
// records.
func (w *Appender) checkLength() error {
	st, err := w.file.Stat()
	if err != nil {
		return w.wrapError("stat", err)
	}

	if size := st.Size(); size != w.length {
		return w.markBroken(connectors.Permanent(
			fmt.Errorf("file sink: route %s partition %s: another program has changed %s: it has %d bytes, but %d were written", w.claim.Route, w.claim.Partition.ID, w.path, size, w.length),
			"give the other program its own file"))
	}

	return nil
}

// checkPath checks that the path still leads to the file. Nobody looks for new records in a file
// that was moved away.
func (w *Appender) checkPath() error {
	var st unix.Stat_t
	err := unix.Stat(w.path, &st)
	if err == nil && st.Dev == w.stat.Dev && st.Ino == w.stat.Ino {
		return nil
	}

	return w.markBroken(connectors.Permanent(
		fmt.Errorf("file sink: route %s partition %s: %s was moved or deleted while the route appended to it", w.claim.Route, w.claim.Partition.ID, w.path),
		"put it back; to collect finished files, use name_by: source_position"))
}

func (w *ownedFile) wrapError(op string, err error) error {
	return disk.ClassifyError(fmt.Errorf("file sink: route %s partition %s: %s %s: %w", w.claim.Route, w.claim.Partition.ID, op, w.path, err))
}
