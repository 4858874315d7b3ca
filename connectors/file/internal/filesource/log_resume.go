package filesource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/flow/idle"
)

// openLog opens a file that stays where it is after it was read.
func (s *Source) openLog(ctx context.Context, claim connectors.Claim, path string) (connectors.Reader, error) {
	at, err := parseLogPosition(claim.Record)
	if err != nil {
		return nil, err
	}

	log := &RotatedLog{source: s, claim: claim, path: path, at: at, isNew: claim.Record.Position.IsZero()}
	if err := log.beginInKept(ctx); err != nil {
		return nil, err
	}

	for ctx.Err() == nil {
		if err := log.resume(ctx); err == nil || errors.Is(err, errUndecided) {
			return log.withKept(), nil
		} else if !errors.Is(err, errMoved) {
			return nil, err
		}
	}

	return nil, ctx.Err()
}

// resume opens the file of the position, whatever its name is now, or else the one that follows. If there is
// nothing to read for now, the log has no current file afterwards.
func (l *RotatedLog) resume(ctx context.Context) error {
	stamp, err := l.source.Stamp(l.claim.Partition)
	if err == nil {
		err = l.switchReader(nil)
	}

	if err != nil {
		return err
	}

	l.stamp, l.waiting = "", idle.State{}
	if err = l.openOwn(ctx); err == nil {
		l.stamp = stamp
	}

	return err
}

func (l *RotatedLog) openOwn(ctx context.Context) error {
	live, lost := disk.OpenRegular(l.source.Spec.Access, l.path)
	switch {
	case isMissing(lost):
		lost = disk.GapError(fmt.Errorf("%s was deleted before it was read to its end: the position is record %d at byte %d", l.path, l.at.Record, l.at.Offset))
	case lost != nil:
		return lost
	case l.at.hasFile():
		lost = l.verifyOwn(ctx, live)
	}

	// An empty file looks the same after any number of rotations.
	if lost == nil && !l.at.wasEmpty() {
		_, err := l.continueIn(ctx, live, nil)
		return err
	}

	if live != nil {
		live.Close()
	}

	if lost != nil && !errors.Is(lost, connectors.ErrGap) {
		return lost
	}

	view, err := l.view(ctx)
	if err != nil {
		return err
	}

	own, err := l.findOwn(ctx, view)
	if err != nil {
		return err
	}

	if isOpen, err := l.openKept(ctx, view, own != nil); isOpen || err != nil {
		return err
	}

	if l.at.wasEmpty() {
		return l.openAfterEmpty(ctx, view, lost)
	}

	if own == nil {
		if isExcused, err := l.isExcused(ctx); err != nil {
			return err
		} else if !isExcused {
			return l.adviseOnChange(lost, view)
		}
	} else if f, err := own.open(); err != nil {
		return err
	} else if isOurs, err := l.continueIn(ctx, f, view); isOurs || err != nil || l.waiting.IsBusy {
		return err
	}

	return l.openSuccessor(ctx, view)
}

// adviseOnChange chooses the advice by what has the path now. The numbers of a log that was rotated count its earlier
// files too, so they don't fit a new file.
func (l *RotatedLog) adviseOnChange(gap error, view *logView) error {
	switch {
	case gap != nil && view.live == nil:
		return remedy.Advice(remedy.FileDeleted).Attach(gap)
	case gap == nil || len(l.at.Log.Shapes) > 0:
		return gap
	}

	return remedy.FileChanged(remedy.Count(l.at.Record)).Attach(gap)
}

// verifyOwn returns a gap unless the file at the path continues the position.
func (l *RotatedLog) verifyOwn(ctx context.Context, f *os.File) error {
	s, trace := l.source, l.at.trace()
	if err := records.VerifyIdentity(f, l.at.id, s.Shared); err != nil {
		return err
	}

	if l.isNew && trace.ID.HeadLen == 0 {
		return nil // it is read from its beginning, so nothing is skipped
	}

	if isContinued, err := s.isContinued(ctx, f, trace); isContinued || err != nil {
		return err
	}

	if !s.isSame(f, trace.ID) {
		return errMoved
	}

	return disk.GapError(fmt.Errorf("%s is not the file that was read so far, but a new one with the same inode", f.Name()))
}

// findOwn returns the file of the position if it may have unread records, or nil. If the partition's file was a rotated one
// from the beginning, its log may have shifted or compressed it since.
func (l *RotatedLog) findOwn(ctx context.Context, view *logView) (*logFile, error) {
	switch {
	case view.own >= 0:
		return &view.files[view.own], nil
	case l.wasFinished, l.isNew && filepath.Ext(l.path) == ".tmp":
		return nil, nil
	}

	for _, name := range parseRotated(filepath.Base(l.path)) {
		_, rotated, err := l.source.listLog(filepath.Join(filepath.Dir(l.path), name.log()))
		if err != nil {
			return nil, err
		}

		for _, file := range rotated {
			if file.name.shape != name.shape || l.at.AtEnd && file.modified() <= l.at.Log.Modified || l.leavesRestOf(&file) {
				continue
			}

			isFound, err := file.check(func(f *os.File) (bool, error) {
				if isLater, err := l.isLaterName(ctx, f, &file, l.path, l.at.trace()); !isLater {
					return false, err
				}

				// Its own partition reads the whole file if no rotation explains the name, or if only an inode is known.
				isRotated := name.isTemporary || slices.Contains(earlierPaths(&file), l.path)
				if l.source.isSame(f, l.at.id) {
					isLeft := !isRotated && l.at.AtEnd || l.at.id.HeadLen == 0 && l.at.Log.Born == 0
					return !isLeft || l.source.partitionAt(file.path) == "", nil
				} else if !isRotated {
					return false, nil
				}

				isTaken, err := l.isReadByLog(ctx, f, &file)
				if !isTaken && err == nil {
					_, isTaken, err = l.findRival(ctx, f, &file)
				}

				return !isTaken, err
			})
			if isFound || err != nil {
				return &file, err
			}
		}
	}

	return nil, nil
}

// leavesRestOf reports whether a finished partition leaves a compressed file alone. The partition of that file
// reads what follows the position, see isReadAt.
func (l *RotatedLog) leavesRestOf(file *logFile) bool {
	if !l.at.AtEnd || !l.at.Sum.HasText() || file.name.isPlain || filepath.Ext(l.path) == file.name.packing {
		return false
	}

	return l.seesOthers() && l.source.partitionAt(file.path) != ""
}

// isExcused reports whether the file of the position may be gone without a gap: it was finished, or it was never this partition's.
func (l *RotatedLog) isExcused(ctx context.Context) (bool, error) {
	if !l.isNew {
		return l.at.AtEnd, nil
	}

	isEmpty := l.at.hasFile() && l.at.id.HeadLen == 0
	for _, name := range parseRotated(filepath.Base(l.path)) {
		if original, err := l.positionOf(ctx, strings.TrimSuffix(l.path, name.packing)); original.AtEnd || err != nil {
			return true, err
		}

		at, err := l.positionOf(ctx, filepath.Join(filepath.Dir(l.path), name.log()))
		if err != nil || name.isTemporary && l.seesOthers() || at.hasFile() && (isEmpty || name.shape == "" || l.claim.Late && at.Log.hasShape(name)) {
			return true, err
		}

		isSameText := func(read fileTrace) bool { return read.Sum.HasText() && read.Sum == l.at.claim.Sum }
		isOwn := func(read fileTrace) bool {
			return isSameText(read) || read.ID.HasInodeOf(l.at.id) && read.Born == l.at.Log.Born
		}
		if slices.ContainsFunc(at.Log.Finished, isOwn) || isSameText(at.trace()) {
			return true, nil
		}

		if at.hasFile() && l.claim.Late {
			view, err := l.source.viewLog(ctx, filepath.Join(filepath.Dir(l.path), name.log()), at)
			if err != nil || view.own >= 0 && view.files[view.own].name.shape == name.shape || view.leftCopy != nil && view.leftCopy.name.shape == name.shape {
				return true, err
			}
		}
	}

	return false, nil
}

// continueIn reads f from the position, unless the partition has read nothing yet and the file is another one's. It takes f.
func (l *RotatedLog) continueIn(ctx context.Context, f *os.File, view *logView) (isOurs bool, err error) {
	if view == nil || view.own < 0 {
		if l.isNew {
			if isOurs, err := l.mayBegin(ctx, f, true); !isOurs {
				f.Close()
				return false, err
			}
		}

		return true, l.openAt(f, l.at.Position, nil, 0)
	}

	index := view.own
	if l.isNew {
		f.Close()
		if f, index, err = l.pickNext(ctx, view, index); f == nil {
			return true, err
		}
	}

	return true, l.openAt(f, l.at.Position, view, index)
}

// openAfterEmpty opens the first file that was written to after the log was found empty. lost is nil if the empty file is at its path.
func (l *RotatedLog) openAfterEmpty(ctx context.Context, view *logView, lost error) error {
	if len(view.files) > 0 {
		f, index, err := l.pickNext(ctx, view, 0)
		if err != nil {
			return err
		} else if f != nil {
			l.at.Log.Truncates = view.keepsInode && index < len(view.files)
			return l.openAt(f, startAfter(l.at.Position), view, index)
		}

		if lost != nil {
			l.waiting.IsBusy = view.files[len(view.files)-1].name.isPlain // the writer may still have that file open
			return nil
		}
	}

	if lost != nil {
		// A new file beside it may be the rotated one, which its own partition reads. A run that ends never commits an empty file.
		isReplaced := l.endsAtEnd() && view.live != nil
		if isExcused, err := l.isExcused(ctx); err != nil || !isExcused && !isReplaced && len(view.others) == 0 {
			return cmp.Or(err, lost)
		}

		if err := l.checkNothingMissed(ctx, view); err != nil {
			return err
		}

		return l.openSuccessor(ctx, view)
	}

	if view.live == nil {
		return errMoved
	}

	if err := l.checkCopiesOfEmpty(ctx, view); err != nil {
		return err
	}

	if view.others = nil; !l.isNew {
		return l.openSuccessor(ctx, view)
	}

	f, err := view.live.open()
	if err != nil {
		return err
	}

	if isOurs, err := l.mayBegin(ctx, f, true); !isOurs {
		f.Close()
		return err
	}

	return l.openAt(f, l.at.Position, view, len(view.files))
}

// checkCopiesOfEmpty looks for new files that nobody reads. The log may have been filled, copied and emptied since it was found
// empty, and nothing tells such a copy from another file. That is a gap once the log has committed that it was empty, which only a followed one does.
func (l *RotatedLog) checkCopiesOfEmpty(ctx context.Context, view *logView) error {
	if view.live.modified() == l.at.Log.Modified {
		return nil
	}

	for _, file := range view.others {
		if err := l.awaitClaim(ctx, &file); err != nil {
			return err
		} else if l.source.partitionAt(file.path) != "" {
			continue
		}

		f, err := view.openUnlessRedundant(ctx, &file)
		if err != nil {
			return err
		} else if f == nil {
			continue
		}

		born := birthTime(f)
		if f.Close(); born != 0 && born <= l.at.Log.Modified {
			continue // its writer was late
		}

		doubt := fmt.Errorf("%s may be a rotated copy of %s, which had no record before that file appeared", file.path, l.path)
		if l.isNew {
			l.warn(doubt.Error() + ": it is not read (to read it, let path match it)")
			return nil
		}

		return remedy.Advice(remedy.RotatedFileUnmatched).Attach(fmt.Errorf("%w: %w", connectors.ErrGap, doubt))
	}

	return nil
}
