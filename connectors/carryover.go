package connectors

import (
	"io"
	"sync"
)

// Carryover holds what a run leaves for the next run of its partition on this node, such as
// messages that a queue has delivered and that aren't written yet. Anything left over is closed when
// the partition leaves the node. A nil Carryover holds nothing.
type Carryover struct {
	mu     sync.Mutex
	left   io.Closer
	closed bool
}

// Put leaves c for the next run. If it returns false, the caller has to close c.
func (o *Carryover) Put(c io.Closer) bool {
	if o == nil {
		return false
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed || o.left != nil {
		return false
	}

	o.left = c
	return true
}

// Take returns what the previous run has left, or nil. The caller has to close it.
func (o *Carryover) Take() io.Closer {
	if o == nil {
		return nil
	}

	o.mu.Lock()
	defer o.mu.Unlock()
	left := o.left
	o.left = nil
	return left
}

// Close closes what is left. From then on, nothing can be put.
func (o *Carryover) Close() error {
	o.mu.Lock()
	o.closed = true
	o.mu.Unlock()
	left := o.Take()
	if left == nil {
		return nil
	}

	return left.Close()
}
