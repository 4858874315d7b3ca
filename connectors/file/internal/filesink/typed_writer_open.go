package filesink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/container"
	"github.com/mqbridge/mqb/route"
)

// openTyped returns the writer of one Parquet or Avro file, or of a pipe that gets one.
func (s *sink) openTyped(ctx context.Context, claim connectors.Claim, spec *route.Spec) (connectors.Writer, error) {
	claim.Spec = spec
	w := &TypedWriter{ownedFile: ownedFile{sink: s, claim: claim, path: s.cfg.Path}, isPipe: disk.IsStream(s.cfg.Path), life: wait.NewLifetime()}
	if err := w.open(ctx); err != nil {
		_ = w.Close()
		return nil, err
	}

	return w, nil
}

func (w *TypedWriter) open(ctx context.Context) error {
	state, err := w.readState()
	if err != nil {
		return err
	}

	if w.isPipe {
		return w.openPipe(ctx, state)
	}

	return w.restoreFiles(ctx, state)
}

// openSpool also checks that records can be added to the visible file.
func (w *TypedWriter) openSpool(ctx context.Context, state container.SpoolState) (err error) {
	cfg, site := w.sink.cfg, w.sink.site
	options := container.Options{
		Format: container.Format(cfg.Format), Compression: cfg.Compression, Settings: cfg.SchemaConfig, Log: w.claim.Log, Rounded: w.claim.Rounded,
		Shared: container.SharedOf(site.Env.Scope, w.claim.Route, site.Leg), Partition: w.claim.Partition.ID,
	}
	if w.spool, err = container.NewSpool(ctx, options, &w.stored, state, w.visible()); err != nil && ctx.Err() == nil {
		return connectors.Permanent(w.wrapError("append to", err), "write to another file")
	}

	return err
}

// readState returns the committed state. It is zero in the first run.
func (w *TypedWriter) readState() (state typedState, _ error) {
	raw := w.claim.Record.SinkState
	if len(raw) == 0 {
		return state, nil
	}

	err := json.Unmarshal(raw, &state)
	if tooNew := stateformat.Check("the state of "+w.path, state.V, 1); tooNew != nil {
		return state, fmt.Errorf("file sink: partition %s: %w", w.claim.Partition.ID, tooNew)
	}

	if err != nil || state.V != 1 {
		return state, unknownStateError(w.claim)
	}

	return state, nil
}

func (w *TypedWriter) openPipe(ctx context.Context, state typedState) (err error) {
	switch {
	case !w.claim.Spec.ExitOnEmpty:
		return connectors.Permanent(w.wrapError("write", errors.New("a pipe gets its file at the end of the input")), "set exit_on_empty, or copy with --drain")
	case state.Spool.Length > 0:
		return remedy.Advice(remedy.PositionUnusable).Attach(connectors.Permanent(w.wrapError("write", errors.New("an earlier run has ended before it wrote its records")), ""))
	}

	if w.file, err = w.sink.openPipe(ctx, w.claim, w.claim.Spec); err != nil {
		return err
	}

	return w.openSpool(ctx, container.SpoolState{})
}

// restoreFiles locks the file, and returns it and its spool to their committed state.
func (w *TypedWriter) restoreFiles(ctx context.Context, state typedState) error {
	if w.claim.Spec.SharedStorage {
		return errSharedAppend
	}

	w.path = w.sink.appendPath(w.claim.Partition)
	if info, err := os.Lstat(w.path); err == nil && info.Mode()&fs.ModeSymlink != 0 {
		return connectors.Permanent(w.wrapError("write", errors.New("it is a link, which the new file would replace")), "name the file itself")
	}

	own := ownership{Manifest: *parts.NewManifest(w.claim), Partition: w.claim.Partition.ID}
	hasRecords := state.Length > 0 || state.Spool.Length > 0
	if err := w.lockFile(ctx, hasRecords && state.Path == disk.HashOf(w.path), own); err != nil {
		return err
	}

	isOwn := state.Path == disk.HashOf(w.path) || state.describesFile(w.stat)
	if !isOwn && state.Spool.Length > 0 {
		return errUnfinishedOutput
	}

	if isOwn && hasRecords {
		if err := w.restoreVisible(state); err != nil {
			return err
		}
	} else {
		state = typedState{}
	}

	// Whoever deleted the file has given up its spool too.
	if info, err := os.Stat(w.SpoolPath()); err == nil && info.Size() > 0 && !isOwn && !w.nameDirty {
		return connectors.Permanent(w.wrapError("write", errors.New("an earlier copy or route has not finished it")), remedy.FileUnfinished(w.SpoolPath()))
	}

	if err := w.openSpool(ctx, state.Spool); err != nil {
		return err
	}

	if err := w.claimFile(own, state.V != 0, w.stat.Size, w.claim.Spec.ExistingParts == "skip" || letter.IsReplay(w.claim.Partition)); err != nil {
		return err
	}

	if err := w.restoreSpool(state.Spool.Length); err != nil {
		return err
	}

	err := w.spool.CheckEarlier(ctx, w.visible())
	if _, isUnfit := errors.AsType[*typed.RecordError](err); isUnfit {
		return connectors.Permanent(w.wrapError("append to", err), "give the setting schema the types that earlier records were written with")
	}

	return disk.ClassifyError(err)
}

var errUnfinishedOutput = remedy.Advice(remedy.PreviousFileUnfinished).Attach(
	connectors.Permanent(errors.New("file sink: the previous output of the route has committed records that are not in its file yet"), ""))

// restoreVisible checks the file, and completes a replacement that was committed.
func (w *TypedWriter) restoreVisible(state typedState) error {
	if state.Format != w.sink.cfg.Format {
		return connectors.Permanent(w.wrapError("append to", errors.New("it was written in another format")), "write to another file")
	}

	var next unix.Stat_t
	if unix.Lstat(w.nextPath(), &next) == nil && state.describesFile(next) && next.Size == state.Length {
		if err := w.renameNext(); err != nil {
			return w.wrapError("replace", err)
		}
	}

	if !state.describesFile(w.stat) || w.stat.Size != state.Length {
		return w.regressedError(fmt.Errorf("%s is not the file that was written: another program has changed or replaced it", w.path))
	}

	return nil
}

// restoreSpool cuts off what was not committed. It removes an empty spool instead, which may be another
// name of the visible file.
func (w *TypedWriter) restoreSpool(length int64) error {
	w.synced, w.isClaimed = length, true
	if err := removeIfExists(w.nextPath()); err != nil {
		return disk.ClassifyError(err)
	}

	if length == 0 {
		return disk.ClassifyError(removeIfExists(w.SpoolPath()))
	}

	info, err := os.Stat(w.SpoolPath())
	if errors.Is(err, fs.ErrNotExist) || err == nil && info.Size() < length {
		return w.regressedError(fmt.Errorf("%s was deleted or cut, but has committed records", w.SpoolPath()))
	}

	if w.stored.File, err = os.OpenFile(w.SpoolPath(), os.O_RDWR|unix.O_NOFOLLOW, 0); err != nil {
		return disk.ClassifyError(err)
	}

	return disk.ClassifyError(w.stored.Truncate(length))
}
