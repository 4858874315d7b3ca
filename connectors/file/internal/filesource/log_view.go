package filesource

import (
	"cmp"
	"errors"
	"io/fs"
	"math"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors/internal/records"
)

// logView has the files of a log at one moment.
type logView struct {
	live   *logFile  // nil if there is none
	files  []logFile // the rotated ones, oldest first
	own    int       // the index of the position's file in files, or -1
	others []logFile // their names fit, but nothing shows that they are the log's, or they can't be read
}

// viewLog lists the log at a path, and searches its rotated files for that of the position. If that has a
// name of a new shape, all names of this shape count.
func (s *Source) viewLog(path string, at logPosition) (*logView, error) {
	live, rotated, err := s.listLog(path)
	if err != nil {
		return nil, err
	}

	own, err := s.findFile(rotated, at)
	if err != nil {
		return nil, err
	}

	view := &logView{live: live}
	for _, file := range rotated {
		if !file.name.isForeign() && (at.Log.hasShape(file.name) || own != nil && file.name.shape == own.name.shape) {
			view.files = append(view.files, file)
		} else {
			view.others = append(view.others, file)
		}
	}

	sortRotated(view.files)
	view.own = slices.IndexFunc(view.files, func(file logFile) bool { return own != nil && file.path == own.path })
	view.placeEmptyOwn()
	return view, nil
}

// placeEmptyOwn moves an empty file of the position after the files that were created before it. A program may
// write to the previous file for a while, which then looks newer.
func (v *logView) placeEmptyOwn() {
	born := func(file logFile) (time int64) {
		_, _ = file.check(func(f *os.File) bool { time = birthTime(f); return true }) // a later step notices if it has moved
		return time
	}

	for ; v.own >= 0 && v.own+1 < len(v.files) && v.files[v.own].info.Size() == 0; v.own++ {
		if next := born(v.files[v.own+1]); next == 0 || next >= born(v.files[v.own]) {
			return
		}

		v.files[v.own], v.files[v.own+1] = v.files[v.own+1], v.files[v.own]
	}
}

// ownSince returns a time that divides the files before that of the position from the others.
func (v *logView) ownSince() int64 {
	since := v.earliest(v.own)
	if v.own > 0 && v.files[v.own].info.Size() == 0 {
		since = max(since, min(v.files[v.own-1].modified()+1, v.earliest(v.own+1)))
	}

	return since
}

// findFile returns the file of a position, or else a copy of it, or nil.
func (s *Source) findFile(files []logFile, at logPosition) (*logFile, error) {
	if !at.hasFile() {
		return nil, nil
	}

	isSame := func(f *os.File, id records.Identity) bool {
		return s.isSame(f, id) && (id.HeadLen > 0 || at.Log.Born == 0 || at.Log.Born == birthTime(f))
	}

	slices.SortFunc(files, func(a, b logFile) int { return cmp.Compare(b.modified(), a.modified()) })
	for _, matches := range []func(*os.File, records.Identity) bool{isSame, s.isCopy, s.isPacked} {
		for i, file := range files {
			isFound, err := file.check(func(f *os.File) bool {
				// An empty file without a commit has only its inode, which a later file may reuse. So it can't prove a new shape.
				isGuess := at.id.HeadLen == 0 && at.Log.Modified == 0 && !at.Log.hasShape(file.name)
				return !isGuess && matches(f, at.id) && !file.name.isForeign()
			})
			if isFound || err != nil && (at.Log.hasShape(file.name) || !errors.Is(err, fs.ErrPermission)) {
				return &files[i], err
			}
		}
	}

	return nil, nil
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

// changeTime returns when a file was last written to or renamed. If the file has gone, opening it tells.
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

// firstAfter returns the index of the first file that was written to after a time, or -1.
func (v *logView) firstAfter(time int64) int {
	return slices.IndexFunc(v.files, func(file logFile) bool { return file.modified() > time })
}

func (v *logView) hasLiveContent() bool { return v.live != nil && v.live.id.HeadLen > 0 }

// openUnlessRedundant returns nil for a redundant file.
func (v *logView) openUnlessRedundant(file *logFile) (*os.File, error) {
	f, err := file.open()
	if err != nil {
		return nil, err
	}

	if isRedundant, err := v.isRedundant(f, file); isRedundant || err != nil {
		f.Close()
		return nil, err
	}

	return f, nil
}

// isRedundant reports whether a rotated file has nothing of its own: it is empty, or it is a copy whose original still
// exists. Such a copy may be incomplete.
func (v *logView) isRedundant(f *os.File, file *logFile) (bool, error) {
	if isUnfinished(f) || len(file.source.readHead(f)) == 0 {
		return true, nil
	}

	var originals []logFile
	if !file.name.isPlain {
		originals = slices.DeleteFunc(slices.Clone(v.files), func(other logFile) bool { return !other.name.isPlain })
	}

	if v.live != nil {
		originals = append(originals, *v.live)
	}

	for _, original := range originals {
		if isCopy, err := original.check(func(all *os.File) bool { return file.source.beginsWith(all, f) }); isCopy || err != nil {
			return isCopy, err
		}
	}

	return false, nil
}
