package filesink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/typed/container"
	"github.com/mqbridge/mqb/message"
)

// Each commit ends a row group. So a run that ends by itself commits less often than other routes do by default.
const (
	defaultCommitInterval = time.Second
	typedCommitInterval   = 10 * time.Second
)

// typedState is what the checkpoint record holds about a Parquet or Avro file. The appendState describes the
// visible file.
type typedState struct {
	appendState
	Format string               `json:"format"`
	Spool  container.SpoolState `json:"spool"`
}

// TypedWriter adds records to one Parquet or Avro file (see doc.go). It never writes into that
// file. Records go to a hidden spool, whose length is committed with the position. Complete then replaces
// the file by one that also has these records.
//
// For a pipe, the spool has no name, and Complete writes to the pipe.
type TypedWriter struct {
	ownedFile
	isPipe    bool
	isClaimed bool // the file and its spool belong to this run
	life      wait.Lifetime

	mu     sync.Mutex // each call holds it, so that Close waits
	spool  *container.Spool
	stored spoolFile
	synced int64 // length of the spool at the last State
	broken error // why nothing can be written any more
	warned bool
}

var (
	_ connectors.StatefulWriter = (*TypedWriter)(nil)
	_ connectors.CommitPacer    = (*TypedWriter)(nil)
)

// spoolFile passes its bytes to the disk early.
type spoolFile struct {
	*os.File    // nil while the spool is empty
	writtenBack int64
}

func (f *spoolFile) WriteAt(p []byte, offset int64) (int, error) {
	n, err := f.File.WriteAt(p, offset)
	f.writtenBack = durable.WriteBack(f.File, f.writtenBack, offset+int64(n))
	return n, err
}

func (w *TypedWriter) SpoolPath() string { return hiddenPath(w.path, "rows") }

// nextPath is the name of the finished file until it replaces the visible one.
func (w *TypedWriter) nextPath() string { return hiddenPath(w.path, "next") }

// visible returns the content that the file has now.
func (w *TypedWriter) visible() *io.SectionReader { return io.NewSectionReader(w.file, 0, w.stat.Size) }

// CommitInterval implements connectors.CommitPacer.
func (w *TypedWriter) CommitInterval() time.Duration {
	if spec := w.claim.Spec; spec.ExitOnEmpty && spec.CheckpointInterval == defaultCommitInterval {
		return max(typedCommitInterval, w.sink.cfg.CommitEvery())
	}

	return w.sink.cfg.CommitEvery()
}

// guard runs one step. If it fails, the encoder may have lost records, so only another run can retry.
func (w *TypedWriter) guard(ctx context.Context, step func() error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.broken != nil {
		return w.broken
	}

	if err := ctx.Err(); err != nil {
		return err
	}

	err := step()
	if _, isRefusal := errors.AsType[*connectors.RowsError](err); err == nil || isRefusal {
		return err
	}

	if w.broken = err; connectors.Classify(err) == connectors.ClassRetryable {
		w.broken = connectors.Connection(w.wrapError("write", err))
	}

	return w.broken
}

// Write implements connectors.PlainWriter.
func (w *TypedWriter) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	if err := w.claim.Gate(); err != nil {
		return fmt.Errorf("file sink: %s: %w", w.path, err)
	}

	return w.guard(ctx, func() error {
		if err := w.createSpool(); err != nil {
			return err
		}

		defer hook.At("append.written")
		return w.spool.Write(batch, i, j)
	})
}

func (w *TypedWriter) createSpool() (err error) {
	switch {
	case w.stored.File != nil:
	case w.isPipe:
		w.stored.File, err = disk.CreateUnnamed("")
	default:
		w.stored.File, err = createHidden(w.SpoolPath())
		w.nameDirty = true
	}

	return err
}

// createHidden creates a file beside the visible one. The access rules have allowed that one, and O_EXCL
// follows no link.
func createHidden(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600) // #nosec G304 -- see above
}

// State implements connectors.StatefulWriter.
func (w *TypedWriter) State(ctx context.Context) (state []byte, err error) {
	err = w.guard(ctx, func() error {
		spooled, err := w.spool.Flush()
		if err == nil && !w.isPipe {
			err = w.syncSpool(spooled.Length)
		}

		state = w.encodeState(w.stat, spooled)
		return err
	})
	return state, err
}

func (w *TypedWriter) syncSpool(length int64) error {
	if err := w.checkVisible(); err != nil {
		return err
	}

	if length == w.synced {
		return nil
	}

	w.synced = length
	return w.syncFile(w.stored.File)
}

// syncFile makes a file and its name durable, unless fsync is off.
func (w *TypedWriter) syncFile(file *os.File) error {
	if w.sink.cfg.Fsync == "off" {
		return nil
	}

	if err := datasync(file); err != nil || !w.nameDirty {
		return err
	}

	w.nameDirty = false
	return durable.SyncDir(filepath.Dir(w.path))
}

// checkVisible checks that no other program has changed the file, since replacing it would lose its records.
func (w *TypedWriter) checkVisible() error {
	var now unix.Stat_t
	if unix.Stat(w.path, &now) == nil && now.Dev == w.stat.Dev && now.Ino == w.stat.Ino && now.Size == w.stat.Size {
		return nil
	}

	return connectors.Permanent(w.wrapError("write", errors.New("another program has changed, moved or deleted it")),
		"put it back; to collect finished files, use name_by: source_position")
}

func (w *TypedWriter) encodeState(visible unix.Stat_t, spooled container.SpoolState) []byte {
	state, _ := json.Marshal(typedState{ // it has only numbers and text
		appendState: appendState{V: 1, Path: disk.HashOf(w.path), Device: uint64(visible.Dev), Inode: visible.Ino, Length: visible.Size},
		Format:      w.sink.cfg.Format, Spool: spooled,
	})
	return state
}

// Complete makes the committed records visible. The pipeline calls it when a run ends, and now and then
// in a run that doesn't.
func (w *TypedWriter) Complete(ctx context.Context, commit func(state []byte) error) error {
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	return w.guard(ctx, func() error {
		spooled, err := w.spool.Flush()
		switch {
		case err != nil:
			return err
		case spooled.Length == 0:
			w.warnIfEmpty()
			return nil
		case w.isPipe:
			err = w.writePipe(ctx, commit)
		default:
			err = w.replaceVisible(ctx, spooled, commit)
		}

		if err != nil {
			return err
		}

		w.spool.Clear()
		finished := w.stored.File
		w.stored, w.synced = spoolFile{}, 0
		return finished.Close()
	})
}

func (w *TypedWriter) warnIfEmpty() {
	if w.stat.Size == 0 && !w.sink.hasPiped.Load() && w.claim.Spec.ExitOnEmpty && w.sink.replacement == nil && !w.warned && w.claim.Log != nil {
		w.warned = true
		w.claim.Log.Warn("no record has arrived, so "+w.path+" is not written", logging.Surprise)
	}
}

func (w *TypedWriter) writePipe(ctx context.Context, commit func(state []byte) error) error {
	if w.sink.hasPiped.Swap(true) {
		return connectors.Permanent(w.wrapError("write", errors.New("it has got a whole file from another run or partition")), "write to a file or a directory")
	}

	// Close must not wait for a reader of the pipe that has stalled.
	from, to := io.Pipe()
	defer context.AfterFunc(ctx, func() { from.CloseWithError(ctx.Err()) })()
	copied := make(chan error, 1)
	go func() {
		defer panics.Recover(func(bug error) { from.CloseWithError(bug); copied <- bug })

		_, err := io.Copy(w.file, from)
		from.CloseWithError(err)
		copied <- err
	}()

	to.CloseWithError(w.join(ctx, to, ""))
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-copied:
		if err != nil {
			return connectors.Permanent(w.wrapError("write", err), "")
		}
	}

	return commit(w.encodeState(w.stat, container.SpoolState{}))
}

func (w *TypedWriter) join(ctx context.Context, to io.Writer, scratchDir string) error {
	scratch, err := disk.CreateUnnamed(scratchDir)
	if err != nil {
		return err
	}
	defer scratch.Close()

	return w.spool.Join(ctx, to, w.visible(), scratch)
}

// replaceVisible commits the identity of the next file, and then renames it. After a crash between the two,
// the next run renames it.
func (w *TypedWriter) replaceVisible(ctx context.Context, spooled container.SpoolState, commit func(state []byte) error) error {
	stat, err := w.buildNext(ctx, spooled)
	if err == nil {
		err = w.checkVisible()
	}

	if err != nil {
		_ = os.Remove(w.nextPath()) // it may have filled the disk
		return err
	}

	hook.At("append.joined")
	if err := commit(w.encodeState(stat, spooled.Cleared())); err != nil {
		return err
	}

	hook.At("append.join-committed")
	if err := w.renameNext(); err != nil {
		return err
	}

	return removeIfExists(w.SpoolPath())
}

func (w *TypedWriter) buildNext(ctx context.Context, spooled container.SpoolState) (stat unix.Stat_t, err error) {
	next := w.stored.File
	if w.stat.Size > 0 || !spooled.IsOneFile() || os.Link(w.SpoolPath(), w.nextPath()) != nil {
		if next, err = createHidden(w.nextPath()); err != nil {
			return stat, err
		}

		defer next.Close()

		if err := w.join(ctx, io.NewOffsetWriter(&spoolFile{File: next}, 0), filepath.Dir(w.path)); err != nil {
			return stat, err
		}
	}

	// Only root may give a file away, but a member may keep its group.
	_, _ = next.Chown(-1, int(w.stat.Gid)), next.Chown(int(w.stat.Uid), -1)
	w.nameDirty = true
	err = errors.Join(next.Chmod(fs.FileMode(w.stat.Mode).Perm()), w.syncFile(next), unix.Fstat(int(next.Fd()), &stat))
	return stat, err
}

// renameNext makes the next file the visible one. It locks it first, so that no other run gets in between.
func (w *TypedWriter) renameNext() error {
	next, err := os.OpenFile(w.nextPath(), os.O_RDWR|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}

	if isLocked, err := tryLock(next); !isLocked {
		return errors.Join(fmt.Errorf("cannot lock %s", next.Name()), err, next.Close())
	}

	if err := os.Rename(w.nextPath(), w.path); err != nil {
		return errors.Join(err, next.Close())
	}

	_ = w.file.Close() // nothing was written
	w.file, w.nameDirty = next, true
	return errors.Join(unix.Fstat(int(next.Fd()), &w.stat), w.syncFile(next))
}

func removeIfExists(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	return nil
}

// Close implements connectors.Writer.
func (w *TypedWriter) Close() error {
	w.life.End()
	w.mu.Lock()
	defer w.mu.Unlock()
	if errors.Is(w.broken, os.ErrClosed) {
		return nil
	}

	w.broken = os.ErrClosed
	if w.spool != nil {
		w.spool.Close()
		w.removeEmpty()
	}

	if w.stored.File != nil {
		_ = w.stored.Close() // State has synced what counts
	}

	if w.file == nil || w.file == os.Stdout {
		return nil
	}

	return w.file.Close() // this also releases the lock
}

// removeEmpty removes files without committed records. Without bytes, the visible one is not valid.
func (w *TypedWriter) removeEmpty() {
	if !w.isClaimed || w.synced > 0 || w.checkVisible() != nil {
		return
	}

	_ = os.Remove(w.SpoolPath())
	if w.stat.Size == 0 {
		_, _ = os.Remove(ManifestPath(w.path)), os.Remove(w.path)
	}
}
