package filesink

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file/internal/filesource"
	"github.com/mqbridge/mqb/connectors/file/internal/partdir"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/lib/limit"
	"github.com/mqbridge/mqb/internal/lib/stateformat"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/route"
)

// targetPath returns the path of the file for a partition.
func (s *sink) targetPath(p connectors.Partition) string {
	if !strings.Contains(s.cfg.Path, fileconfig.PartitionToken) {
		return filepath.Clean(s.cfg.Path)
	}

	return filepath.Clean(strings.ReplaceAll(s.cfg.Path, fileconfig.PartitionToken, safeName(p.ID)))
}

// OwnsState implements connectors.StateOwner.
func (s *sink) OwnsState(partition connectors.Partition, raw []byte) bool {
	var state appendState
	return json.Unmarshal(raw, &state) == nil && state.Path == disk.HashOf(s.targetPath(partition))
}

// safeName turns the id of a partition into a unique file name.
func safeName(id string) string {
	name := url.PathEscape(id)
	if strings.HasPrefix(name, ".") {
		name = "%2E" + name[1:]
	}

	if len(name) > 150 {
		name = name[:133] + "-" + disk.HashOf(id)
	}

	return name
}

// ManifestPath returns the path of the manifest of an appended file, which says who owns the file.
func ManifestPath(path string) string { return hiddenPath(path, "json") }

// hiddenPath returns the path of a file that belongs to an output file.
func hiddenPath(path, extension string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".mqb."+extension)
}

// ownership is the content of that manifest. A file belongs to one lineage and one partition.
type ownership struct {
	parts.Manifest
	Partition string `json:"partition"`
}

// ownedFile is the output file of one partition, which a run locks and claims.
type ownedFile struct {
	sink  *sink
	claim connectors.Claim
	path  string

	file      *os.File
	stat      unix.Stat_t // when it was locked
	nameDirty bool        // the file's name may not be durable
}

// openAppend opens the file of a partition, locks it, and cuts off what was not committed. If an
// earlier owner still writes and holds the lock, openAppend waits until ctx ends.
func (s *sink) openAppend(ctx context.Context, claim connectors.Claim, spec *route.Spec) (connectors.Writer, error) {
	if spec.SharedStorage {
		return nil, errSharedAppend
	}

	w := &Appender{ownedFile: ownedFile{sink: s, claim: claim, path: s.appendPath(claim.Partition)}, codec: s.codec, fsync: s.cfg.Fsync != "off"}
	var state *appendState
	if raw := claim.Record.SinkState; len(raw) > 0 {
		state = new(appendState)
		err := json.Unmarshal(raw, state)
		if tooNew := stateformat.Check("the state of "+w.path, state.V, 1); tooNew != nil {
			return nil, fmt.Errorf("file sink: partition %s: %w", claim.Partition.ID, tooNew)
		}

		if err != nil || state.V != 1 || state.Length < 0 {
			return nil, unknownStateError(claim)
		}

		if earlier := new(typedState); json.Unmarshal(raw, earlier) == nil && earlier.Spool.Length > 0 {
			return nil, errUnfinishedOutput
		}
	}

	var err error
	if w.encoder, err = format.NewEncoder(s.content, claim); err != nil {
		return nil, err
	}

	if filesource.IsJoined(claim.Partition) {
		w.encoder.KeepFields() // a later file may have more columns than the header
	}

	own := ownership{
		Manifest:  *parts.NewManifest(claim),
		Partition: claim.Partition.ID,
	}
	err = w.lockFile(ctx, state != nil && state.Path == disk.HashOf(w.path), own)
	if err == nil {
		if state != nil && state.Path != disk.HashOf(w.path) && !state.describesFile(w.stat) {
			state = nil // of an earlier output
		}

		// The file of replays outlasts a reset of the route, and mqbctl and nodes share it.
		err = w.restoreFile(ctx, state, own, spec.ExistingParts == "skip" || letter.IsReplay(claim.Partition))
	}

	if err == nil {
		w.packer, err = crypt.NewPacker(s.keys, w.codec, crypt.File)
	}

	if err != nil {
		_ = w.Close()
		return nil, err
	}

	return w, nil
}

func unknownStateError(claim connectors.Claim) error {
	err := fmt.Errorf("file sink: partition %s: the record holds no state of a file, so the route had another output: %q", claim.Partition.ID, claim.Record.SinkState)
	return remedy.Advice(remedy.PositionUnusable).Attach(connectors.Permanent(err, ""))
}

var errSharedAppend = connectors.Permanent(errors.New("file sink: cannot append with shared_storage: an appended file belongs to one node"),
	"use name_by: source_position, whose parts may be on shared storage")

// lockFile opens the file at the path and locks it.
func (w *ownedFile) lockFile(ctx context.Context, exists bool, own ownership) error {
	for {
		if err := w.openFile(exists); err != nil {
			return err
		}

		if err := w.awaitLock(ctx, own); err != nil {
			return err
		}

		// The file may have been replaced while we waited.
		st, err := os.Stat(w.path)
		ours, err2 := w.file.Stat()
		if err == nil && err2 == nil && os.SameFile(st, ours) {
			if err := unix.Fstat(int(w.file.Fd()), &w.stat); err != nil {
				return w.wrapError("stat", err)
			}

			return w.checkOwner()
		}

		_ = w.file.Close()
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}

// checkOwner keeps a stale owner that has got the lock from cutting what a successor has committed. A replay
// has no lease, and would take the call for a write.
func (w *ownedFile) checkOwner() error {
	if letter.IsReplay(w.claim.Partition) {
		return nil
	}

	return w.claim.Gate()
}

func (w *ownedFile) openFile(exists bool) error {
	st, err := os.Stat(w.path)
	switch {
	case err == nil && st.IsDir():
		return isDirectoryError(w.path)
	case err == nil && !st.Mode().IsRegular():
		return connectors.Permanent(fmt.Errorf("file sink: %s is not a regular file", w.path), "")
	case errors.Is(err, fs.ErrNotExist) && exists:
		return w.regressedError(fmt.Errorf("%s was deleted", w.path))
	case errors.Is(err, fs.ErrNotExist):
		if err := w.sink.spec.Access.CreateDirectory(filepath.Dir(w.path), w.sink.cfg.DirectoryMode()); err != nil {
			return w.wrapError("create the directory of", err)
		}

		w.nameDirty = true
	}

	open := w.sink.spec.Access.CreateFile
	if exists {
		open = w.sink.spec.Access.OpenFile
	}

	if w.file, err = open(w.path, os.O_RDWR, w.sink.cfg.FileMode()); err != nil {
		return w.wrapError("open", err)
	}

	return nil
}

// awaitLock waits for the lock. If another partition of this route holds it, awaitLock fails,
// because that partition won't release it.
func (w *ownedFile) awaitLock(ctx context.Context, own ownership) error {
	began, said := time.Now(), false
	for {
		ok, err := tryLock(w.file)
		if err != nil {
			return w.wrapError("lock", err)
		}

		if ok {
			return nil
		}

		there, err := w.readOwner()
		if err != nil {
			return err
		}

		if there != nil && there.SameLineage(&own.Manifest) && there.Partition != own.Partition {
			return w.partitionError(there)
		}

		if !said && time.Since(began) > time.Second && w.claim.Log != nil {
			said = true
			w.claim.Log.Warn("waiting for the lock on the output file: another writer has it open", "file", w.path)
		}

		if err := wait.Sleep(ctx, lockPoll); err != nil {
			return fmt.Errorf("file sink: %s: waiting for its lock, which another writer holds: %w", w.path, err)
		}
	}
}

// lockPoll is the time between two attempts to get a lock.
const lockPoll = 20 * time.Millisecond

func (w *ownedFile) partitionError(there *ownership) error {
	err := fmt.Errorf("file sink: route %s: partition %s cannot append to %s, which partition %s appends to", w.claim.Route, w.claim.Partition.ID, w.path, there.Partition)
	return connectors.Permanent(cause.Mark(err, cause.Cause{Kind: cause.SharedFile}),
		"put "+fileconfig.PartitionToken+" into the path, so that each partition has its own file, or use name_by: source_position")
}

// describesFile reports whether s is the state of a file.
func (s *appendState) describesFile(stat unix.Stat_t) bool {
	return s.Device == uint64(stat.Dev) && s.Inode == stat.Ino
}

// restoreFile claims the locked file and cuts it to its committed length. It cuts nothing before it
// is certain that this is the file of the record.
func (w *Appender) restoreFile(ctx context.Context, state *appendState, own ownership, skip bool) error {
	st, err := w.file.Stat()
	if err != nil {
		return w.wrapError("stat", err)
	}

	size := st.Size()
	if state != nil {
		switch {
		case !state.describesFile(w.stat):
			return w.regressedError(fmt.Errorf("%s is not the file that was written (inode %d:%d, now %d:%d)", w.path, state.Device, state.Inode, w.stat.Dev, w.stat.Ino))
		case size < state.Length:
			// Never extend the file: that would fill it with NULs.
			return w.regressedError(fmt.Errorf("%s has %d bytes, but %d were committed", w.path, size, state.Length))
		case state.Codec != w.codec:
			return connectors.Permanent(fmt.Errorf("file sink: %s was written with compression: %s, but the route now has %s", w.path, state.Codec, w.codec), "write to another file")
		}
	}

	kept := appendState{Length: size}
	if state != nil {
		kept = *state
	}

	if err := w.checkEncryption(kept.Length, kept.Keys); err != nil {
		return err
	}

	if err := w.claimFile(own, state != nil, size, skip); err != nil {
		return err
	}

	if state == nil {
		w.length = size
		w.noteCommitted(size)
		return w.inspectFile(size)
	}

	if size > state.Length {
		wasSet, wasRestored := resume.WasSet(ctx), w.notedLength() > state.Length
		if wasSet && wasRestored && w.endsWithRecord(size) {
			return w.regressedError(fmt.Errorf("%s has %d bytes, but %d were committed", w.path, size, state.Length)) // the run then takes it as it is
		}

		if err := resume.Cut(ctx, func() error { return w.cut(size, state.Length, wasSet || wasRestored) }); err != nil {
			return err
		}
	}

	w.length, w.writtenBack, w.unterminated = state.Length, state.Length, state.Unterminated
	return w.readColumns(state.Columns)
}

// endsWithRecord is false if a crash has torn the file's last record or member.
func (w *Appender) endsWithRecord(size int64) bool {
	w.length = size
	text, err := w.openEnd(size)
	if err != nil {
		return false
	}
	defer text.Close()

	isUnterminated, inQuotes, err := w.encoder.InspectEnd(text)
	return err == nil && !isUnterminated && !inQuotes
}

// openEnd returns as much text as it takes to judge the end of the file.
func (w *Appender) openEnd(size int64) (compress.Reader, error) {
	from := int64(0)
	if w.codec == compress.None && w.sink.keys == nil && w.sink.cfg.ContentFormat().Name() != format.CSV {
		from = max(0, size-int64(len(w.encoder.Delimiter())))
	}

	return w.openText(from)
}

// inspectFile reads a file that no run of this series has written to. If the file ends inside a
// record, the next write ends that record. A compressed file must end with a whole member, and an
// encrypted one with a whole frame. A csv file must not end inside quotes, because the open field
// would swallow what we append.
func (w *Appender) inspectFile(size int64) error {
	w.writtenBack = size
	if size == 0 {
		return nil
	}

	text, err := w.openEnd(size)
	if err != nil {
		return w.wrapError("read", err)
	}
	defer text.Close()

	var inQuotes bool
	switch w.unterminated, inQuotes, err = w.encoder.InspectEnd(text); {
	case err != nil && w.sink.keys != nil:
		return connectors.Permanent(fmt.Errorf("file sink: route %s: cannot append to %s: %w", w.claim.Route, w.path, err),
			"the output needs all keys of an existing file, and the file must be complete; or write to another file")
	case err != nil && w.codec == compress.None:
		return w.wrapError("read", err)
	case err != nil:
		return connectors.Permanent(fmt.Errorf("file sink: %s was not written by this route and does not end like a %s file: %w", w.path, w.codec, err),
			"repair it, or write to another file")
	}

	if err := w.readColumns(format.Columns{}); err != nil {
		return err
	}

	if inQuotes {
		return connectors.Permanent(fmt.Errorf("file sink: %s was not written by this route and ends inside a quoted field", w.path),
			"repair it, or write to another file")
	}

	return nil
}

// openText returns the decrypted and decompressed content of the file from an offset.
func (w *Appender) openText(from int64) (compress.Reader, error) {
	return crypt.NewReader(w.sink.keys, w.codec, bufio.NewReaderSize(io.NewSectionReader(w.file, from, w.length-from), disk.BlockBytes), compress.MaxWindow)
}

// readColumns makes the encoder continue under the columns of a csv file.
func (w *Appender) readColumns(last format.Columns) error {
	if w.sink.cfg.ContentFormat().Name() != format.CSV || w.length == 0 {
		return nil
	}

	text, err := w.openText(0)
	if err != nil {
		return w.wrapError("read", err)
	}
	defer text.Close()

	if err := w.encoder.ContinueFile(w.path, text, last); err != nil {
		return fmt.Errorf("file sink: %w", err)
	}

	return nil
}

// claimFile makes sure that the file belongs to this partition and this lineage.
func (w *ownedFile) claimFile(own ownership, resumed bool, size int64, skip bool) error {
	there, err := w.readOwner()
	if err != nil {
		return err
	}

	switch {
	case there != nil && there.SameLineage(&own.Manifest):
		if there.Partition != own.Partition {
			return w.partitionError(there)
		}

		return nil
	case there == nil, !resumed && (size == 0 || skip):
		return w.writeOwner(own)
	}

	hint := remedy.FileOfAnotherRoute()
	if resumed {
		hint = "write to another file"
	}

	return &connectors.Error{Class: connectors.ClassForeign, Err: parts.ForeignError(fmt.Sprintf("file sink: route %s: %s %s", w.claim.Route, w.path, describeFileLineage(there, own))), Hint: hint}
}

// describeFileLineage says who owns the file.
func describeFileLineage(there *ownership, own ownership) string {
	switch {
	case there.RouteUID == own.RouteUID:
		return "was written by this route before its position was reset"
	case there.Route == own.Route:
		return fmt.Sprintf("was written by an earlier copy, or by another route of the same name (uid %s)", there.RouteUID)
	}

	return fmt.Sprintf("belongs to route %s (uid %s)", there.Route, there.RouteUID)
}

func (w *ownedFile) readOwner() (*ownership, error) {
	b, err := limit.ReadFile(ManifestPath(w.path), partdir.MaxManifestBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}

	if err != nil {
		return nil, w.wrapError("read the manifest of", err)
	}

	if err := parts.CheckManifest(ManifestPath(w.path), b); err != nil {
		return nil, fmt.Errorf("file sink: %w", err)
	}

	var o ownership
	if err := json.Unmarshal(b, &o); err != nil {
		return nil, connectors.Permanent(fmt.Errorf("file sink: %s: %w", ManifestPath(w.path), err), "restore it, or write to another file")
	}

	return &o, nil
}

// writeOwner replaces the manifest. The caller holds the lock on the file.
func (w *ownedFile) writeOwner(o ownership) error {
	if err := partdir.ReplaceManifest(ManifestPath(w.path), parts.EncodeManifest(o), w.sink.cfg.FileMode()); err != nil {
		return w.wrapError("write the manifest of", err)
	}

	w.nameDirty = true // the first State makes its name durable
	return nil
}

// regressedError says that the file lacks committed records (invariant 10).
func (w *ownedFile) regressedError(err error) error {
	return remedy.OutputFileChanged(w.claim.Record.Position).Attach(
		fmt.Errorf("%w: file sink: route %s partition %s: %w", checkpoint.ErrRegressed, w.claim.Route, w.claim.Partition.ID, err))
}
