package filesource

import (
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
	"github.com/mqbridge/mqb/internal/idle"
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
		if err := log.resume(ctx); err == nil {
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
		lost = records.VerifyIdentity(live, l.at.id, l.source.Shared)
	}

	// An empty file looks the same after any number of rotations.
	wasEmpty := l.at.id.HeadLen == 0 && l.at.Log.Modified > 0
	if lost == nil && !wasEmpty {
		_, err := l.continueIn(ctx, live, nil)
		return err
	}

	if live != nil {
		live.Close()
	}

	view, err := l.view(ctx)
	if err != nil {
		return err
	}

	if isOpen, err := l.openKept(ctx, view); isOpen || err != nil {
		return err
	}

	if wasEmpty && view.own < 0 {
		return l.openAfterEmpty(ctx, view, lost == nil)
	}

	own, err := l.findOwn(view)
	if err != nil {
		return err
	}

	if own == nil {
		if isExcused, err := l.isExcused(ctx); err != nil {
			return err
		} else if !isExcused {
			return lost
		}
	} else if f, err := own.open(); err != nil {
		return err
	} else if isOurs, err := l.continueIn(ctx, f, view); isOurs || err != nil || l.waiting.IsBusy {
		return err
	}

	return l.openSuccessor(ctx, view)
}

// findOwn returns the file of the position if it may have unread records, or nil. If the partition's file was a rotated one
// from the beginning, its log may have shifted or compressed it since.
func (l *RotatedLog) findOwn(view *logView) (*logFile, error) {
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
			if file.name.shape != name.shape || l.at.AtEnd && file.modified() <= l.at.Log.Modified {
				continue
			}

			isFound, err := file.check(func(f *os.File) bool {
				return l.at.id.HeadLen > 0 && l.source.isSame(f, l.at.id) || l.source.isPacked(f, l.at.id)
			})
			if isFound || err != nil {
				return &file, err
			}
		}
	}

	return nil, nil
}

// isExcused reports whether the file of the position may be gone without a gap: it was finished, or it was never this partition's.
func (l *RotatedLog) isExcused(ctx context.Context) (bool, error) {
	if !l.isNew {
		return l.at.AtEnd, nil
	}

	isEmpty := l.at.hasFile() && l.at.id.HeadLen == 0
	for _, name := range parseRotated(filepath.Base(l.path)) {
		at, err := l.positionOf(ctx, filepath.Join(filepath.Dir(l.path), name.log()))
		if err != nil || name.isTemporary && l.seesOthers() || at.hasFile() && (isEmpty || name.shape == "" || l.claim.Late && at.Log.hasShape(name)) {
			return true, err
		}

		if at.hasFile() && l.claim.Late {
			view, err := l.source.viewLog(filepath.Join(filepath.Dir(l.path), name.log()), at)
			if err != nil || view.own >= 0 && view.files[view.own].name.shape == name.shape {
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

// openAfterEmpty opens the first file that was written to after the log was found empty.
func (l *RotatedLog) openAfterEmpty(ctx context.Context, view *logView, isAtPath bool) error {
	if from := view.firstAfter(l.at.Log.Modified); from >= 0 {
		if f, index, err := l.pickNext(ctx, view, from); err != nil {
			return err
		} else if f != nil {
			return l.openAt(f, startAfter(l.at.Position), view, index)
		}
	}

	// The file wasn't renamed, and a copy of it would be younger.
	view.others = slices.DeleteFunc(view.others, func(file logFile) bool {
		isOlder, _ := file.check(func(f *os.File) bool { return birthTime(f) <= l.at.Log.Modified })
		return isAtPath && (isOlder || view.live == nil || view.live.modified() == l.at.Log.Modified)
	})

	return l.openSuccessor(ctx, view)
}

// openSuccessor opens the file at the path after the finished one has gone. Any doubt whether that is the next one is a gap.
func (l *RotatedLog) openSuccessor(ctx context.Context, view *logView) error {
	if !l.isNew {
		if err := l.checkNothingMissed(view); err != nil {
			return err
		}
	}

	if view.live == nil {
		return nil
	}

	f, err := view.live.open()
	if err != nil {
		return err
	}

	if !view.hasLiveContent() {
		defer f.Close()
		if l.isNew || !errors.Is(records.VerifyIdentity(f, l.at.id, l.source.Shared), records.ErrRewritten) {
			return nil
		}

		return l.checkIsAnother(f) // it may have been emptied
	}

	isOurs, err := l.mayBegin(ctx, f, false)
	if isOurs {
		err = l.checkIsAnother(f)
	}

	if !isOurs || err != nil {
		f.Close()
		return err
	}

	return l.openAt(f, startAfter(l.at.Position), view, len(view.files))
}

// checkIsAnother returns an error unless f is clearly a new file, and not the finished one after a change or a restore.
func (l *RotatedLog) checkIsAnother(f *os.File) error {
	if l.at.id.HeadLen == 0 {
		return nil
	}

	mismatch, born := records.VerifyIdentity(f, l.at.id, l.source.Shared), birthTime(f)
	switch {
	case mismatch == nil:
		return errMoved
	case errors.Is(mismatch, records.ErrRewritten) && (l.at.Log.Born == 0 || born == 0 || born == l.at.Log.Born),
		l.source.isCopy(f, l.at.id),
		changeTime(l.path) < l.at.Log.Born,              // it was hidden by a mount
		!l.wasFinished && followLinks(l.path) != l.path: // the link may have led to other files in between
		return mismatch
	}

	return nil
}

// checkNothingMissed returns a gap if the log was rotated after the position, whose file has gone. The rest of that
// file may be lost, and so may whole files.
func (l *RotatedLog) checkNothingMissed(view *logView) error {
	if view.live == nil && l.at.Log.Modified == 0 {
		return nil
	}

	missed := func(path string) error {
		return disk.GapError(fmt.Errorf("%s was written to after the position, record %d, but the file of that position has left the log %s", path, l.at.Record, l.path))
	}

	isOwnPacked := l.wasFinished // one file that can't be read may be the finished one
	for _, file := range slices.Concat(view.files, view.others) {
		if file.modified() <= l.at.Log.Modified || !l.at.Log.hasShape(file.name) && (view.live == nil || l.source.partitionAt(file.path) != "") {
			continue
		}

		if file.name.isForeign() && isOwnPacked {
			isOwnPacked = false
			continue
		}

		if f, err := view.openUnlessRedundant(&file); err != nil {
			return err
		} else if f != nil {
			f.Close()
			return missed(file.path)
		}
	}

	// The file may have grown, and got a name such as app.log.old.
	listed, err := l.source.listings.listDirectory(filepath.Dir(l.path))
	if err != nil || l.wasFinished || l.at.id.HeadLen == 0 {
		return disk.ClassifyError(err)
	}

	stem := strings.TrimSuffix(filepath.Base(l.path), filepath.Ext(l.path))
	for _, name := range listed.names {
		if !strings.HasPrefix(name, stem) {
			continue
		}

		if path := filepath.Join(filepath.Dir(l.path), name); path != l.path && l.source.partitionAt(path) == "" && l.hasGrownAt(path) {
			return missed(path)
		}
	}

	return nil
}

func (l *RotatedLog) hasGrownAt(path string) bool {
	f, err := disk.OpenRegular(l.source.Spec.Access, path)
	if err != nil {
		return false // the position's file could be opened
	}

	defer f.Close()
	info, err := f.Stat()
	return err == nil && info.ModTime().UnixNano() > l.at.Log.Modified && l.source.isSame(f, l.at.id)
}

// openIdentified opens the file that a claim identifies. A log that was never read begins in the oldest
// file that the configured path matches.
func (s *Source) openIdentified(ctx context.Context, path, recorded string) (*os.File, error) {
	if recorded != "" || s.glob == "" {
		return disk.OpenRegular(s.Spec.Access, path)
	}

	for ctx.Err() == nil {
		if f, err := s.openOldest(path); !errors.Is(err, errMoved) {
			return f, err
		}
	}

	return nil, ctx.Err()
}

func (s *Source) openOldest(path string) (*os.File, error) {
	view, err := s.viewLog(path, logPosition{})
	if err != nil {
		return nil, err
	}

	for _, file := range view.files {
		if s.partitionAt(file.path) == "" {
			continue
		}

		if f, err := view.openUnlessRedundant(&file); f != nil || err != nil {
			return f, err
		}
	}

	if view.live == nil {
		return nil, os.ErrNotExist
	}

	return view.live.open()
}
