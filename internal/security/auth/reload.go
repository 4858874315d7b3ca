package auth

import (
	"log/slog"
	"os"
	"sync"
)

// Reloader keeps a value loaded from files, and loads it again when a file has changed. If that
// fails, it logs the error and keeps the earlier value. Safe for concurrent use.
type Reloader[T any] struct {
	files []string
	load  func() (T, error)
	log   *slog.Logger

	mu    sync.Mutex
	seen  []os.FileInfo
	value T
}

// NewReloader returns a Reloader that has loaded the files.
func NewReloader[T any](log *slog.Logger, load func() (T, error), files ...string) (*Reloader[T], error) {
	r := &Reloader[T]{files: files, load: load, log: log}
	r.seen = r.statFiles()
	var err error
	r.value, err = load()
	return r, err
}

// Get returns the current value. It checks the files each time. That takes microseconds, and
// operators make few requests.
func (r *Reloader[T]) Get() T {
	r.mu.Lock()
	defer r.mu.Unlock()

	now := r.statFiles()
	if sameFiles(r.seen, now) {
		return r.value
	}

	r.seen = now
	value, err := r.load()
	if err != nil {
		r.log.Warn("could not reload access files, so the earlier ones stay valid", "files", r.files, "error", err)
		return r.value
	}

	r.log.Info("reloaded access files", "files", r.files)
	r.value = value
	return r.value
}

// statFiles returns the state of the files; nil for a missing one.
func (r *Reloader[T]) statFiles() []os.FileInfo {
	infos := make([]os.FileInfo, len(r.files))
	for i, path := range r.files {
		infos[i], _ = os.Stat(path)
	}

	return infos
}

func sameFiles(a, b []os.FileInfo) bool {
	for i := range a {
		if a[i] == nil || b[i] == nil {
			if a[i] != b[i] {
				return false
			}

			continue
		}

		if !os.SameFile(a[i], b[i]) || a[i].Size() != b[i].Size() || !a[i].ModTime().Equal(b[i].ModTime()) || a[i].Mode() != b[i].Mode() {
			return false
		}
	}

	return true
}
