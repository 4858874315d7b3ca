package filesource

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"math"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// logView has the files of a log at one moment.
type logView struct {
	live   *logFile  // nil if there is none
	files  []logFile // the rotated ones, oldest first
	own    int       // the index of the position's file in files, or -1
	first  int       // the index of the first file that may have unread records
	others []logFile // their names fit, but nothing shows that they are the log's, or they can't be read
	older  []logFile // they existed when the log was claimed empty

	leftCopy   *logFile // has the text of the position, but is left to its own partition
	hasExports bool     // a file beside the log may be another partition's
	keepsInode bool     // the live file is that of the position, though it may have been emptied
}

// viewLog lists the log at a path, and searches its rotated files for that of the position. If that has a
// name of a new shape, all names of this shape count.
func (s *Source) viewLog(ctx context.Context, path string, at logPosition) (*logView, error) {
	live, rotated, err := s.listLog(path)
	if err != nil {
		return nil, err
	}

	view := &logView{live: live}
	view.hasExports = slices.ContainsFunc(rotated, func(file logFile) bool { return file.name.shape != "" && s.partitionAt(file.path) != "" })
	if live != nil && at.hasFile() {
		view.keepsInode, err = live.check(func(f *os.File) (bool, error) { return s.hasInodeOf(f, at.trace()), nil })
		if err != nil {
			return nil, err
		}
	}

	own, err := view.findFile(ctx, rotated, at)
	if err != nil {
		return nil, err
	}

	for _, file := range rotated {
		if at.wasEmpty() && (own == nil || file.path != own.path) {
			if isOld, err := at.isBeforeEmpty(ctx, &file); err != nil {
				return nil, err
			} else if isOld {
				view.older = append(view.older, file)
				continue
			}
		}

		if !file.name.isForeign() && (at.Log.hasShape(file.name) || own != nil && file.name.shape == own.name.shape) {
			view.files = append(view.files, file)
		} else {
			view.others = append(view.others, file)
		}
	}

	sortRotated(view.files)
	view.own = slices.IndexFunc(view.files, func(file logFile) bool { return own != nil && file.path == own.path })
	if !at.wasEmpty() {
		view.first = max(view.own, 0)
	}

	return view, nil
}

// findFile returns the file of a position, or else a copy of it, or nil.
func (v *logView) findFile(ctx context.Context, files []logFile, at logPosition) (*logFile, error) {
	if !at.hasFile() {
		return nil, nil
	}

	isRenamed := func(f *os.File, file *logFile) (bool, error) {
		trace := at.trace()
		trace.TrustsHead = at.Log.hasShape(file.name) // an empty file can't prove a new shape
		return file.source.isRenamed(ctx, f, trace)
	}
	isCopy := func(isPlain, mayBeShort bool) func(*os.File, *logFile) (bool, error) {
		return func(f *os.File, file *logFile) (bool, error) {
			if file.name.isPlain != isPlain || changeTime(file.path) < at.Log.Born {
				return false, nil
			}

			return v.isCopyOf(ctx, f, file, at, mayBeShort)
		}
	}

	tests := []func(*os.File, *logFile) (bool, error){isRenamed, isCopy(true, false), isCopy(false, false)}
	if v.keepsInode && at.Sum.HasText() {
		tests = append(tests, isCopy(true, true), isCopy(false, true))
	}

	slices.SortFunc(files, func(a, b logFile) int { return cmp.Compare(b.modified(), a.modified()) })
	if !at.trace().Sum.HasText() && !at.lacksSum {
		slices.Reverse(files) // all of them may have this header, and none has been read
	}

	for _, test := range tests {
		for i := range files {
			file := &files[i]
			isFound, err := file.check(func(f *os.File) (bool, error) {
				if file.name.isForeign() {
					return false, nil
				}

				return test(f, file)
			})
			if isFound || err != nil && (at.Log.hasShape(file.name) || !errors.Is(err, fs.ErrPermission)) {
				return file, err
			}
		}

		if v.leftCopy != nil {
			break
		}
	}

	return nil, nil
}

// isCopyOf reports whether the position moves to f, which is not its own file. A log may get lines after it was
// copied and before it is emptied, so only then may the copy be shorter.
func (v *logView) isCopyOf(ctx context.Context, f *os.File, file *logFile, at logPosition, mayBeShort bool) (bool, error) {
	// If nothing was read, nothing is skipped. The head then only has to say which of the log's files is first.
	trace := at.trace()
	trace.TrustsHead = trace.TrustsHead || at.Log.hasShape(file.name)

	match, sum, err := file.source.compareText(ctx, f, trace)
	if file.match = match; match == otherText {
		return false, err
	}

	if at.lacksSum {
		file.copySum = sum
	}

	if at.lacksSum && !at.Log.hasShape(file.name) {
		if isHeader, err := file.source.isOnlyHeader(ctx, f, trace); isHeader || err != nil {
			return false, err
		}
	}

	if isPast, err := v.isPast(ctx, f, file, at); isPast || err != nil {
		return false, err
	}

	switch {
	case match == shorterText && trace.Sum.HasText():
		if !mayBeShort {
			return false, nil
		}

		// A header proves nothing. And a copy is made before the lines that it lacks, unless it was compressed later.
		head, err := file.source.sumText(ctx, f, trace.ID.HeadLen)
		file.copySum = sum
		return (head.HasRecord || sum.Zeros > 0) && (at.Log.hasShape(file.name) || file.modified() <= at.Log.Modified), err
	case v.live != nil && (!file.name.isPlain || v.isLiveAfter(f, file)), file.name.shape == "", at.Offset > 0 && !at.AtEnd:
		return true, nil
	case file.source.partitionAt(file.path) == "" && (v.live != nil || !v.hasExports):
		return true, nil
	}

	// The name has gone, or was reused before the copy was made, and nothing was left to read. The log may
	// sleep or have retired, so it leaves the copy and all later files to their own partitions.
	if !file.name.isPlain && (at.Log.hasShape(file.name) || at.lacksSum && at.Offset > 0) {
		return true, nil
	}

	v.leftCopy = file
	return false, nil
}

// isLiveAfter reports whether the live file has changed since a copy was made. A truncation may follow within one tick of the clock.
func (v *logView) isLiveAfter(f *os.File, file *logFile) bool {
	made, changed := max(birthTime(f), file.modified()), changeTime(v.live.path)
	return made < changed || made == changed && v.keepsInode
}

// isPast reports whether a file that begins like that of the position comes before it.
func (v *logView) isPast(ctx context.Context, f *os.File, file *logFile, at logPosition) (bool, error) {
	isAmong := file.source.isRenamed
	if !at.trace().Sum.HasText() && !at.lacksSum {
		if isAmong = file.source.isMoved; file.modified() < at.Log.Modified {
			return true, nil
		}
	}

	for _, finished := range at.Log.Finished {
		if isPast, err := isAmong(ctx, f, finished); isPast || err != nil {
			return isPast, err
		}
	}

	return false, nil
}

// sortRotated sorts files from the oldest to the newest. Dates in their names decide. Otherwise their times do,
// since some loggers count up and others down.
func sortRotated(files []logFile) {
	// A compressed file may have the time of its compression, and that may be after the last line of the next
	// file. But the next file was renamed later still.
	var lastPacked int64
	plain := slices.DeleteFunc(slices.Clone(files), func(file logFile) bool { return !file.name.isPlain })
	for _, file := range files {
		if !file.name.isPlain && !slices.ContainsFunc(plain, file.isMadeFrom) {
			lastPacked = max(lastPacked, file.modified())
		}
	}

	rank := map[string]int{}
	for _, file := range plain {
		if lastPacked > 0 && changeTime(file.path) >= lastPacked {
			rank[file.path] = 1
		}
	}

	// File systems round times to a few milliseconds, so two files may have the same. Then app.log.10 is older than app.log.9.
	slices.SortFunc(files, func(a, b logFile) int {
		return cmp.Or(rank[a.path]-rank[b.path], cmp.Compare(a.modified(), b.modified()), compareLabels(b.name.label, a.name.label))
	})

	countsDown := false
	for i, file := range files {
		if !file.name.hasDate() || shapeOf(file.name.label) != shapeOf(files[0].name.label) {
			return
		}

		countsDown = countsDown || i > 0 && isShiftedUp(files[i-1], file)
	}

	slices.SortStableFunc(files, func(a, b logFile) int {
		if countsDown {
			dateOfA, _ := a.name.splitIndex()
			dateOfB, _ := b.name.splitIndex()
			return compareLabels(dateOfA, dateOfB)
		}

		return compareLabels(a.name.label, b.name.label)
	})
}

// isMadeFrom reports whether the name of a compressed file comes from that of a plain one. Logback adds a number to a temporary one.
func (l *logFile) isMadeFrom(plain logFile) bool {
	return plain.name.label == l.name.label || plain.name.isTemporary && strings.HasPrefix(plain.name.label, l.name.label)
}

// isShiftedUp reports whether the older of two files of one date has made room for the newer, as with
// Log4j2's fileIndex="min". Files that were only compressed in the wrong order have not been renamed since.
func isShiftedUp(older, newer logFile) bool {
	date, from := newer.name.splitIndex()
	sameDate, to := older.name.splitIndex()
	return date == sameDate && to > from && older.modified() != newer.modified() && changeTime(older.path) > older.modified() &&
		!older.name.isTemporary && !newer.name.isTemporary
}

// changeTime returns when a file was last written to or renamed. It is 0 if the file has gone.
func changeTime(path string) int64 {
	var info unix.Stat_t
	_ = unix.Stat(path, &info)
	return info.Ctim.Nano()
}

// earliest returns the earliest time at which one of the files from an index on was last written to.
func (v *logView) earliest(from int) int64 {
	earliest := int64(math.MaxInt64)
	for _, file := range v.files[from:] {
		earliest = min(earliest, file.modified())
	}

	if v.hasLiveContent() {
		earliest = min(earliest, v.live.modified())
	}

	return earliest
}

// hasFileAfter reports whether a file that may be the log's was written to after a time.
func (v *logView) hasFileAfter(time int64) bool {
	isLater := func(file logFile) bool { return file.modified() > time }
	isUnread := func(file logFile) bool { return isLater(file) && file.source.partitionAt(file.path) == "" }

	return slices.ContainsFunc(v.files, isLater) || v.live != nil && slices.ContainsFunc(v.others, isUnread)
}

func (v *logView) hasLiveContent() bool { return v.live != nil && v.live.id.HeadLen > 0 }

// openUnlessRedundant returns nil for a redundant file.
func (v *logView) openUnlessRedundant(ctx context.Context, file *logFile) (*os.File, error) {
	f, err := file.open()
	if err != nil {
		return nil, err
	}

	if isRedundant, err := v.isRedundant(ctx, f, file); isRedundant || err != nil {
		f.Close()
		return nil, err
	}

	return f, nil
}

// isRedundant reports whether a rotated file has nothing of its own: it is empty, or it is a copy whose original still
// exists. Such a copy may be incomplete.
func (v *logView) isRedundant(ctx context.Context, f *os.File, file *logFile) (bool, error) {
	if isUnfinished(f) || len(file.source.readHead(f)) == 0 {
		return true, nil
	}

	var originals []logFile
	if !file.name.isPlain {
		originals = slices.DeleteFunc(slices.Concat(v.files, v.older, v.others), func(other logFile) bool { return !other.name.isPlain })
	}

	if v.live != nil {
		originals = append(originals, *v.live)
	}

	for _, original := range originals {
		isCopy, err := original.check(func(all *os.File) (bool, error) {
			if !original.isLive() && original.name.label == file.name.label {
				return file.source.sharesEnds(all, f), nil // it is being compressed, and we get here twice a second
			}

			return file.source.beginsWith(ctx, all, f)
		})
		if isCopy || err != nil {
			return isCopy, err
		}
	}

	return false, nil
}
