package filesink

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/lib/logging"
)

// committedAttribute is the extended attribute with a length of the file that is known to be committed. It may
// be less than the record's. If it is more, the record's store was restored.
const committedAttribute = "user.mqb.committed"

// Committed implements connectors.CommitObserver.
func (w *Appender) Committed(context.Context) { w.noteCommitted(w.statedLength) }

// noteCommitted ignores errors, since a file system may have no extended attributes.
func (w *Appender) noteCommitted(length int64) {
	w.useDescriptor(func(fd int) { _ = unix.Fsetxattr(fd, committedAttribute, strconv.AppendInt(nil, length, 10), 0) })
}

// notedLength returns 0 if the file has no note.
func (w *Appender) notedLength() (length int64) {
	w.useDescriptor(func(fd int) {
		var text [20]byte
		if n, err := unix.Fgetxattr(fd, committedAttribute, text[:]); err == nil {
			length, _ = strconv.ParseInt(string(text[:n]), 10, 64)
		}
	})

	return length
}

// useDescriptor calls use unless the file is closed. Close may come at any time, and another file may then get the number.
func (w *Appender) useDescriptor(use func(fd int)) {
	if conn, err := w.file.SyscallConn(); err == nil {
		_ = conn.Control(func(fd uintptr) { use(int(fd)) })
	}
}

// cut returns the file to the length in the record. With mustSave, the input may not send the later records again: a
// queue forgets those that were committed once, and a new position can skip them.
func (w *Appender) cut(size, committed int64, mustSave bool) error {
	if mustSave {
		saved, err := w.saveEnd(committed, size)
		if err != nil {
			return w.wrapError("save the end of", err)
		}

		if w.claim.Log != nil {
			w.claim.Log.Warn("the position was restored or set, so the records after its commit were moved from "+w.path+" to "+saved+
				" (keep that file if the input won't send them again, or else delete it)", logging.Surprise)
		}
	} else if w.claim.Log != nil {
		w.claim.Log.Info("cut off uncommitted bytes of the output file", "file", w.path, "bytes", size-committed)
	}

	if err := w.file.Truncate(committed); err != nil {
		return w.wrapError("cut", err)
	}

	w.noteCommitted(committed)
	w.dirty = true
	hook.At("append.cut")
	return nil
}

// saveEnd copies the bytes between two offsets to a new file, and returns its path. The file is hidden, so that
// the readers of the folder don't take it for output.
func (w *Appender) saveEnd(from, to int64) (string, error) {
	dir, prefix := filepath.Split(hiddenPath(w.path, "cut-"))
	saved, err := os.CreateTemp(filepath.Clean(dir), prefix+"*")
	if err != nil {
		return "", err
	}

	_, err = io.Copy(saved, io.NewSectionReader(w.file, from, to-from))
	err = errors.Join(err, saved.Chmod(os.FileMode(w.stat.Mode).Perm()), saved.Sync(), saved.Close(), durable.SyncDir(filepath.Dir(w.path)))
	if err != nil {
		_ = os.Remove(saved.Name())
		return "", err
	}

	return saved.Name(), nil
}
