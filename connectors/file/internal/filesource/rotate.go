package filesource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"sync"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/lib/wait"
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
// Each position names its file, so that a later run finds it under its new name. That name is the
// evidence of how the log's rotated files are named.
type RotatedLog struct {
	source *Source
	claim  connectors.Claim
	path   string      // the path that the writer writes to
	at     logPosition // while there is a current file, only at.Log is up to date
	isNew  bool        // the partition has not begun a file

	rechecked     bool  // current was read again after a later file had records
	isBusy        bool  // see IdleState
	isCopy        bool  // current is a copy of the position's file
	isShortCopy   bool  // it ends before the position, so only leaveFile may find that it has grown
	wasFinished   bool  // this run has read the position's file to its end after it had left the path
	hasLeftFolder bool  // that file was moved to another folder
	openedAt      int64 // when current had last been written to before it was opened
	latest        int64 // limits at.Log.Modified

	stamp     string     // of the path before the last resume
	waiting   idle.State // while there is no current file
	guessedAt time.Time  // see hasPatience
	rest      fileRest   // of the file that is opened next

	reopened *records.Reader // the last one of a kept file
	file     *os.File        // of current

	mu      sync.Mutex      // guards the fields below: only Read changes them, but Lag and Close use them
	current *records.Reader // nil while there is no file to read
	closed  bool
}

var _ idle.Reader = (*RotatedLog)(nil)

// Read implements connectors.Reader.
func (l *RotatedLog) Read(ctx context.Context) (*message.Batch, error) {
	for ctx.Err() == nil {
		batch, err := l.readOrMove(ctx)
		if batch != nil {
			return batch, nil
		}

		if errors.Is(err, errUndecided) {
			if l.isBusy = true; !l.endsAtEnd() || l.source.rivalPoll == 0 {
				return nil, connectors.ErrEndOfInput
			}

			err = wait.Sleep(ctx, l.source.rivalPoll)
		}

		if err != nil && !errors.Is(err, errMoved) {
			return nil, err
		}
	}

	return nil, ctx.Err()
}

// readOrMove returns nothing at all if the caller has to read again.
func (l *RotatedLog) readOrMove(ctx context.Context) (*message.Batch, error) {
	if l.current == nil {
		if stamp, err := l.source.Stamp(l.claim.Partition); err != nil || stamp == "" || stamp != l.stamp || l.waiting.IsBusy {
			if err := l.resume(ctx); err != nil {
				return nil, err
			}
		}

		if l.current == nil {
			return nil, connectors.ErrEndOfInput
		}
	}

	if l.at.id.HeadLen == 0 && !l.at.AtEnd && !l.endsAtEnd() {
		return l.leaveEmpty()
	}

	if l.isShortCopy {
		return l.leaveFile(ctx, false)
	}

	batch, err := l.current.Read(ctx)
	switch isRewritten := errors.Is(err, records.ErrRewritten); {
	case isRewritten && !l.isCopy:
		return nil, l.openCopy(ctx, err)
	case isRewritten: // we had read lines that were written after the copy was made
		return l.leaveFile(ctx, false)
	case errors.Is(err, records.ErrReplaced), errors.Is(err, connectors.ErrEndOfInput):
		return l.leaveFile(ctx, true)
	}

	if err != nil {
		return nil, err
	}

	l.rechecked, l.isCopy = false, false
	return l.completeBatch(batch)
}

// leaveEmpty closes a first file that is empty. It returns a batch without records, which commits that
// nothing is lost if the file is deleted.
func (l *RotatedLog) leaveEmpty() (*message.Batch, error) {
	l.at.AtEnd, l.at.File = true, l.at.id.String()
	l.at.Log.Modified, l.stamp = l.openedAt, ""

	batch := message.NewBatch()
	batch.End = l.at.Encode()
	l.at.Log.addTo(batch)
	return batch, l.switchReader(nil)
}

func (l *RotatedLog) completeBatch(batch *message.Batch) (*message.Batch, error) {
	info, err := l.current.Stat()
	if err != nil {
		batch.Release()
		return nil, err
	}

	l.at.Log.Modified = min(info.ModTime().UnixNano(), l.latest)
	l.at.Log.addTo(batch)
	return batch, nil
}

func (l *RotatedLog) endsAtEnd() bool { return cmp.Or(l.claim.Spec, l.source.Spec).ExitOnEmpty }

// isAtPath reports whether the current file is the live one.
func (l *RotatedLog) isAtPath() bool {
	current, err := l.current.Stat()
	return err == nil && l.source.holdsFile(l.path, &logFile{info: current})
}

// view lists the log's files. If the position's file has a name of a new shape, the log adopts that shape.
func (l *RotatedLog) view(ctx context.Context) (*logView, error) {
	if l.current != nil {
		l.at.Position, l.at.id = l.current.Position(), l.current.Identity()
		l.at.lacksSum = l.at.lacksSum && !l.at.Sum.HasText()
	}

	view, err := l.source.viewLog(ctx, l.path, l.at)
	if err == nil && view.keepsInode && view.own >= 0 {
		l.at.Log.Truncates = true
	}

	if err != nil || view.own < 0 {
		return view, err
	}

	own := &view.files[view.own]
	isTaken, err := l.isTaken(ctx, view)
	if err != nil {
		return nil, err
	}

	if isTaken {
		without := logPosition{Log: l.at.Log, claim: l.at.claim}
		if !l.at.wasEmpty() {
			without.Log.Modified = 0
		}

		return l.source.viewLog(ctx, l.path, without)
	}

	if l.at.Log.hasShape(own.name) {
		return view, nil
	}

	if l.at.Log.Shapes == nil {
		l.at.Log.Shapes, l.at.Log.ListsAll = map[string]int64{}, true
	}

	l.at.Log.Shapes[own.name.shape] = view.earliest(view.first)
	l.at.Log.Renames, err = own.check(func(f *os.File) (bool, error) { return l.source.isSame(f, l.at.id), nil })
	return view, err
}

// openCopy continues in the copy that was made before the current file was emptied. Without a copy, the
// unread records are lost, and openCopy returns that error.
func (l *RotatedLog) openCopy(ctx context.Context, lost error) error {
	view, err := l.view(ctx)
	if err != nil {
		return err
	}

	if current, err := l.current.Stat(); err != nil || view.own < 0 || os.SameFile(current, view.files[view.own].info) {
		return lost
	}

	return l.openOwnOf(view)
}

// openOwnOf continues at the position of the current file in the copy that a view has.
func (l *RotatedLog) openOwnOf(view *logView) error {
	f, err := view.files[view.own].open()
	if err != nil {
		return err
	}

	return l.openAt(f, l.current.Position(), view, view.own)
}

// leaveFile moves on from the end of the current file, if a later one has records. It may first return a last batch.
func (l *RotatedLog) leaveFile(ctx context.Context, mayHaveRest bool) (*message.Batch, error) {
	// An idle file gets here twice a second, so don't list its directory without a reason.
	if l.isBusy = false; l.isAtPath() {
		return nil, connectors.ErrEndOfInput
	}

	view, err := l.view(ctx)
	if err != nil {
		return nil, err
	}

	// A copy with more text than the position is an export, or has the last line without its end.
	if view.own >= 0 && view.files[view.own].match == longerText {
		return nil, l.openOwnOf(view)
	}

	kept, err := l.nextKept(ctx, view)
	if err != nil {
		return nil, err
	}

	var next *os.File
	var index int
	l.isBusy = view.own >= 0 || view.live != nil
	if kept == nil && view.own >= 0 {
		if next, index, err = l.pickLater(ctx, view); next == nil {
			return nil, cmp.Or(err, connectors.ErrEndOfInput)
		}
	} else if kept == nil && !view.hasLiveContent() && !view.hasFileAfter(l.at.Log.Modified) {
		return nil, connectors.ErrEndOfInput
	}

	// A writer that has died may leave a file that is cut off. But no rotation makes one, or deletes it at once.
	if l.current.IsTorn() && (view.own < 0 || !view.files[view.own].name.isPlain) {
		next.Close()
		return nil, tornGap(l.file.Name())
	}

	if batch, isFinished, err := l.finishFile(ctx, mayHaveRest); !isFinished {
		next.Close()
		return batch, err
	}

	if next != nil {
		return nil, l.openAt(next, startAfter(l.current.Position()), view, index)
	}

	l.at.Position = l.current.Position()
	l.at.AtEnd, l.wasFinished, l.hasLeftFolder = true, true, l.isInOtherFolder()
	return nil, l.resume(ctx)
}

func tornGap(path string) error {
	return remedy.Advice(remedy.RotatedFileLost).Attach(fmt.Errorf("%w: %s is cut off, and another file follows it", connectors.ErrGap, path))
}

// finishFile reads what is left of the current file after a later one has got records.
func (l *RotatedLog) finishFile(ctx context.Context, mayHaveRest bool) (_ *message.Batch, isFinished bool, _ error) {
	if !mayHaveRest {
		return nil, true, nil
	}

	if !l.rechecked {
		// The writer may have written to the current file after we reached its end, but before
		// it wrote to the next one.
		l.rechecked = true
		return nil, false, wait.Sleep(ctx, l.source.QuietPeriod)
	}

	// The last line won't get its line end any more.
	batch, err := l.current.ReadRest(ctx)
	if batch != nil {
		batch, err = l.completeBatch(batch)
	}

	return batch, batch == nil && err == nil, err
}

// pickLater is pickNext after the position's file. It passes over a live file without a record. That commits
// nothing, so no other partition would know that late lines are left to it.
func (l *RotatedLog) pickLater(ctx context.Context, view *logView) (*os.File, int, error) {
	f, index, err := l.pickNext(ctx, view, view.own+1)
	if f == nil || index < len(view.files) || l.endsAtEnd() || l.source.Config.CompleteFiles {
		return f, index, err
	}

	if text, err := l.source.sumText(ctx, f, claimedBytes); !text.HasRecord && !text.HasMore && (!text.IsBlank || !text.EndsLine) || err != nil {
		f.Close()
		return nil, 0, err
	}

	return f, index, nil
}

// pickNext opens the first file from an index on that has records for this partition. It returns nil if
// there is none. The live file follows the rotated ones.
func (l *RotatedLog) pickNext(ctx context.Context, view *logView, from int) (f *os.File, index int, err error) {
	for index = from; index < len(view.files); index++ {
		file := &view.files[index]
		if f, err = view.openUnlessRedundant(ctx, file); err != nil {
			return nil, 0, err
		} else if f == nil {
			continue
		}

		isTaken, err := l.hasFinished(ctx, f, file)
		if err == nil && !isTaken {
			isTaken, err = l.isReadByOther(ctx, f, file)
		}

		if err == nil && !isTaken {
			return f, index, nil
		}

		if f.Close(); err != nil {
			return nil, 0, err
		}
	}

	if !view.hasLiveContent() {
		return nil, index, nil
	}

	f, err = view.live.open()
	return f, index, err
}

// openAt makes f the current file, and takes it. If f is from a view, it has the index there.
func (l *RotatedLog) openAt(f *os.File, at records.Position, view *logView, index int) error {
	isOwn := l.source.isSame(f, l.at.id) || !l.at.hasFile()
	claim, isNext, isShort := l.claim, at.Offset == 0, false
	claim.Record.Source, at.File = "", ""
	if at.Offset > 0 && view != nil && index < len(view.files) {
		if sum := view.files[index].copySum; sum.HasText() {
			isShort = sum.End < at.Offset
			at.Offset, at.Sum = min(at.Offset, sum.End), sum
		}
	}

	var next *records.Reader
	info, err := f.Stat()
	if err == nil {
		if l.rest.file != nil && os.SameFile(info, l.rest.file) && l.rest.after.End > at.Offset {
			at.Offset, at.Sum = l.rest.after.End, l.rest.after
		}

		l.rest = fileRest{}
		next, err = l.source.NewReader(f, l.path, claim, at)
	}

	if err != nil {
		f.Close()
		return err
	}

	// The reader notices only changes after it was made.
	if f.Name() == l.path && (view != nil && view.live.hasChanged(f, info) || !isNext && !l.source.isSame(f, l.at.id)) {
		return errors.Join(errMoved, next.Close())
	}

	next.SumPositions(l.at.Log.Truncates)
	switch {
	case !isNext || l.at.Offset == 0:
	case l.mayBeAsked():
		l.at.Log.addFinished(l.at.trace(), maxFinished)
	case view != nil && view.own >= 0:
		l.at.Log.addFinished(l.at.trace(), 1)
	}

	if l.latest = math.MaxInt64; view != nil && index < len(view.files) {
		l.latest = view.earliest(index+1) - 1
	}

	if !isOwn && l.claim.Log != nil {
		l.claim.Log.Info("the log was rotated: continue in another file", "file", f.Name(), "record", at.Record)
	}

	l.at.lacksSum = l.at.lacksSum && !isNext
	l.at.Position, l.at.id, l.at.Log.Born = at, next.Identity(), birthTime(f)
	if l.openedAt = max(min(info.ModTime().UnixNano(), l.latest), 1); l.at.id.HeadLen > 0 {
		l.at.Log.Modified = l.openedAt
	}

	if f.Name() == l.path {
		l.guessedAt = time.Time{}
	}

	l.isNew, l.wasFinished, l.isCopy = false, false, !isOwn && !isNext
	l.file, l.isShortCopy = f, isShort
	return l.switchReader(next)
}

// switchReader makes next the current reader.
func (l *RotatedLog) switchReader(next *records.Reader) error {
	l.mu.Lock()
	before, closed := l.current, l.closed
	if closed {
		before = next
	} else {
		l.current, l.rechecked = next, false
	}

	l.mu.Unlock()
	if before != nil {
		_ = l.closeReader(before) // it has only read
	}

	if closed {
		return context.Canceled
	}

	return nil
}

// IdleState implements idle.Reader. The stamp describes only the live file, but the writer may still
// write to a file that was renamed or moved away. And if a copy is deleted, only this run knows that it was finished.
func (l *RotatedLog) IdleState() idle.State {
	if l.current == nil {
		return l.waiting
	}

	state := l.current.IdleState()
	state.IsBusy = state.IsBusy || l.isBusy
	return state
}

// Settle implements connectors.Reader. There is nothing to do for a log.
func (l *RotatedLog) Settle(context.Context, message.Position) error { return nil }

// Lag implements connectors.Reader: the bytes left in the current file.
func (l *RotatedLog) Lag() int64 {
	if current := l.Current(); current != nil {
		return current.Lag()
	}

	return 0
}

// Current returns the reader of the file that is being read, or nil.
func (l *RotatedLog) Current() *records.Reader {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current
}

// Close implements connectors.Reader.
func (l *RotatedLog) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed = true; l.current == nil {
		return nil
	}

	return l.closeReader(l.current)
}
