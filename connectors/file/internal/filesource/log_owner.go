package filesource

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/internal/flow/idle"
)

// A listing can't tell whether app-1.log is a rotated file of app.log or a log of its own, so it becomes a
// partition. Before such a partition begins a file, it looks at the checkpoints of the others that may read it.

const (
	// defaultPatience is how long a partition waits for evidence that may never come.
	defaultPatience = 30 * time.Second
	// defaultCommitTime is how long the first commit of another partition is awaited.
	defaultCommitTime = 5 * time.Second
	// maxIndex limits the search for a file whose index was shifted.
	maxIndex = 99
	// maxWindow is the highest index that is searched without a sign of a log. Logback's fixed window has about 20 files.
	maxWindow = 21
)

// verdict says whether a partition reads a file.
type verdict struct {
	isOthers bool
	// isLost means that it can't be told which partition reads the file.
	isLost bool
	// wasShifted means that the file may have had another rotated name, and another partition.
	wasShifted bool
	// waitsFor is the path of a partition whose next commit decides. With isGuess, it may never do so.
	waitsFor string
	isGuess  bool
	// repeats means that the file begins like the one that an older release has read there.
	repeats bool
}

// partitionAt returns the id of the partition that the pattern makes of a path, or "".
func (s *Source) partitionAt(path string) string {
	rel, err := filepath.Rel(filepath.FromSlash(s.root), path)
	if err != nil || s.glob == "" || !filepath.IsLocal(rel) || !doublestar.MatchUnvalidated(s.glob, filepath.ToSlash(rel)) {
		return ""
	}

	return s.NewPartition(filepath.ToSlash(rel)).ID
}

// seesOthers reports whether the run can read the checkpoints of other files. Another input may rename its partitions.
func (l *RotatedLog) seesOthers() bool { return l.claim.RecordOf != nil && !l.source.isNested }

// mayBeAsked reports whether a file that this partition has read may be met again under another name.
func (l *RotatedLog) mayBeAsked() bool {
	return len(l.at.Log.Shapes) > 0 || l.source.glob != "" && len(parseRotated(filepath.Base(l.path))) > 0
}

// positionOf returns the committed position of the other partition at a path. It has no file if there is none.
func (l *RotatedLog) positionOf(ctx context.Context, path string) (logPosition, error) {
	partition := l.source.partitionAt(path)
	if partition == "" || path == l.path || !l.seesOthers() {
		return logPosition{}, nil
	}

	record, err := l.claim.RecordOf(ctx, partition)
	if err != nil {
		return logPosition{}, err
	}

	return parseLogPosition(record)
}

// mayBegin reports whether this partition reads f. If that isn't decided yet, it sets l.waiting.
func (l *RotatedLog) mayBegin(ctx context.Context, f *os.File, isFirst bool) (bool, error) {
	info, err := f.Stat()
	if err != nil {
		return false, err
	}

	var waitsFor, repeated string
	var isLost bool
	l.rest = fileRest{}
	for _, name := range parseRotated(filepath.Base(f.Name())) {
		verdict, err := l.judgeFile(ctx, f, &logFile{source: l.source, path: f.Name(), info: info, name: name})
		if err != nil || verdict.isOthers {
			return false, err
		}

		if verdict.waitsFor != "" && (!verdict.isGuess || l.hasPatience()) {
			waitsFor = verdict.waitsFor
		}

		if verdict.repeats {
			repeated = verdict.waitsFor
		}

		// A claim names only the first file of a partition, so others can't see that it has begun a later one.
		isLost = isLost || verdict.isLost || verdict.wasShifted && !isFirst
	}

	if l.rest.rival != "" && l.hasPatience() {
		waitsFor = l.rest.rival
	}

	switch {
	case waitsFor != "":
		l.waiting = idle.State{IsBusy: true, Waits: "the file may be a rotated one, so it waits to see whether the partition of " + waitsFor + " reads it"}
		return false, nil
	case isLost && !l.source.holdsFile(f.Name(), &logFile{info: info}):
		return false, errMoved
	case isLost:
		return false, disk.GapError(fmt.Errorf("%s was renamed by a rotation before its first run, so it is unknown whether it has been read", f.Name()))
	}

	if repeated != "" {
		l.warn(f.Name() + " begins like " + repeated + ", which has gone, and is read on its own: records that both have arrive again")
	}

	return true, nil
}

// hasPatience reports whether the partition still waits for evidence that may never come.
func (l *RotatedLog) hasPatience() bool { return !l.endsAtEnd() && l.waited() < l.source.patience }

// waited returns how long ago the partition began to wait for evidence.
func (l *RotatedLog) waited() time.Duration {
	if l.guessedAt.IsZero() {
		l.guessedAt = time.Now()
	}

	return time.Since(l.guessedAt)
}

// judgeFile decides whether f belongs to the log that its name suggests, or to a partition that has had it under another name.
func (l *RotatedLog) judgeFile(ctx context.Context, f *os.File, file *logFile) (verdict, error) {
	log := filepath.Join(filepath.Dir(file.path), file.name.log())
	if log == l.path || !l.seesOthers() || l.source.partitionAt(log) == "" {
		return verdict{}, nil
	}

	at, err := l.positionOf(ctx, log)
	if err != nil {
		return verdict{}, err
	}

	if !at.hasFile() {
		return l.judgeBeforeLog(ctx, f, file, log)
	}

	// An empty file is judged again when it has content.
	if isUnfinished(f) || len(l.source.readHead(f)) == 0 {
		return verdict{isOthers: file.info.Size() > 0 || at.Log.hasShape(file.name) || !file.name.isPlain || file.name.isTemporary}, nil
	}

	// A compression may be under way. The file is complete only if its original was gone before we looked at it.
	_, noOriginal := os.Stat(file.path[:len(file.path)-len(file.name.packing)])
	result, err := l.judgeByLog(ctx, f, file, log, at)
	if err != nil || result.isOthers {
		return result, err
	}

	isDecidedByLog := result.waitsFor != "" && !result.isGuess
	if rivals, err := l.judgeByRival(ctx, f, file); rivals.isOthers || rivals.isLost && !isDecidedByLog || err != nil {
		return rivals, err
	}

	// A file that was created after the log's last change has never been the log. Compression hides how old one is.
	changed := changeTime(log)
	isNewer := changed > 0 && birthTime(f) > changed
	mayBeRenamed := l.isNew || changeTime(file.path) != file.modified() // a late line hides that
	if _, index := file.name.splitIndex(); index >= 0 && (!file.name.isPlain || !isNewer && mayBeRenamed) {
		result.wasShifted = true
	}

	if result.waitsFor == "" && (file.name.isTemporary || !file.name.isPlain && noOriginal == nil) {
		result.waitsFor, result.isGuess = log, true
	}

	return result, nil
}

// judgeBeforeLog decides about f while its log has not been claimed. The files may be shifted or compressed meanwhile.
func (l *RotatedLog) judgeBeforeLog(ctx context.Context, f *os.File, file *logFile, log string) (verdict, error) {
	// The search loads a record for each index, and most numbered files are not logs. A name without an index has -1.
	_, index := file.name.splitIndex()
	if index <= maxWindow || !l.isNew {
		if result, err := l.judgeByRival(ctx, f, file); result != (verdict{}) || err != nil {
			return result, err
		}
	}

	// In the middle of a rotation the log is missing, and only some names suggest that it will return.
	mayReturn := file.name.isTemporary || file.name.shape == "" && filepath.Ext(log) != "" || !l.isNew && index >= 0 && index <= maxWindow
	if info, err := os.Stat(log); mayReturn || err == nil && info.Mode().IsRegular() {
		return verdict{waitsFor: log, isGuess: true}, nil
	}

	return verdict{}, nil
}

// judgeByRival returns the zero verdict unless a partition that has had f under another name comes first.
func (l *RotatedLog) judgeByRival(ctx context.Context, f *os.File, file *logFile) (verdict, error) {
	rival, hasRead, err := l.findRival(ctx, f, file)
	if hasRead || rival == "" || file.path != l.path && l.source.holdsFile(rival, file) {
		return verdict{isOthers: hasRead}, err
	}

	// If neither has committed, the partition that had the file first reads it, since the other has it at its
	// path. It is a gap if that doesn't happen, or if another rotation hides which was first.
	return verdict{waitsFor: rival, isGuess: true, isLost: true}, nil
}

func (s *Source) holdsFile(path string, file *logFile) bool {
	info, err := os.Stat(path)
	return err == nil && os.SameFile(info, file.info)
}

// judgeByLog decides whether f belongs to a log that has committed a position.
func (l *RotatedLog) judgeByLog(ctx context.Context, f *os.File, file *logFile, log string, at logPosition) (_ verdict, err error) {
	// The file's time must not be from before the position.
	if file.info, err = f.Stat(); err != nil {
		return verdict{}, err
	}

	s, since, hasShape := l.source, at.Log.Shapes[file.name.shape], at.Log.hasShape(file.name)
	for _, finished := range slices.Backward(at.Log.Finished) {
		if hasShape && file.name.isPlain && finished.Sum.HasText() && file.info.Size() == finished.Sum.End && !s.isSame(f, finished.ID) {
			if text, err := s.sumText(ctx, f, finished.Sum.End); text.Sum == finished.Sum || err != nil {
				return verdict{isOthers: true}, err // somebody has unpacked it
			}
		}

		if isMoved, err := s.isMoved(ctx, f, finished); err != nil {
			return verdict{}, err
		} else if isMoved {
			hasRest, err := l.takeRest(ctx, f, file, finished)
			return verdict{isOthers: !hasRest}, err
		}
	}

	// Without proof, the name and the time count only if the log may have no trace of the file. By then it is clearly a log.
	fits := hasShape && file.modified() >= since
	isLogs := fits && (file.name.shape == "" || !at.Log.isComplete())
	wait, guess := verdict{waitsFor: log}, verdict{waitsFor: log, isGuess: true}
	if fits && !isLogs && !file.name.isPlain {
		if text, err := s.sumText(ctx, f, math.MaxInt64); text.IsTorn || err != nil {
			return wait, err // the compression is under way
		}
	}

	if live, err := disk.OpenRegular(s.Spec.Access, log); err == nil {
		defer live.Close()
		switch isAtPath, err := s.isContinued(ctx, live, at.trace()); {
		case err != nil:
			return verdict{}, err
		case isLogs:
			// A log that is renamed gets a new file each time. A file that is younger than that was never the log.
			isYounger := isAtPath && since > 0 && at.Log.Renames && file.name.isPlain && birthTime(f) > birthTime(live)
			return verdict{isOthers: !isYounger}, nil
		case isAtPath && sizeOf(live) >= at.Offset: // a shorter one was emptied, and only begins as before
			return s.judgeBesideLog(ctx, f, file, live, at)
		}
	}

	view, err := s.viewLog(ctx, log, at)
	if err != nil {
		return verdict{}, err
	}

	if _, err := file.check(func(*os.File) (bool, error) { return true, nil }); err != nil {
		return verdict{}, err // the listing may be that of an empty mount
	}

	// The log doesn't continue in a file that another partition has begun.
	if view.own >= 0 && view.files[view.own].path != file.path && !at.Log.hasShape(view.files[view.own].name) {
		own := &view.files[view.own]
		isTaken, err := own.check(func(f *os.File) (hasRead bool, err error) { _, hasRead, err = l.findRival(ctx, f, own); return })
		if isTaken || err != nil {
			return guess, err
		}
	}

	index := slices.IndexFunc(view.files, func(listed logFile) bool { return listed.path == file.path })
	switch isLater := file.modified() > at.Log.Modified; {
	case isLogs && (view.own >= 0 || view.live != nil || !file.name.isPlain || at.Log.Modified == 0 || !isLater):
		return verdict{isOthers: true}, nil
	case index >= 0 && index == view.own && (hasShape || at.AtEnd && view.files[index].match == sameText):
		return verdict{isOthers: true}, nil
	case hasShape && !fits:
		return verdict{}, nil
	case view.leftCopy != nil && view.leftCopy.path == file.path && at.Offset > 0:
		return l.judgeLeftCopy(ctx, f, view.leftCopy, log, at)
	case view.own < 0:
		return guess, nil // the log has ended, or its run is ahead of its checkpoint
	case index >= view.first:
		return wait, nil
	case !file.name.isPlain && slices.ContainsFunc(view.files[view.first:], file.isMadeFrom):
		if isRedundant, err := view.isRedundant(ctx, f, file); isRedundant || err != nil {
			return wait, err
		}
	case view.files[view.own].match != otherText:
		return guess, nil // several files may have the text, and the log may have chosen this one
	}

	return verdict{}, nil
}

// judgeLeftCopy decides about a file with the text of a log that won't continue in it. Without a checksum, the
// file is more likely another export.
func (l *RotatedLog) judgeLeftCopy(ctx context.Context, f *os.File, file *logFile, log string, at logPosition) (verdict, error) {
	if file.match != longerText && !at.lacksSum {
		return verdict{isOthers: true}, nil
	}

	hasRest, err := l.takeRest(ctx, f, file, at.trace())
	if hasRest && err == nil && l.endsAtEnd() {
		err = l.awaitRival(log) // it may have begun the file before that grew
	}

	return verdict{waitsFor: log, isGuess: true, repeats: !hasRest}, err
}

// judgeBesideLog decides about f while the file of the log's position is at its path. f can only be a copy, after which the log may be emptied.
func (s *Source) judgeBesideLog(ctx context.Context, f *os.File, file *logFile, live *os.File, at logPosition) (verdict, error) {
	hasShape := at.Log.hasShape(file.name)
	if at.wasEmpty() {
		if isOld, err := at.isBeforeEmpty(ctx, file); !isOld || err != nil {
			return verdict{waitsFor: live.Name(), isGuess: true}, err
		}
	}

	if isCopy, err := s.beginsWith(ctx, live, f); isCopy || err != nil {
		return verdict{waitsFor: live.Name(), isGuess: !hasShape || at.Log.Renames || at.Log.ListsAll && !at.Log.Truncates}, err
	}

	// The log may have been emptied since it was looked at.
	if !s.isSame(live, at.id) {
		return verdict{}, errMoved
	}

	return verdict{}, nil
}
