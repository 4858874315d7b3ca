package connectors

import (
	"sync/atomic"
	"time"

	"github.com/mqbridge/mqb/lease"
)

// DropSite says where fields are dropped, for the status of a route.
type DropSite struct {
	// Leg is that of the claim. Object is what lacks a place for the field, such as "table orders". Both may be "".
	Leg, Object string
	// Hint says how to keep the field, such as "add the column". Everybody sees it, so it must not quote a record.
	Hint    string
	IsInput bool
	// IsIntended means that the configuration asks for the drop. It is counted, but causes no warning.
	IsIntended bool
}

// MetadataSite returns the site of an output that can't send some metadata.
func MetadataSite() DropSite {
	return DropSite{Hint: "copy it into the payload with the step `set` if you need it, then remove it with `remove_metadata`"}
}

// dropMemory is how long a drop is reported while later records pass without it.
const dropMemory = time.Hour

type dropKey struct {
	DropSite
	name string
}

// dropCount counts one field at one site. Writers touch only total, so they need no clock.
type dropCount struct {
	total atomic.Int64
	// settled and noticed are the total at the last fix and at the last report.
	settled, noticed int64
	// changedAt is the time of the last drop or fix, and read is the number of records read by then.
	changedAt time.Time
	read      int64
}

func (c *dropCount) settle(at time.Time) {
	c.settled = c.total.Load()
	c.noticed, c.changedAt = c.settled, at
}

// NoteColumns ends the warnings about the fields for which a table now has a column.
func (c *Claim) NoteColumns(table string, hasColumn func(field string) bool) {
	c.Dropped.each(func(key dropKey, count *dropCount) {
		if key.Leg == c.Leg && key.Object == "table "+table && count.total.Load() > count.settled && hasColumn(key.name) {
			count.settle(time.Now())
		}
	})
}

// Forget ends all warnings, because the route has changed. Counts keeps its totals.
func (d *DroppedFields) Forget() {
	d.each(func(_ dropKey, count *dropCount) { count.settle(time.Time{}) })
}

// Report returns the recent drops and their fixes. read is the number of records that the partition has read.
func (d *DroppedFields) Report(now time.Time, read int64) (fields []lease.DroppedField) {
	d.each(func(key dropKey, count *dropCount) {
		if total := count.total.Load(); total > count.noticed {
			count.noticed, count.changedAt, count.read = total, now, read
		}

		records := count.noticed - count.settled
		hasEnded := records > 0 && read > count.read && now.Sub(count.changedAt) > dropMemory
		if key.IsIntended || count.changedAt.IsZero() || hasEnded {
			return
		}

		fields = append(fields, lease.DroppedField{
			Name: key.name, Leg: key.Leg, Object: key.Object, Hint: key.Hint, IsInput: key.IsInput,
			Records: records, IsFixed: records == 0, At: count.changedAt,
		})
	})

	return fields
}
