package batches

import (
	"sync/atomic"

	"github.com/mqbridge/mqb/internal/flow/throttle"
)

// window lowers the number of requests in flight while a service is busy. It is safe for concurrent use.
type window struct {
	closed atomic.Int64 // by this many requests
}

func (w *window) size(limit int) int { return limit - int(w.closed.Load()) }

// note halves the window after a busy answer, and widens it after a write without trouble.
func (w *window) note(limit int, trouble *error) {
	switch size := w.size(limit); {
	case trouble == nil && size < limit:
		w.closed.Store(int64(max(limit-size-size/2-1, 0)))
	case trouble != nil && throttle.IsBusy(*trouble):
		w.closed.Store(int64(limit - max(size/2, 1)))
	}
}
