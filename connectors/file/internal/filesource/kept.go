package filesource

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/flow/idle"
)

// keepTime is how long a file stays open after it has left its path. A deleted file takes up disk space until then,
// so an output that is down must not prolong this.
const keepTime = 5 * time.Minute

// fileState changes with each write to a file.
type fileState struct {
	inode          uint64
	size, modified int64
}

func stateOf(info *unix.Stat_t) fileState { return fileState{info.Ino, info.Size, info.Mtim.Nano()} }

func deviceOf(info *unix.Stat_t) uint64 { return uint64(info.Dev) } //nolint:unconvert,gosec // its type depends on the system

// stateFormat is also how a stamp begins.
const stateFormat = "%x:%x:%x"

func (s fileState) String() string { return fmt.Sprintf(stateFormat, s.inode, s.size, s.modified) }

// parseState returns the zero state for a stamp that has no file.
func parseState(stamp string) (state fileState) {
	if strings.Contains(stamp, ":") {
		_, _ = fmt.Sscanf(stamp, stateFormat, &state.inode, &state.size, &state.modified)
	}

	return state
}

// keptFile is a file that was seen at a path.
type keptFile struct {
	fileState
	committed fileState       // the last state of which no run needs anything
	file      *os.File        // nil after keepTime: the rest is then the evidence of a gap
	lender    *records.Reader // owns file, unless it is nil
	device    uint64
	born      int64
	folder    [2]uint64        // see folderOf
	leftAt    time.Time        // zero while it is at its path
	id        records.Identity // since it has left
	head      []byte           // since it has left
	isDeleted bool
	// wasRenamed means that it may have had another name, since its last change before it was opened wasn't a write.
	wasRenamed bool
	isPassed   bool // a run has dealt with it since it left
}

func (f *keptFile) hasLeft() bool  { return !f.leftAt.IsZero() }
func (f *keptFile) isUnread() bool { return f.size > 0 && f.fileState != f.committed }

func (f *keptFile) isFile(info *unix.Stat_t) bool {
	return f.inode == info.Ino && f.device == deviceOf(info)
}

// refreshAway updates a file that isn't at its path.
func (f *keptFile) refreshAway(s *Source) {
	if !f.hasLeft() {
		f.leftAt = time.Now()
	}

	var info unix.Stat_t
	if f.file == nil || unix.Fstat(int(f.file.Fd()), &info) != nil {
		f.close() // a network file system has dropped it
		return
	}

	f.fileState, f.isDeleted = stateOf(&info), info.Nlink == 0
	f.id, _ = records.ReadIdentity(f.file, s.Shared, records.HeadBytes) // without it, no rotated file stands in for this one
	f.head = make([]byte, f.id.HeadLen)
	if _, err := f.file.ReadAt(f.head, 0); err != nil {
		f.head = nil
	}
}

func (f *keptFile) close() {
	if f.file != nil && f.lender == nil {
		_ = f.file.Close() // it was only read
		keptCount.Add(-1)
	}

	f.file, f.lender = nil, nil
}

// keptPath has the files that were seen at a path, oldest first.
type keptPath struct {
	path string

	mu        sync.Mutex
	files     []*keptFile
	stamp     string    // with which the partition slept at the last review
	slept     fileState // of stamp
	isClosed  bool
	lacksRoom bool // since the last review
}

// refresh opens a new file at the path, and updates the others. It needs k.mu.
func (k *keptPath) refresh(s *Source) {
	var live unix.Stat_t
	err := unix.Stat(k.path, &live)
	if err != nil && !isMissing(err) || k.isClosed {
		return // the run reports an error
	}

	isNew := err == nil
	for _, f := range k.files {
		if err == nil && f.file != nil && f.isFile(&live) {
			f.fileState, f.leftAt, isNew = stateOf(&live), time.Time{}, false
			f.isPassed, f.isDeleted = false, false
		} else {
			f.refreshAway(s)
		}
	}

	if isNew && keptCount.Load() >= keptLimit.Load() {
		k.lacksRoom = true
	} else if isNew {
		k.add(s)
	}
}

// add opens the file at the path.
func (k *keptPath) add(s *Source) {
	file, err := disk.OpenRegular(s.Spec.Access, k.path)
	if err != nil {
		return // the run reports it
	}

	var info unix.Stat_t
	_ = unix.Fstat(int(file.Fd()), &info) // the next refresh notices an error
	added := &keptFile{fileState: stateOf(&info), device: deviceOf(&info), file: file, born: birthTime(file)}
	added.wasRenamed, added.folder = info.Ctim != info.Mtim, folderOf(k.path)
	keptCount.Add(1)

	// A file may return after keepTime, as with a mount.
	k.files = slices.DeleteFunc(k.files, func(f *keptFile) bool { return f.file == nil && f.inode == added.inode && f.born == added.born })
	k.files = append(k.files, added)
}

// pathState is the result of a review.
type pathState struct {
	hasUnread bool // an open file that has left the path
	lacksRoom bool
	grown     string
}

// review closes the files that no run needs. stamp is the one with which the partition sleeps, or "", and
// grown is its attrGrown.
func (k *keptPath) review(s *Source, stamp, grown string) (state pathState) {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.refresh(s)
	if state.lacksRoom, k.lacksRoom = k.lacksRoom, false; stamp != k.stamp {
		k.stamp, k.slept = stamp, parseState(stamp)
	}

	// A listing would remove the attribute from a partition that is awake, and so end its gap.
	if stamp == "" && grown != "" && !k.hasStamp(idle.Gone) {
		state.grown = grown
	}

	k.files = slices.DeleteFunc(k.files, func(f *keptFile) bool {
		// A run on another node shows that it has finished a file only by sleeping with the path as it is now.
		if f.fileState == k.slept || s.Shared && f.hasLeft() && k.hasStamp(stamp) {
			f.committed = f.fileState
		} else if s.Shared && f.inode == k.slept.inode && f.size != k.slept.size {
			state.grown = f.String()
		}

		if f.hasLeft() && (f.isDeleted && !f.isUnread() || time.Since(f.leftAt) > keepTime) {
			f.close()
		}

		state.hasUnread = state.hasUnread || f.hasLeft() && f.isUnread() && f.file != nil
		return f.file == nil && !f.isUnread()
	})

	return state
}

func (k *keptPath) hasStamp(stamp string) bool {
	now, err := stampFile(k.path)
	return err == nil && now == stamp
}

func (k *keptPath) close() {
	k.mu.Lock()
	defer k.mu.Unlock()

	for _, f := range k.files {
		f.close()
	}

	k.files, k.isClosed = nil, true
}

// seenFile is a keptFile at one moment. Its descriptor may only be used through the original.
type seenFile struct {
	keptFile
	original *keptFile
	at       *keptPath
}

// look returns the files as they are now. A nil path has none.
func (k *keptPath) look(s *Source) (files []seenFile) {
	if k == nil {
		return nil
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	k.refresh(s)
	for _, f := range k.files {
		files = append(files, seenFile{*f, f, k})
	}

	return files
}

// open returns another descriptor of the file, or nil if it has been closed. It is named after the path.
func (f *seenFile) open() (*os.File, error) {
	f.at.mu.Lock()
	defer f.at.mu.Unlock()
	if f.original.file == nil {
		return nil, nil
	}

	fd, err := unix.FcntlInt(f.original.file.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("file source: reopen %s: %w", f.at.path, err)
	}

	return os.NewFile(uintptr(fd), f.at.path), nil // #nosec G115 -- it isn't negative
}

// folderOf returns the device and the inode of the folder of a path, or zeros.
func folderOf(path string) [2]uint64 {
	var info unix.Stat_t
	_ = unix.Stat(filepath.Dir(path), &info)
	return [2]uint64{deviceOf(&info), info.Ino}
}

// isFolderAway reports whether another folder, such as an empty mount, hides the one that had the file.
func (f *seenFile) isFolderAway() bool {
	now := folderOf(f.at.path)
	return now != f.folder && now != [2]uint64{}
}

// commit records that no run needs what the file had when it was seen.
func (f *seenFile) commit() {
	f.at.mu.Lock()
	defer f.at.mu.Unlock()
	f.original.committed, f.original.isPassed = f.fileState, f.hasLeft()
}
