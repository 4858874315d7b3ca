package filesource

import (
	"os"
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors/internal/records"
)

// keptCount counts the descriptors that only keptFiles need, and keptLimit is how many the process can spare.
var keptCount, keptLimit atomic.Int64

func openFileLimit() int64 {
	var limit unix.Rlimit
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) // without a limit, nothing is kept
	return int64(min(limit.Cur, 1<<30))            // #nosec G115 -- it is small enough
}

// isNearLimit is cheaper than a count. A new descriptor gets the lowest free number, so all below it are in use.
func isNearLimit() bool {
	fd, err := unix.Open(os.DevNull, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err == unix.EMFILE
	}

	defer unix.Close(fd)
	return int64(fd) >= openFileLimit()*3/4
}

// makeRoom sets keptLimit, and closes files beyond it. It aims well below isNearLimit, so that runs seldom call it.
func (s *Source) makeRoom() {
	limit := openFileLimit()
	open, err := os.ReadDir("/dev/fd")
	others := int64(len(open)) - keptCount.Load()
	if err != nil && isNearLimit() {
		others = limit
	}

	keptLimit.Store(min(limit/4, limit*5/8-others))
	for _, route := range s.keeper.routes.Range {
		for _, kept := range route.(*keptRoute).paths.Range {
			if keptCount.Load() <= max(keptLimit.Load(), 0) {
				return
			}

			kept.(*keptPath).takeBack(s, nil)
		}
	}
}

// borrow replaces the descriptor of a kept file by that of a run, so that the log costs only one.
func (k *keptPath) borrow(reader *records.Reader, file *os.File) {
	k.mu.Lock()
	defer k.mu.Unlock()

	var info unix.Stat_t
	for _, f := range k.files {
		if f.lender == nil && f.file != nil && unix.Fstat(int(file.Fd()), &info) == nil && f.isFile(&info) {
			f.close()
			f.file, f.lender = file, reader
		}
	}
}

// takeBack takes over the descriptor of a reader that is about to be closed, if there is one. If the process then
// lacks room, it gives up all files but those that a run has open, or that have left the path with unread lines.
func (k *keptPath) takeBack(s *Source, reader *records.Reader) {
	k.mu.Lock()
	defer k.mu.Unlock()

	for _, f := range k.files {
		if reader != nil && f.lender == reader {
			reader.KeepsFile, f.lender = true, nil
			keptCount.Add(1)
		}
	}

	if keptCount.Load() <= keptLimit.Load() {
		return
	}

	k.refresh(s)
	k.files = slices.DeleteFunc(k.files, func(f *keptFile) bool {
		if f.lender != nil || f.hasLeft() && f.isUnread() {
			return false
		}

		k.lacksRoom = k.lacksRoom || !f.hasLeft()
		f.close()
		return true
	})
}

// lendFile shares the current file with the keeper, and makes room if the process nears its limit.
func (l *RotatedLog) lendFile() {
	// This comes first, since sharing frees a low number.
	if keptCount.Load() > 0 && keptLimit.Load() > 0 && isNearLimit() {
		l.source.makeRoom()
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	if kept := l.keptPath(); kept != nil && l.current != nil && !l.closed {
		kept.borrow(l.current, l.file)
	}
}

// closeReader leaves the file open if the keeper needs it.
func (l *RotatedLog) closeReader(reader *records.Reader) error {
	if kept := l.keptPath(); kept != nil {
		kept.takeBack(l.source, reader)
	}

	return reader.Close()
}
