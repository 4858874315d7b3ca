package filesource

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"
)

// findWriter asks the kernel about the writers of f, whose name is or was path.
func findWriter(f *os.File, path string) Writer {
	if writer := tryLease(f); writer != WriterUnknown {
		return writer
	}

	if isBeingWritten(f, path) {
		return WriterActive
	}

	return WriterUnknown
}

// tryLease asks for a read lease, which the kernel refuses while a file is open for writing. It answers only the owner
// of the file and processes with CAP_LEASE. Network file systems refuse leases for other reasons too.
func tryLease(f *os.File) Writer {
	var system unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &system) != nil {
		return WriterUnknown
	}

	switch uint32(system.Type) { // #nosec G115 -- magic numbers have 32 bits
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC:
	default:
		return WriterUnknown
	}

	switch _, err := unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK); {
	case errors.Is(err, unix.EAGAIN):
		return WriterActive
	case err != nil:
		return WriterUnknown
	}

	_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_UNLCK) // closing the file ends the lease too
	return WriterNone
}

// uploads has the names that were written to, and not closed since. inotify tells that to everybody who may read a
// folder, but only for writes on this machine, and only from the start of the watch. fsnotify doesn't report closes.
//
// A user may have as few as 128 inotify instances, so the process keeps one for all routes. Callers read its events.
var uploads struct {
	sync.Mutex
	inotify int                       // valid if open isn't nil
	open    map[int32]map[string]bool // by watch and name
	events  [16 << 10]byte
}

// watchFolder starts or finds the watch of a folder, and reads the events so far. It returns -1 if it can't watch.
func watchFolder(folder string) int32 {
	uploads.Lock()
	defer uploads.Unlock()

	if uploads.open == nil {
		inotify, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
		if err != nil {
			return -1
		}

		uploads.inotify, uploads.open = inotify, map[int32]map[string]bool{}
	}

	for {
		n, _ := unix.Read(uploads.inotify, uploads.events[:])
		if n <= 0 {
			break
		}

		noteEvents(uploads.events[:n])
	}

	watch, _ := unix.InotifyAddWatch(uploads.inotify, folder, unix.IN_MODIFY|unix.IN_CLOSE_WRITE|unix.IN_MOVE|unix.IN_DELETE|unix.IN_EXCL_UNLINK)
	return int32(watch) // #nosec G115 -- it is an int of C
}

func noteEvents(events []byte) {
	for len(events) > 0 {
		watch, mask := int32(binary.NativeEndian.Uint32(events)), binary.NativeEndian.Uint32(events[4:]) // #nosec G115 -- it is an int of C
		end := unix.SizeofInotifyEvent + binary.NativeEndian.Uint32(events[12:])
		name := string(bytes.TrimRight(events[unix.SizeofInotifyEvent:end], "\x00"))

		switch events = events[end:]; {
		case mask&unix.IN_Q_OVERFLOW != 0: // a close may be lost
			clear(uploads.open)
		case mask&unix.IN_IGNORED != 0:
			delete(uploads.open, watch)
		case mask&unix.IN_MODIFY == 0:
			delete(uploads.open[watch], name)
		case uploads.open[watch] == nil:
			uploads.open[watch] = map[string]bool{name: true}
		default:
			uploads.open[watch][name] = true
		}
	}
}

// isBeingWritten reports whether f is at path, and inotify has seen a write to it but no close.
func isBeingWritten(f *os.File, path string) bool {
	watch := watchFolder(filepath.Dir(path))

	// Setting only the time of a file counts as a write, and no close follows. A real write sets both times alike.
	var own, there unix.Stat_t
	if unix.Fstat(int(f.Fd()), &own) != nil || unix.Stat(path, &there) != nil || own.Ino != there.Ino || own.Mtim != own.Ctim {
		return false
	}

	uploads.Lock()
	defer uploads.Unlock()

	return uploads.open[watch][filepath.Base(path)]
}
