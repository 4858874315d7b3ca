package records

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/message"
)

// deletionState has the two conditions for deleting a file: it was read to its end, and all of its
// records are durable (invariant 2). The reader reports the first, the settler the second.
type deletionState struct {
	mu          sync.Mutex
	endPosition Position // where the file ended when it was read last
	ended       bool
	settled     message.Position
	deleted     bool
}

// Settle implements connectors.Reader. With delete: true, a file that was settled to its end is
// deleted.
func (r *Reader) Settle(_ context.Context, p message.Position) error {
	if !fileconfig.TakesFiles(r.input.Config) {
		return nil
	}

	r.deletion.mu.Lock()
	defer r.deletion.mu.Unlock()
	if p.Compare(r.deletion.settled) > 0 {
		r.deletion.settled = p
	}

	return r.deleteFinished()
}

// Finish implements connectors.Finisher. Read only logs it if it can't delete the file.
func (r *Reader) Finish(context.Context) error {
	r.deletion.mu.Lock()
	defer r.deletion.mu.Unlock()
	return r.deleteFinished()
}

// markEnd notes whether the file ends at the reader's position.
func (r *Reader) markEnd(ended bool) {
	if !fileconfig.TakesFiles(r.input.Config) {
		return
	}

	r.deletion.mu.Lock()
	defer r.deletion.mu.Unlock()
	if r.deletion.ended = ended; !ended {
		return
	}

	r.deletion.endPosition = r.position
	if err := r.deleteFinished(); err != nil && r.claim.Log != nil {
		r.claim.Log.Warn("cannot delete a file that was read to its end", "error", err)
	}
}

// deleteFinished deletes the file once it was read and settled to its end. It keeps a file that has
// grown since, and another file at the same path. The caller holds deletion.mu.
func (r *Reader) deleteFinished() error {
	if n, ok := r.deletion.settled.Number(); !ok || !r.deletion.ended || n < r.deletion.endPosition.Record || r.deletion.deleted {
		return nil
	}

	ours, err := r.file.Stat()
	if err != nil {
		return r.wrapError("stat", err)
	}

	r.deletion.deleted, err = deleteFile(r.claim, r.file.Name(), func(there fs.FileInfo) bool {
		return os.SameFile(ours, there) && r.content.BytesLeft(r.deletion.endPosition.Offset) == 0
	})
	return err
}

// deleteFile deletes the file at a path if wasRead recognizes it.
func deleteFile(claim connectors.Claim, name string, wasRead func(there fs.FileInfo) bool) (isDeleted bool, _ error) {
	if claim.Gate != nil {
		if err := claim.Gate(); err != nil {
			return false, err
		}
	}

	there, err := os.Lstat(name)
	switch {
	case err != nil:
	case !there.Mode().IsRegular():
		return false, connectors.Permanent(fmt.Errorf("file source: %s was not deleted: it is a link", name), "name the file itself, or remove delete: true")
	case !wasRead(there):
		return false, nil // it has grown, or another file has replaced it
	default:
		err = os.Remove(name)
	}

	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, disk.ClassifyError(fmt.Errorf("file source: delete %s: %w", name, err))
	}

	return err == nil, nil
}
