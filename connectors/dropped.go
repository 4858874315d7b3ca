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
	names  map[string]bool
	counts map[dropKey]*dropCount
}

const (
	// maxDroppedNames bounds the number of counted names, since the input controls them.
	maxDroppedNames = 20
	// maxDropSites bounds the pairs of a name and a site, since the input may also choose the table.
	maxDropSites = 60
	// maxDroppedNameLen is in bytes.
	maxDroppedNameLen = 64
	// OtherFields counts all fields beyond maxDroppedNames.
	OtherFields = "other fields"
)

// Counter returns the counter of a field. Callers should keep it for later records.
func (d *DroppedFields) Counter(name string) *atomic.Int64 { return d.CounterAt(DropSite{}, name) }

// CounterAt is Counter for a connector that can say where it drops the field, and what to do.
func (d *DroppedFields) CounterAt(site DropSite, name string) *atomic.Int64 {
	if d == nil {
		return new(atomic.Int64)
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	if d.counts == nil {
		d.names, d.counts = map[string]bool{}, map[dropKey]*dropCount{}
	}

	key := dropKey{site, strings.ToValidUTF8(name[:min(len(name), maxDroppedNameLen)], "")}
	if !d.names[key.name] && len(d.names) >= maxDroppedNames {
		key.name = OtherFields
	}

	if d.counts[key] == nil && len(d.counts) >= maxDropSites {
		key.DropSite = DropSite{IsInput: site.IsInput, IsIntended: site.IsIntended}
	}

	if d.counts[key] == nil {
		d.names[key.name], d.counts[key] = true, new(dropCount)
	}

	return &d.counts[key].total
}

// Counts returns the current counts, or nil if no field was dropped.
func (d *DroppedFields) Counts() map[string]int64 {
	var out map[string]int64
	d.each(func(key dropKey, count *dropCount) {
		if n := count.total.Load(); n > 0 {
			if out == nil {
				out = map[string]int64{}
			}

			out[key.name] += n
		}
	})

	return out
}

func (d *DroppedFields) each(visit func(dropKey, *dropCount)) {
	if d == nil {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	for key, count := range d.counts {
		visit(key, count)
	}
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

	return claim.Dropped.CounterAt(DropSite{Leg: claim.Leg, Object: "table " + table, Hint: hint + ". If you don't need the field, remove it with the step `drop`"}, name)
}
