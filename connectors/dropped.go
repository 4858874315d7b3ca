package connectors

import (
	"strings"
	"sync"
	"sync/atomic"
)

// DroppedFields counts the fields that connectors leave out of records, by name. Writing a
// record again counts it again. The zero value is ready to use. A nil pointer counts nothing.
type DroppedFields struct {
	mu     sync.Mutex
	counts map[string]*atomic.Int64
}

const (
	// maxDroppedNames bounds the number of counted names, since the input controls them.
	maxDroppedNames = 20
	// maxDroppedNameLen is in bytes.
	maxDroppedNameLen = 64
	// OtherFields counts all fields beyond maxDroppedNames.
	OtherFields = "other fields"
)

// Counter returns the counter of a field. Callers should keep it for later records.
func (d *DroppedFields) Counter(name string) *atomic.Int64 {
	if d == nil {
		return new(atomic.Int64)
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	name = strings.ToValidUTF8(name[:min(len(name), maxDroppedNameLen)], "")
	if d.counts[name] == nil && len(d.counts) >= maxDroppedNames {
		name = OtherFields
	}

	if d.counts == nil {
		d.counts = map[string]*atomic.Int64{}
	}

	if d.counts[name] == nil {
		d.counts[name] = new(atomic.Int64)
	}

	return d.counts[name]
}

// Counts returns the current counts, or nil if no field was dropped.
func (d *DroppedFields) Counts() map[string]int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	var out map[string]int64
	for name, n := range d.counts {
		if n := n.Load(); n > 0 {
			if out == nil {
				out = map[string]int64{}
			}

			out[name] = n
		}
	}

	return out
}

// DroppedLog logs each field without a column once. The zero value is ready to use, and safe for
// concurrent use.
type DroppedLog struct {
	mu    sync.Mutex
	names map[string]bool
}

// maxLoggedNames bounds the memory for names, since the input controls them.
const maxLoggedNames = 1000

// Counter logs a field if it is new, and returns its counter in the claim.
func (d *DroppedLog) Counter(claim *Claim, table, name, hint string) *atomic.Int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.names[name] && len(d.names) < maxLoggedNames {
		if d.names == nil {
			d.names = map[string]bool{}
		}

		d.names[name] = true
		claim.Log.Warn("field dropped: the table has no column for it", "table", table, "field", name, "hint", hint)
	}

	return claim.Dropped.Counter(name)
}
