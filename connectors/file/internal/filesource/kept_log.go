package filesource

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/message"
)

func (l *RotatedLog) keptPath() *keptPath { return l.source.findKept(l.claim.RouteUID, l.path) }

// keptFiles returns the files that this node has seen at the log's path, and the index of the position's file, or -1.
func (l *RotatedLog) keptFiles() (files []seenFile, own int) {
	files = l.keptPath().look(l.source)
	return files, l.indexOfOwn(files)
}

func (l *RotatedLog) indexOfOwn(files []seenFile) int {
	for i, f := range slices.Backward(files) {
		if l.hasInode(f.inode) && (f.born == l.at.Log.Born || f.born == 0 || l.at.Log.Born == 0) {
			return i
		}
	}

	return -1
}

func (l *RotatedLog) hasInode(inode uint64) bool {
	return strings.Split(l.at.id.String(), ":")[2] == strconv.FormatUint(inode, 10)
}

func (l *RotatedLog) unreadGap() error {
	return disk.GapError(fmt.Errorf("%s was deleted before it was read to its end, or moved to another folder: the position is record %d", l.path, l.at.Record))
}

// beginInKept lets a new partition begin in a file that was deleted and replaced before its first run.
func (l *RotatedLog) beginInKept(ctx context.Context) error {
	files, own := l.keptFiles()
	if !l.isNew || l.claim.Rewound || own < 0 && l.at.hasFile() {
		return nil
	}

	for i, f := range files {
		if f.isDeleted && f.isUnread() && (own < 0 || i < own) && !f.isFolderAway() {
			if _, rotated, err := l.source.listLog(l.path); err != nil || len(rotated) > 0 {
				return nil // the file may have been compressed, so the claim decides
			}

			isOurs, err := l.mayRead(ctx, &f)
			if isOurs {
				l.at = logPosition{Position: l.at.Position, id: f.id, Log: logMemory{Born: f.born}}
			}

			return err
		}
	}

	return nil
}

// openKept continues in a file that has left the path, and isn't among the rotated ones. It reports whether there is one.
// hasName means that findOwn has found the position's file.
func (l *RotatedLog) openKept(ctx context.Context, view *logView, hasName bool) (bool, error) {
	isEmpty := l.at.id.HeadLen == 0
	if !l.wasFinished && (view.own >= 0 || isEmpty && len(view.files) > 0) {
		return false, nil
	}

	files, own := l.keptFiles()
	if own >= 0 && !files[own].hasLeft() {
		return false, nil
	}

	isKept := own >= 0 && files[own].size > 0 && (!l.at.AtEnd || files[own].isUnread() && files[own].size != l.at.Offset)
	if !l.wasFinished && (isKept || own < 0 && l.hasMissed(parseState(l.claim.Partition.Attributes[attrGrown]))) {
		if hasName {
			return false, nil
		}

		// A log that was empty may have been copied and emptied since, in the folder that is away.
		if !isKept || isEmpty && files[own].isFolderAway() {
			return false, l.unreadGap()
		}

		if isOpen, err := l.continueInKept(ctx, &files[own], view); isOpen || err != nil {
			return isOpen, err
		}
	}

	if !l.at.AtEnd {
		return false, nil
	}

	return l.openNextKept(ctx, view)
}

// isEdited reports whether the file at the path begins with the records that were read from a kept one. If there are
// none, it must end like the kept one. Reading both files would then repeat records.
func (l *RotatedLog) isEdited(ctx context.Context, own *seenFile) bool {
	kept, _ := own.open()
	live, err := disk.OpenRegular(l.source.Spec.Access, l.path)
	defer kept.Close()
	defer live.Close()
	if kept == nil || err != nil || !own.isDeleted || !l.hasInode(own.inode) {
		return false
	}

	read, keptErr := l.source.sumText(ctx, kept, l.at.Offset)
	found, liveErr := l.source.sumText(ctx, live, l.at.Offset)
	if !read.HasRecord {
		size := min(own.size/2, records.HeadBytes)
		return size > 0 && bytes.Equal(readAt(kept, sizeOf(kept)-size, size), readAt(live, sizeOf(live)-size, size))
	}

	return keptErr == nil && liveErr == nil && found.Sum == read.Sum
}

// hasMissed reports whether the position's file, in a state, has more than was read.
func (l *RotatedLog) hasMissed(state fileState) bool {
	return l.hasInode(state.inode) && state.modified > l.at.Log.Modified
}

func (l *RotatedLog) continueInKept(ctx context.Context, own *seenFile, view *logView) (bool, error) {
	// A file that has grown after its end isn't a rotated one, whatever its name.
	if hasGrown := l.at.Offset > 0 && l.at.AtEnd && l.hasMissed(own.fileState); !hasGrown {
		if isOurs, err := l.mayRead(ctx, own); !isOurs {
			return false, err
		}
	}

	f, err := own.open()
	if f == nil {
		if err == nil && own.isUnread() && l.hasMissed(own.fileState) && own.mayBeginLike(l.at.id) {
			err = l.unreadGap()
		}

		return false, err
	}

	// A file that was overwritten is no longer that of the position.
	err = records.VerifyIdentity(f, l.at.id, l.source.Shared)
	isOwn := err == nil
	if errors.Is(err, records.ErrRewritten) {
		err = nil
	} else if isOwn && l.at.Sum.HasText() {
		isOwn, err = l.source.hasText(ctx, f, l.at.trace())
	}

	if isOwn && err == nil && l.isEdited(ctx, own) {
		err = l.adviseOnChange(disk.GapError(fmt.Errorf("%s was replaced by an edited copy before it was read to its end", l.path)), view)
	}

	if !isOwn || err != nil {
		f.Close()
		return false, err
	}

	return true, l.reopen(f, l.at.Position)
}

func (f *keptFile) mayBeginLike(id records.Identity) bool {
	return len(f.head) == 0 || disk.HashOf(f.head[:min(id.HeadLen, f.id.HeadLen)]) == id.HeadHash
}

func (l *RotatedLog) reopen(f *os.File, at records.Position) error {
	err := l.openAt(f, at, nil, 0)
	l.reopened = l.current
	return err
}

func (l *RotatedLog) openNextKept(ctx context.Context, view *logView) (bool, error) {
	next, err := l.nextKept(ctx, view)
	if next == nil {
		return false, err
	}

	if view.own < 0 {
		if err := l.checkNothingMissed(ctx, view); err != nil {
			return false, err
		}
	}

	// If a whole folder is away, it may have rotated files that come first. A missing one may lie on an empty mount.
	mayHideFiles := next.isFolderAway() || len(l.at.Log.Finished) > 0 && folderOf(l.path) == [2]uint64{}
	if view.live == nil && (!next.isDeleted || mayHideFiles) {
		return false, l.unreadGap()
	}

	f, err := next.open()
	if f == nil {
		return false, errors.Join(l.unreadGap(), err)
	}

	if l.source.isCopy(f, l.at.id) { // it may be the finished file after an edit
		f.Close()
		return false, l.unreadGap()
	}

	return true, l.openReplacement(f, view, func() error { return l.reopen(f, startAfter(l.at.Position)) })
}

// nextKept returns the file that follows that of the position, if it has left the path and isn't among the rotated ones.
func (l *RotatedLog) nextKept(ctx context.Context, view *logView) (*seenFile, error) {
	files, own := l.keptFiles()
	for _, f := range files[own+1:] {
		isOlder := own < 0 && (f.modified <= l.at.Log.Modified || f.born < l.at.Log.Born)
		if !f.hasLeft() || !f.isUnread() || f.isPassed || isOlder {
			continue
		}

		isEarlier := func(file logFile) bool { return file.info.Size() > 0 && file.modified() < f.modified }
		if view.own >= 0 && slices.ContainsFunc(view.files[view.own+1:], isEarlier) {
			return nil, nil
		}

		if isRotated, err := l.isRotated(ctx, &f, view); err != nil {
			return nil, err
		} else if isRotated {
			continue
		}

		if isOurs, err := l.mayRead(ctx, &f); isOurs || err != nil {
			return &f, err
		}
	}

	return nil, nil
}

// isRotated reports whether a kept file is among the rotated ones.
func (l *RotatedLog) isRotated(ctx context.Context, kept *seenFile, view *logView) (bool, error) {
	at := logPosition{Position: records.Position{Offset: 1, Record: 1}, id: kept.id, Log: logMemory{Born: kept.born}}
	f, err := kept.open()
	if at.lacksSum = f == nil; f != nil {
		defer f.Close()

		var text records.Text
		text, err = l.source.sumText(ctx, f, math.MaxInt64)
		at.Sum = text.Sum
	}

	if err != nil {
		return false, err
	}

	rotated, err := new(logView).findFile(ctx, slices.Concat(view.files, view.others), at)
	return rotated != nil, err
}

// mayRead is mayBegin for a file that has left the path. With a name such as app-1.log, it may be another partition's.
func (l *RotatedLog) mayRead(ctx context.Context, f *seenFile) (bool, error) {
	for _, name := range parseRotated(filepath.Base(l.path)) {
		log := filepath.Join(filepath.Dir(l.path), name.log())
		at, err := l.positionOf(ctx, log)
		if err != nil || at.hasFile() || l.source.findKept(l.claim.RouteUID, log) != nil || name.isTemporary || !name.isPlain || !f.isDeleted || f.wasRenamed || f.isFolderAway() {
			return false, err
		}
	}

	return true, nil
}

// keptLog tells the kept files of a log when they are no longer needed. That is only after a commit, since the
// next run must find what this one has read but not delivered.
type keptLog struct {
	*RotatedLog
	end message.Position // of the last batch

	mu      sync.Mutex
	settled message.Position
	pending map[*keptFile]readFile
}

// readFile is a file whose records end at a position.
type readFile struct {
	seenFile
	end message.Position
}

func (l *RotatedLog) withKept() connectors.Reader {
	if !l.source.followsLogs() || l.claim.RouteUID == "" {
		return l
	}

	l.lendFile()
	return &keptLog{RotatedLog: l, pending: map[*keptFile]readFile{}}
}

// Unwrap is for connectors.As.
func (l *keptLog) Unwrap() connectors.Reader { return l.RotatedLog }

// Read implements connectors.Reader.
func (l *keptLog) Read(ctx context.Context) (*message.Batch, error) {
	files, _ := l.keptFiles()
	if slices.ContainsFunc(files, func(f seenFile) bool { return f.isUnread() }) {
		l.stamp = "" // the path looks the same after a file has come and gone
	}

	batch, err := l.RotatedLog.Read(ctx)
	l.lendFile()

	switch state := l.IdleState(); {
	case err == nil:
		l.end = batch.End
		l.noteRead(files[:max(l.indexOfOwn(files), 0)])
	case !errors.Is(err, connectors.ErrEndOfInput), state.IsBusy && state.Waits != "":
	case state.Waits != "" && l.current == l.reopened && !l.isAtPath():
		return nil, l.unreadGap() // its last record is incomplete
	default:
		l.noteRead(files)
	}

	return batch, err
}

func (l *keptLog) noteRead(files []seenFile) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, f := range files {
		if before, ok := l.pending[f.original]; !ok || before.fileState != f.fileState {
			l.pending[f.original] = readFile{f, l.end}
		}
	}

	l.commitSettled()
}

// Settle implements connectors.Reader.
func (l *keptLog) Settle(ctx context.Context, position message.Position) error {
	l.mu.Lock()
	l.settled = position
	l.commitSettled()
	l.mu.Unlock()

	return l.RotatedLog.Settle(ctx, position)
}

func (l *keptLog) commitSettled() {
	for key, f := range l.pending {
		if l.settled.Compare(f.end) >= 0 {
			f.commit()
			delete(l.pending, key)
		}
	}
}
