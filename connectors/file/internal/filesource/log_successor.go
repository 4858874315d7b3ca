package filesource

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/internal/lib/logging"
)

// openSuccessor opens the file at the path after the finished one has gone. Any doubt whether that is the next one is a gap.
func (l *RotatedLog) openSuccessor(ctx context.Context, view *logView) error {
	if !l.isNew {
		if err := l.checkNothingMissed(ctx, view); err != nil {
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
		l.waiting.IsBusy = view.hasExports && l.at.Offset > 0 // one of them may get the text of the position, and wait for the log
		if l.isNew || !errors.Is(records.VerifyIdentity(f, l.at.id, l.source.Shared), records.ErrRewritten) {
			return nil
		}

		return l.checkIsAnother(ctx, f) // it may have been emptied
	}

	isOurs, err := l.mayBegin(ctx, f, l.at.wasEmpty() && view.keepsInode)
	if isOurs {
		err = l.checkIsAnother(ctx, f)
	}

	if !isOurs || err != nil {
		f.Close()
		return err
	}

	return l.openReplacement(f, view, func() error { return l.openAt(f, startAfter(l.at.Position), view, len(view.files)) })
}

// openReplacement applies on_replace to f, the next file of the path, unless a rotation explains it. It calls open, or else closes f.
func (l *RotatedLog) openReplacement(f *os.File, view *logView, open func() error) error {
	isClaimed := l.isNew && l.at.wasEmpty() && !view.keepsInode
	if l.at.Offset == 0 && !isClaimed || view.own >= 0 || l.wasRotatedAway(view) {
		return open()
	}

	if fileconfig.FailsOnReplace(l.source.Config) {
		f.Close()
		return remedy.Advice(remedy.FinishedFileReplaced).Attach(
			fmt.Errorf("%w: %s was replaced by another file after it was read to its end, record %d", connectors.ErrGap, l.path, l.at.Record))
	}

	err := open()
	if err == nil {
		l.warn(l.path + " was replaced by another file, which is read from its beginning: records that both have arrive again (on_replace: fail stops instead)")
	}

	return err
}

func (l *RotatedLog) warn(text string) {
	if l.claim.Log != nil {
		l.claim.Log.Warn(text, logging.Surprise, logging.Event)
	}
}

// wasRotatedAway reports whether the run has seen a rotation take the finished file out of reach.
func (l *RotatedLog) wasRotatedAway(view *logView) bool {
	return l.wasFinished && (l.hasLeftFolder || slices.ContainsFunc(view.others, func(file logFile) bool {
		return file.name.isForeign() && file.modified() >= l.at.Log.Modified
	}))
}

// isInOtherFolder reports whether the current file still has a name, but not beside the path. Editors keep their backups there.
func (l *RotatedLog) isInOtherFolder() bool {
	info, err := l.current.Stat()
	if err != nil {
		return false
	}

	if system, ok := info.Sys().(*syscall.Stat_t); !ok || system.Nlink == 0 {
		return false
	}

	names, err := l.namesLikeOwn()
	return err == nil && !slices.ContainsFunc(names, func(path string) bool { return l.source.holdsFile(path, &logFile{info: info}) })
}

// namesLikeOwn returns the other paths in the folder that begin like the log's.
func (l *RotatedLog) namesLikeOwn() (paths []string, _ error) {
	listed, err := l.source.listings.listDirectory(filepath.Dir(l.path))
	if err != nil {
		return nil, disk.ClassifyError(err)
	}

	base := filepath.Base(l.path)
	for _, name := range listed.names {
		if name != base && strings.HasPrefix(name, strings.TrimSuffix(base, filepath.Ext(base))) {
			paths = append(paths, filepath.Join(filepath.Dir(l.path), name))
		}
	}

	return paths, nil
}

// checkIsAnother returns an error unless f is clearly a new file, and not the finished one after a change or a restore.
func (l *RotatedLog) checkIsAnother(ctx context.Context, f *os.File) error {
	if l.at.id.HeadLen == 0 {
		return nil
	}

	mismatch, born := l.verifyOwn(ctx, f), birthTime(f)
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
func (l *RotatedLog) checkNothingMissed(ctx context.Context, view *logView) error {
	if view.live == nil && l.at.Log.Modified == 0 {
		return nil
	}

	missed := func(path string) error {
		return remedy.Advice(remedy.RotatedFileLost).Attach(
			fmt.Errorf("%w: %s was written to after the position, record %d, but the file of that position has left the log %s", connectors.ErrGap, path, l.at.Record, l.path))
	}

	var unread []logFile
	isOwnPacked := l.wasFinished // one file that can't be read may be the finished one
	for _, file := range slices.Concat(view.files, view.others) {
		if err := l.awaitClaim(ctx, &file); err != nil {
			return err
		}

		if file.modified() <= l.at.Log.Modified || !l.at.Log.hasShape(file.name) && (view.live == nil || l.source.partitionAt(file.path) != "") {
			continue
		}

		if view.leftCopy != nil && view.leftCopy.path == file.path {
			continue
		}

		if file.name.isForeign() && isOwnPacked {
			isOwnPacked = false
			continue
		}

		if f, err := view.openUnlessRedundant(ctx, &file); err != nil {
			return err
		} else if f != nil {
			hasRead, err := l.hasFinished(ctx, f, &file)
			if !hasRead && err == nil {
				_, hasRead, err = l.findRival(ctx, f, &file)
			}

			if f.Close(); err != nil {
				return err
			} else if !hasRead {
				unread = append(unread, file)
			}
		}
	}

	for _, file := range unread {
		if l.at.Log.hasShape(file.name) || !l.hasAlikeFiles(view) {
			return missed(file.path)
		}
	}

	if len(unread) > 0 {
		l.warn(unread[0].path + " may be a rotated file of " + l.path + ", but looks like another export: it is not read (to read it, let path match it)")
	}

	// The file may have grown, and got a name such as app.log.old.
	if l.wasFinished || l.at.id.HeadLen == 0 {
		return nil
	}

	paths, err := l.namesLikeOwn()
	for _, path := range paths {
		if l.source.partitionAt(path) == "" && l.hasGrownAt(path) {
			return missed(path)
		}
	}

	return err
}

// hasAlikeFiles reports whether a file beside the log has the first 4 KiB of its last file or its next one, without
// being a copy. Exports often do that, and the files of a log don't.
func (l *RotatedLog) hasAlikeFiles(view *logView) bool {
	heads := []records.Identity{l.at.id}
	if view.live != nil {
		heads = append(heads, view.live.id)
	}

	return slices.ContainsFunc(view.others, func(file logFile) bool {
		isAlike, _ := file.check(func(f *os.File) (bool, error) { // a file that can't be read shows nothing
			hash := disk.HashOf(l.source.readHead(f))
			return slices.ContainsFunc(heads, func(id records.Identity) bool { return id.HeadLen == records.HeadBytes && id.HeadHash == hash }), nil
		})

		return isAlike
	})
}

// awaitClaim returns errUndecided while a file that may follow an empty log is left to a partition that hasn't
// claimed it. If it is compressed before that, nobody else would report it.
func (l *RotatedLog) awaitClaim(ctx context.Context, file *logFile) error {
	if !l.at.wasEmpty() || file.info.Size() == 0 || !l.seesOthers() || l.source.partitionAt(file.path) == "" {
		return nil
	}

	at, err := l.positionOf(ctx, file.path)
	if err != nil || !l.hasPatience() {
		return err
	}

	isClaimed, err := file.check(func(f *os.File) (bool, error) { return at.hasFile() && l.source.hasInodeOf(f, at.trace()), nil })
	if isClaimed || err != nil {
		return err
	}

	l.waiting = idle.State{IsBusy: true}
	return errUndecided
}

func (l *RotatedLog) hasGrownAt(path string) bool {
	f, err := disk.OpenRegular(l.source.Spec.Access, path)
	if err != nil {
		return false // the position's file could be opened
	}

	defer f.Close()
	info, err := f.Stat()
	return err == nil && info.ModTime().UnixNano() > l.at.Log.Modified && l.source.isOriginal(f, l.at.trace())
}
