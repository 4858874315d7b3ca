package filesource

import (
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/connectors"
)

// Writer is what the kernel tells about the processes that have a file open for writing.
type Writer int

// The values of Writer.
const (
	WriterUnknown Writer = iota
	WriterActive
	WriterNone
)

const guessWarning = "this drop folder has to guess when an upload is complete, so one that pauses for 10 s may lose rows " +
	"(set unchanged_for, or complete_files: true if files are renamed into place)"

// watchUploads lets the kernel report writes in the folders of the input, so that it knows them when a file is read.
func (s *Source) watchUploads(partitions []connectors.Partition) {
	if s.Config.CompleteFiles {
		return
	}

	folders := map[string]bool{".": true}
	for _, partition := range partitions {
		folders[filepath.Dir(partition.Attributes[attrPath])] = true
	}

	for folder := range folders {
		watchFolder(filepath.Join(s.root, folder))
	}
}

// isGuessing reports whether the run takes files away although no key says when they are complete. A preview has
// no checkpoint, and takes nothing.
func (r *takingReader) isGuessing() bool {
	return !r.source.Config.CompleteFiles && r.source.Config.UnchangedFor == 0 && r.claim.Key != ""
}

// isBeingFilled reports whether an upload has set the size of f first, and hasn't reached its end. Its content
// would change after it was read. Fewer than eight zeros may be the end of a row in UTF-32, or of a gzip member.
func (s *Source) isBeingFilled(f *os.File, name string) bool {
	if s.Config.CompleteFiles || s.Config.UnchangedFor > 0 {
		return false
	}

	info, err := f.Stat()
	if err != nil {
		return false // the next read reports it
	}

	var tail [8]byte
	_, err = f.ReadAt(tail[:], info.Size()-int64(len(tail))) // fails if the file is shorter
	return err == nil && tail == [8]byte{} && s.FindWriter(f, name) == WriterActive
}

// mayGrowUnseen reports whether only time can tell that the writer of a file has finished.
func (r *takingReader) mayGrowUnseen(f *takenFile) bool {
	return r.isGuessing() && r.source.FindWriter(f.File, r.name) == WriterUnknown && !r.isQuiet(f)
}

// isQuiet reports whether a file hasn't changed for writerPatience. The time before it was opened counts too, or
// else a backlog would cost that long for each file.
func (r *takingReader) isQuiet(f *takenFile) bool {
	if f.quietAt.IsZero() {
		age := ageIn(filepath.Dir(r.name), f.seal.modified)
		f.quietAt = r.source.Now().Add(writerPatience - max(age, 0))
	}

	now := r.source.Now()
	return !now.Before(f.quietAt) || now.Sub(f.since) >= writerPatience
}

// ageIn returns how long ago a time of a file system was, or 0. The clock may be that of a file server (invariant 7),
// so ageIn touches a folder to read it.
func ageIn(folder string, then int64) time.Duration {
	var info unix.Stat_t
	if unix.Utimes(folder, nil) != nil || unix.Stat(folder, &info) != nil {
		return 0
	}

	return time.Duration(info.Mtim.Nano() - then)
}
