package filesource

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/message"
)

// writerPatience is how long a file must stay unchanged if it looks like an upload in progress: it has grown,
// has no records, or ends inside a row.
const writerPatience = 10 * time.Second

// What a file waits for.
const (
	waitsForWriter   = "the file is still open for writing (if files are complete when they appear, set complete_files: true)"
	waitsForQuiet    = "the file may still be written, so it is read once it is 10 s old (if files are complete when they appear, set complete_files: true)"
	waitsForNextFile = "the file is missing, so the rest of an earlier upload waits for it, or for the next file of this name"
	waitsForRemoval  = "the file is loaded, but cannot be deleted or moved (the log says why)"
)

// isComplete reports whether the writer of the open file seems to have finished.
func (r *takingReader) isComplete(looksUnfinished bool) bool {
	config := r.source.Config
	switch {
	case config.CompleteFiles:
		return true
	case r.source.FindWriter(r.file.File, r.name) == WriterActive:
		r.state.Waits = waitsForWriter
		return false
	case config.UnchangedFor > 0:
		return r.source.Now().Sub(r.file.since) >= config.UnchangedFor
	}

	return !looksUnfinished || r.claim.Spec.ExitOnEmpty || r.source.Now().Sub(r.file.since) >= writerPatience
}

// reachEnd decides what follows when the reader of the file has no further record.
func (r *takingReader) reachEnd() (*message.Batch, error) {
	f := r.file
	rest := f.reader.(idle.Reader).IdleState()
	if f.isEnded = rest.Waits == ""; f.isNamed {
		r.at.AtEnd = f.isEnded
	}

	switch text, isText := f.reader.(*records.Reader); {
	case isText && text.AwaitsLineEnd() && !r.claim.Spec.ExitOnEmpty:
		return nil, errWaiting
	case !f.isEnded && f.isRemoved && (rest.IsBusy || !r.isQuiet(f)):
		return nil, errWaiting
	case !f.isEnded && f.isAtPath():
		r.state = rest
		return nil, connectors.ErrEndOfInput
	case !f.isEnded:
		return nil, r.closeIfChanged(errLookAgain)
	case !r.hasPosition:
		return r.nameFile(true) // the record names the first file, so a position has to say that it has ended
	}

	if err := r.takeFile(); err != nil {
		if r.state.Waits = waitsForRemoval; !r.hasFailed {
			r.claim.Log.Warn("cannot delete or move a file that was read to its end", "error", err)
		}

		r.hasFailed = true
		return nil, connectors.ErrEndOfInput // Finish returns the error
	}

	switch stamp, _ := stampFile(r.name); {
	case r.file == nil:
		return nil, errLookAgain
	case stamp == idle.Gone || f.path == r.name && f.isAtPath():
		return nil, connectors.ErrEndOfInput
	}

	return nil, errWaiting // the next file is there already
}

// Settle implements connectors.Reader.
func (r *takingReader) Settle(_ context.Context, position message.Position) error {
	if n, ok := position.Number(); ok && n > r.settled.Load() {
		r.settled.Store(n)
	}

	if !r.mu.TryLock() {
		return nil // a Read takes the file, or Finish
	}

	defer r.mu.Unlock()

	return r.takeFile()
}

// Finish implements connectors.Finisher.
func (r *takingReader) Finish(context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.takeFile()
}

// takeFile deletes or moves the open file, if it has ended and all of its records are durable (invariant 2). It
// closes the file once that is no longer at its path.
func (r *takingReader) takeFile() error {
	f := r.file
	if f == nil || !f.isEnded || r.settled.Load() < r.at.Number() {
		return nil
	}

	if r.source.isBeingFilled(f.File, r.name) || !r.isStillEnded() {
		return nil
	}

	if f.isRemoved {
		r.lingerOver()
		return nil
	}

	if !f.isAtPath() {
		r.closeFile() // the mount may be empty for a moment, so this doesn't count as taken
		return nil
	}

	config, isEmpty := r.source.Config, !f.isNamed || r.at.Record == 0
	if isEmpty && f.path == r.name && config.MoveTo == "" && !config.CompleteFiles && config.UnchangedFor == 0 {
		r.state = idle.State{} // nothing says that its records won't follow
		return nil
	}

	if !r.isComplete(f.hasGrown || isEmpty) {
		return nil
	}

	defer func() { _ = os.Remove(asideDirectory(r.name)) }() // fails unless it is empty
	isTaken, err := r.removeFile()
	verb := "deleted"
	if config.MoveTo != "" {
		verb = "moved"
	}

	if err != nil && f.isAtPath() {
		return disk.ClassifyError(fmt.Errorf("file source: %s was not %s: %w", r.name, verb, err))
	}

	if r.hasFailed = false; !isTaken {
		r.closeFile() // if it is still somewhere, the next step finds it
		return nil
	}

	if isEmpty {
		r.claim.Log.Warn(fmt.Sprintf("%s was %s, but no record came from it: it had %s (if it wasn't meant to be empty, check its header and the format)",
			r.name, verb, wording.Count(f.seal.size, "byte")), logging.Surprise, logging.Event)
	}

	r.lingerOver()
	return nil
}

// isStillEnded reports whether the open file still ends where it was read to. If not, Read finds out why.
func (r *takingReader) isStillEnded() bool { return r.lookAtFile() == nil && r.file.isEnded }

// removeFile puts the file aside, checks it there, and removes it.
func (r *takingReader) removeFile() (isTaken bool, err error) {
	f, target := r.file, ""
	if there, err := os.Lstat(f.path); err == nil && !there.Mode().IsRegular() {
		return false, connectors.Permanent(errors.New("it is a link"), "name the file itself, or remove delete and move_to")
	}

	if r.source.Config.MoveTo != "" {
		if target, err = r.source.prepareMove(r.name); err != nil {
			return false, err
		}
	}

	if f.path == r.name {
		if err := r.checkGate(); err != nil {
			return false, err
		}

		aside, err := putAside(r.name)
		if err != nil {
			return false, err
		}

		f.path = aside
	}

	if !f.isAtPath() || !r.isStillEnded() {
		return false, nil
	}

	if err = r.checkGate(); err == nil && target != "" {
		err = r.source.placeFile(f.File, f.path, target)
	}

	if err != nil {
		return false, err
	}

	if err = os.Remove(f.path); errors.Is(err, fs.ErrNotExist) {
		_, err = os.Stat(filepath.Dir(f.path)) // a move may have renamed it, but the mount may also be empty
	}

	if err != nil {
		return false, err
	}

	// A file that came back after a power failure would count as a new one. Not all file systems can do this.
	_, _ = durable.SyncDir(filepath.Dir(f.path)), durable.SyncDir(filepath.Dir(r.name))
	return true, nil
}

func (r *takingReader) checkGate() error {
	if r.claim.Gate == nil {
		return nil
	}

	return r.claim.Gate()
}
