package filesource

import (
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/lib/logging"
)

// lingeringFiles were taken away, but stay open until they are quiet, since a writer that the kernel doesn't show may
// still have them open. The next file of their name doesn't wait for that. If one grows, its rest is read between two files.
type lingeringFiles struct {
	files []*takenFile
	log   *slog.Logger
}

// Close implements io.Closer, for connectors.Carryover.
func (l *lingeringFiles) Close() error {
	for _, f := range l.files {
		f.isEnded = f.updateSeal(time.Now) == nil && f.isEnded
		f.release(l.log)
	}

	return nil
}

// forget closes the lingering file that was moved back into the folder as next, since it is a new file now.
func (l *lingeringFiles) forget(next *takenFile) {
	l.files = slices.DeleteFunc(l.files, func(f *takenFile) bool {
		old, _ := f.Stat()
		info, _ := next.Stat()
		return os.SameFile(old, info) && f.Close() == nil
	})
}

// release closes a file, and warns if that loses data.
func (f *takenFile) release(log *slog.Logger) {
	if f.isRemoved && !f.isEnded {
		log.Warn(f.Name()+" was written to after it was taken away, and not all of that is loaded (set unchanged_for, and send the missing rows again)", logging.Loss, logging.Event)
	}

	_ = f.Close() // it was only read
}

// lingerOver ends reading the open file, which has left its folder and whose records are durable.
func (r *takingReader) lingerOver() {
	if f := r.file; f.isNamed {
		f.resumeAt, r.isTaken = r.at, true
	}

	f := r.detachFile()
	f.isRemoved = true

	// Nobody can open it by its name any more. So if it has no writer now, its size is final.
	mayGrow := r.isGuessing() && r.source.FindWriter(f.File, r.name) != WriterNone
	if info, err := f.Stat(); mayGrow || err != nil || info.Size() != f.seal.size {
		r.lingering.files = append(r.lingering.files, f)
		return
	}

	f.release(r.claim.Log)
}

func (r *takingReader) holdsRemovedFile() bool {
	return len(r.lingering.files) > 0 || r.file != nil && r.file.isRemoved
}

// reviewLingering closes the files that have become quiet. One that has grown goes before a file that no position names yet.
func (r *takingReader) reviewLingering() {
	r.lingering.files = slices.DeleteFunc(r.lingering.files, func(f *takenFile) bool {
		if f.updateSeal(r.source.Now) != nil {
			f.isEnded = false
		} else if !f.isEnded || !r.isQuiet(f) || r.source.FindWriter(f.File, r.name) == WriterActive {
			return false
		}

		f.release(r.claim.Log)
		return true
	})

	if f := r.file; f != nil && !f.isNamed && !f.isRemoved && slices.ContainsFunc(r.lingering.files, hasUnreadRest) {
		r.closeFile()
	}
}

func hasUnreadRest(f *takenFile) bool { return !f.isEnded }

// resumeLingering makes the oldest file that has grown the open one. It reports whether there was one.
func (r *takingReader) resumeLingering() bool {
	i := slices.IndexFunc(r.lingering.files, hasUnreadRest)
	if i >= 0 {
		r.file = r.lingering.files[i]
		r.lingering.files = slices.Delete(r.lingering.files, i, i+1)
	}

	return i >= 0
}

// leftFiles are the removed files that a run leaves to the next one on its node. Without them, a failure of the output
// would lose their rest.
type leftFiles struct {
	lingeringFiles
	at      records.Position // after the last batch of that run
	current *takenFile       // the one that at is in, or nil
}

func (r *takingReader) leaveFiles() {
	left := &leftFiles{lingeringFiles: r.lingering, at: r.at}
	if f := r.file; f != nil && f.isRemoved {
		if f.isEnded = f.isEnded && r.settled.Load() >= r.at.Number(); f.isNamed {
			left.current = f
		}

		left.files = append(left.files, r.detachFile())
	}

	if r.lingering.files = nil; len(left.files) > 0 && !r.claim.Carryover.Put(left) {
		_ = left.Close() // it logs what is lost
	}
}

func (r *takingReader) inheritFiles() {
	carried := r.claim.Carryover.Take()
	if carried == nil {
		return
	}

	left, ok := carried.(*leftFiles)
	if !ok || !r.hasPosition || r.at.Number() > left.at.Number() { // after a reset, or a run on another node
		_ = carried.Close() // it logs what is lost
		return
	}

	for _, f := range left.files {
		if f == left.current && r.at.Base == left.at.Base {
			r.file, f.isNamed, f.isEnded = f, true, false
			continue
		}

		r.lingering.files = append(r.lingering.files, f)
		r.isTaken = r.isTaken || f.resumeAt.Record > 0 && f.resumeAt.Number() == r.at.Number()
	}
}
