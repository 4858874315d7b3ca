package filesource

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/flow/idle"
)

// A rival is another partition that has had a rotated file, under the same name or an earlier one.

// errUndecided means that another partition may have begun a file, and hasn't committed yet.
var errUndecided = errors.New("another partition may read the file")

// isTaken reports whether the file with the text of the position is another partition's. One that has begun
// the file keeps it. One that can't see our decision would read it too.
func (l *RotatedLog) isTaken(ctx context.Context, view *logView) (bool, error) {
	own := &view.files[view.own]
	hasShape := l.at.Log.hasShape(own.name)
	switch {
	case hasShape && (own.name.shape == "" || own.match == otherText):
		return false, nil
	case !hasShape && !l.seesOthers() && l.source.partitionAt(own.path) != "":
		return true, nil
	}

	return own.check(func(f *os.File) (bool, error) {
		rival, hasRead, err := l.findRival(ctx, f, own)

		// An export with the text of the log wasn't taken for its copy while the log was at its path.
		if !hasRead && err == nil && (own.match == longerText || own.match != otherText && !hasShape) && !l.at.Log.Renames {
			err = l.awaitRival(rival)
		}

		return hasRead, err
	})
}

// awaitRival returns errUndecided for a few seconds after it first hears of a partition that has claimed a file, and hasn't committed.
func (l *RotatedLog) awaitRival(rival string) error {
	if rival == "" || l.waited() >= l.source.commitTime {
		return nil
	}

	l.waiting = idle.State{IsBusy: true, Waits: "the partition of " + rival + " may have begun the same file, so it waits for that one's commit"}
	return errUndecided
}

// isReadByOther reports whether another partition has a file that follows that of the position. A log that
// was never seen to be renamed may be just one of several exports.
func (l *RotatedLog) isReadByOther(ctx context.Context, f *os.File, file *logFile) (bool, error) {
	rival, hasRead, err := l.findRival(ctx, f, file)
	if !hasRead && err == nil && file.name.shape != "" && !l.at.Log.Renames {
		err = l.awaitRival(rival)
	}

	return hasRead, err
}

// isReadByLog reports whether the log that the name of f suggests has had a position in that very file.
func (l *RotatedLog) isReadByLog(ctx context.Context, f *os.File, file *logFile) (bool, error) {
	at, err := l.positionOf(ctx, filepath.Join(filepath.Dir(file.path), file.name.log()))
	isFile := func(trace fileTrace) bool { return trace.ID.HeadLen > 0 && l.source.isOriginal(f, trace) }

	return slices.ContainsFunc(append(at.Log.Finished, at.trace()), isFile), err
}

// hasFinished reports whether the log has left f before. Late lines make such a file look like a later one. Its own
// partition reads them, or else the log.
func (l *RotatedLog) hasFinished(ctx context.Context, f *os.File, file *logFile) (bool, error) {
	for _, finished := range slices.Backward(l.at.Log.Finished) {
		if isRenamed, err := l.source.isRenamed(ctx, f, finished); err != nil {
			return false, err
		} else if !isRenamed {
			continue
		}

		if file.name.shape != "" && l.seesOthers() && l.source.partitionAt(file.path) != "" {
			return true, nil
		}

		hasRest, err := l.takeRest(ctx, f, file, finished)
		return !hasRest, err
	}

	return false, nil
}

// takeRest reports whether f has text that a partition has not finished it with. If it has grown, this one begins after that text.
func (l *RotatedLog) takeRest(ctx context.Context, f *os.File, file *logFile, finished fileTrace) (bool, error) {
	if !finished.Sum.HasText() || file.name.isPlain && file.info.Size() == finished.Sum.End {
		return false, nil
	}

	match, _, err := l.source.compareText(ctx, f, finished)
	if match == longerText && (l.rest.file == nil || !os.SameFile(l.rest.file, file.info) || l.rest.after.End < finished.Sum.End) {
		l.rest = fileRest{file: file.info, after: finished.Sum}
	}

	return match != sameText, err // a file that was overwritten is read from its beginning
}

// fileRest is the text of a file that follows what another partition has read.
type fileRest struct {
	file  fs.FileInfo
	after records.Checksum
	rival string // may still read the rest, if it has the original open
}

// findRival returns the path of another partition that has read the rotated file f, or may have begun it. It may have
// had the file under another index, or before its compression.
func (l *RotatedLog) findRival(ctx context.Context, f *os.File, file *logFile) (rival string, hasRead bool, _ error) {
	for _, path := range earlierPaths(file) {
		at, err := l.positionOf(ctx, path)
		if err != nil {
			return "", false, err
		}

		if rival == "" && path == file.path && at.hasFile() {
			rival = path // a claim names only its first file, so it may have begun this one too
		}

		if at.id.HeadLen == 0 {
			continue
		}

		switch isNamed, err := l.isReadAt(ctx, f, file, path, at); {
		case err != nil:
			return "", false, err
		case !isNamed:
		case at.File != "":
			return path, true, nil
		case rival == "" || l.source.holdsFile(rival, file):
			rival = path
		}
	}

	return rival, false, nil
}

// isReadAt reports whether the partition at an earlier path has read f, or will.
func (l *RotatedLog) isReadAt(ctx context.Context, f *os.File, file *logFile, earlier string, at logPosition) (bool, error) {
	for i, trace := range append(at.Log.Finished, at.trace()) {
		if isLater, err := l.isLaterName(ctx, f, file, earlier, trace); err != nil {
			return false, err
		} else if !isLater {
			continue
		}

		// A partition that was at the end of its file may retire when that is compressed. Only the file's own partition steps in.
		isCurrent := i == len(at.Log.Finished)
		isPackedSince := !file.name.isPlain && filepath.Ext(earlier) != file.name.packing
		if isCurrent && (!at.AtEnd || file.path != l.path || !isPackedSince && l.source.isSame(f, trace.ID) || l.source.hasFileAt(earlier, trace)) {
			return true, nil
		}

		hasRest, err := l.takeRest(ctx, f, file, trace)
		if hasRest && isCurrent {
			l.rest.rival = earlier
		}

		return !hasRest, err
	}

	return false, nil
}

// isLaterName reports whether f is a file that was at an earlier path.
func (l *RotatedLog) isLaterName(ctx context.Context, f *os.File, file *logFile, earlier string, trace fileTrace) (bool, error) {
	s := l.source
	if earlier == file.path && s.isSame(f, trace.ID) && !s.hasInodeOf(f, trace) {
		return s.hasText(ctx, f, trace) // as in verifyOwn
	}

	if isMoved, err := s.isMoved(ctx, f, trace); !isMoved || s.isSame(f, trace.ID) {
		return isMoved, err
	}

	hasSameLabel := file.path == earlier+file.name.packing
	if original, err := disk.OpenRegular(s.Spec.Access, earlier); err == nil {
		defer original.Close()
		if s.isOriginal(original, trace) {
			isCopy, err := s.beginsWith(ctx, original, f)
			return isCopy && hasSameLabel, err
		}
	}

	if isHeader, err := s.isOnlyHeader(ctx, f, trace); isHeader && !hasSameLabel || err != nil {
		return false, err
	}

	// Only a rotation changes the number of a file that it compresses. So without a log, part-2.csv.gz can't come from part-1.csv.
	// In the middle of a rotation, the log has taken the earlier name.
	log := filepath.Join(filepath.Dir(file.path), file.name.log())
	if changeTime(log) != 0 || changeTime(earlier) != 0 || log == l.path || hasSameLabel {
		return true, nil
	}

	at, err := l.positionOf(ctx, log)
	return at.hasFile(), err
}

// hasFileAt reports whether the file of a trace is at a path.
func (s *Source) hasFileAt(path string, trace fileTrace) bool {
	f, err := disk.OpenRegular(s.Spec.Access, path)
	if err != nil {
		return false
	}

	defer f.Close()
	return s.isOriginal(f, trace)
}

// earlierPaths returns the paths that a rotated file may have had since it was rotated.
func earlierPaths(file *logFile) (paths []string) {
	add := func(label string) (exists bool) {
		plain := filepath.Join(filepath.Dir(file.path), file.name.stem+label+file.name.ext)
		if paths = append(paths, plain); !file.name.isPlain {
			paths = append(paths, plain+file.name.packing)
		}

		_, err := os.Lstat(paths[len(paths)-1])
		return err == nil
	}

	before, index := file.name.splitIndex()
	if index < 0 || before+strconv.Itoa(index) != file.name.label {
		add(file.name.label)
		return paths
	}

	// One index is free while the files are shifted.
	for i, last := 0, index; i <= min(last+2, maxIndex); i++ {
		if add(before + strconv.Itoa(i)) {
			last = max(last, i)
		}
	}

	return paths
}
