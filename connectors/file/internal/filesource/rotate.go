package filesource

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/idle"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/message"
)

// RotatedLog reads a log across rotations: one file after another, as one partition with
// consecutive record numbers. It supports both ways of rotation.
//
//   - The file is renamed, and the writer creates a new one. We keep the old file open, and leave
//     it when the new one has records.
//   - The file is copied and then emptied. The copy has the records that we had not read yet, at
//     the same offset.
//
// Each position names its file, so that a later run finds it under its new name.
type RotatedLog struct {
	source    *Source
	claim     connectors.Claim
	path      string // the path that the writer writes to
	rechecked bool   // current was read again after a later file had records
	isRenamed bool   // at its last end, current was one of the rotated files

	mu      sync.Mutex // guards the fields below: only Read changes them, but Lag and Close use them
	current *records.Reader
	closed  bool
}

// Read implements connectors.Reader.
func (l *RotatedLog) Read(ctx context.Context) (*message.Batch, error) {
	for {
		b, err := l.current.Read(ctx)
		if err == nil {
			l.rechecked = false
			return b, nil
		}

		var next *records.Reader
		switch {
		case errors.Is(err, records.ErrRewritten):
			next, err = l.readCopy(err)
		case errors.Is(err, records.ErrReplaced), errors.Is(err, connectors.ErrEndOfInput):
			b, next, err = l.findNext(ctx, err)
		}

		switch {
		case errors.Is(err, errMoved), b == nil && next == nil && err == nil:
		case next == nil:
			return b, err
		default:
			if err := l.switchReader(next); err != nil {
				return nil, err
			}
		}
	}
}

// readCopy returns a reader of the copy that was made before the current file was emptied. Without
// a copy, the unread records are lost, and readCopy returns that error.
func (l *RotatedLog) readCopy(lost error) (*records.Reader, error) {
	f, err := l.source.findRotated(l.path, l.current.Identity())
	if err != nil {
		return nil, err
	}

	if f == nil {
		return nil, lost
	}

	return l.openReader(f, l.current.Position())
}

// findNext returns a reader of the next file, or a last batch of the current one. If there is no
// next file, it returns the error end. If it returns nothing at all, the caller reads the current
// file again.
func (l *RotatedLog) findNext(ctx context.Context, end error) (*message.Batch, *records.Reader, error) {
	f, waiting, err := l.nextFile()
	switch {
	case err != nil:
		return nil, nil, err
	case waiting:
		return nil, nil, connectors.ErrEndOfInput
	case f == nil:
		return nil, nil, end
	}

	if !l.rechecked {
		// The writer may have written to the current file after we reached its end, but before
		// it wrote to the next one.
		f.Close()
		l.rechecked = true
		return nil, nil, wait.Sleep(ctx, l.source.QuietPeriod)
	}

	// The last line won't get its line end any more.
	if b, err := l.current.ReadRest(ctx); b != nil || err != nil {
		f.Close()
		return b, nil, err
	}

	next, err := l.openReader(f, records.Position{Record: l.current.Position().Record})
	return nil, next, err
}

// nextFile opens the oldest file that is newer than the current one and has records. waiting means
// that the log was rotated, but there is no such file yet.
func (l *RotatedLog) nextFile() (f *os.File, waiting bool, err error) {
	at, err := l.current.Stat()
	if err != nil {
		return nil, false, err
	}

	l.isRenamed = false

	// An idle file gets here twice a second, so don't list its directory without a reason.
	if live, err := os.Stat(l.path); err == nil && os.SameFile(live, at) {
		return nil, false, nil
	}

	files, err := l.source.logFiles(l.path)
	if err != nil || len(files) == 0 {
		return nil, false, err
	}

	l.isRenamed = slices.ContainsFunc(files, func(file logFile) bool { return os.SameFile(file.info, at) })
	newest := &files[len(files)-1]
	if os.SameFile(newest.info, at) || newest.isLive && len(files) == 1 && linkCount(at) == 0 {
		return nil, false, nil // no rotation: another file has replaced this one
	}

	from := slices.IndexFunc(files, func(file logFile) bool { return os.SameFile(file.info, at) }) + 1
	for i := range files[from:] {
		file := &files[from+i]
		older := from == 0 && !file.isLive && !file.info.ModTime().After(at.ModTime()) // the current file was deleted
		if older || file.info.Size() == 0 {
			continue
		}

		f, err := file.openListed()
		if err != nil {
			return nil, false, err
		}

		// Skip the current file if it was compressed meanwhile. Skip a copy that is still being
		// made, because the live file still has all of its content.
		if !file.isLive && (l.source.isPacked(f, l.current.Identity()) || newest.isLive && newest.beginsWith(f)) {
			f.Close()
			continue
		}

		return f, false, nil
	}

	return nil, true, nil
}

// openReader returns a reader of the next file, which owns f.
func (l *RotatedLog) openReader(f *os.File, at records.Position) (*records.Reader, error) {
	claim := l.claim
	claim.Record.Source, at.File, at.AtEnd = "", "", false
	r, err := l.source.NewReader(f, l.path, claim, at)
	if err != nil {
		f.Close()
		return nil, err
	}

	if l.claim.Log != nil {
		l.claim.Log.Info("the log was rotated: continue in another file", "file", f.Name(), "record", at.Record)
	}

	return r, nil
}

// switchReader makes next the current reader.
func (l *RotatedLog) switchReader(next *records.Reader) error {
	l.mu.Lock()
	before := l.current
	closed := l.closed
	if !closed {
		l.current, l.rechecked = next, false
	}

	l.mu.Unlock()
	if closed {
		_ = next.Close()
		return context.Canceled
	}

	return before.Close()
}

// IdleState implements idle.Reader. The stamp describes only the live file, but the writer may still
// write to a file that was renamed.
func (l *RotatedLog) IdleState() idle.State {
	var state idle.State
	if current, ok := any(l.current).(idle.Reader); ok {
		state = current.IdleState()
	}

	state.IsBusy = state.IsBusy || l.isRenamed
	return state
}

// Settle implements connectors.Reader. There is nothing to do for a log.
func (l *RotatedLog) Settle(context.Context, message.Position) error { return nil }

// Lag implements connectors.Reader: the bytes left in the current file.
func (l *RotatedLog) Lag() int64 { return l.Current().Lag() }

// Current returns the reader of the file that is being read.
func (l *RotatedLog) Current() *records.Reader {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current
}

// Close implements connectors.Reader.
func (l *RotatedLog) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	return l.current.Close()
}

// locateFile opens the file in which a run begins: the recorded one, whatever its name is now. If
// moved is false, it opened the file at the path, which the caller has to check.
func (s *Source) locateFile(live, recorded string) (f *os.File, moved bool, err error) {
	f, err = disk.OpenRegular(s.Spec.Access, live)
	if recorded == "" || fileconfig.TakesFiles(s.Config) || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return f, false, err
	}

	id, idErr := records.ParseIdentity(recorded)
	if idErr != nil || f != nil && records.VerifyIdentity(f, id, s.Shared) == nil {
		return f, false, err
	}

	rotated, searchErr := s.findRotated(live, id)
	if rotated == nil {
		if searchErr != nil {
			err = searchErr
		}

		return f, false, err
	}

	if f != nil {
		f.Close()
	}

	return rotated, true, nil
}

// withoutRotated removes files that rotation made from another file on the list, because they are
// read as part of that log. Between two steps of a rotation the log itself may be missing, so the
// source remembers its name.
func (s *Source) withoutRotated(names []string) []string {
	if fileconfig.TakesFiles(s.Config) {
		return names
	}

	for _, name := range names {
		s.knownLogs.Store(name, true)
	}

	logs := map[string]bool{}
	for _, name := range names {
		log := logName(name)
		if _, rotated := s.knownLogs.Load(log); rotated {
			name = log
		}

		logs[name] = true
	}

	return slices.Sorted(maps.Keys(logs))
}

// firstFile returns where to begin a log that was never read: the oldest file that the configured
// path matches.
func (s *Source) firstFile(live string) string {
	if s.glob == "" || fileconfig.TakesFiles(s.Config) {
		return live
	}

	files, err := s.logFiles(live)
	if err != nil {
		return live // opening it reports the error
	}

	for _, file := range files {
		rel, err := filepath.Rel(filepath.FromSlash(s.root), file.path)
		if err == nil && file.info.Size() > 0 && doublestar.MatchUnvalidated(s.glob, filepath.ToSlash(rel)) {
			return file.path
		}
	}

	return live
}
