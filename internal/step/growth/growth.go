// Package growth bounds what a step builds of one batch.
//
// A step stops between two records when the batch has grown by PortionBytes, and leaves the other messages as they
// are. The route passes on what is done, and gives the step the rest. So no record fails because of its neighbours.
//
// PortionBytes applies if the route has no pack, and one output that is a file, a bucket or transactional. Otherwise a
// step stops after LargePortionBytes and 16 records.
package growth

import "github.com/mqbridge/mqb/message"

// PortionBytes is how much a step adds to a batch before the route passes a portion on. Each route may
// hold a few portions although the memory is used up, so they are small.
const PortionBytes = 1 << 20

// LargePortionBytes replaces PortionBytes before an output or a step for which the size of a batch matters.
const LargePortionBytes = 16 << 20

// MaxSpareBytes bounds each buffer that a step keeps between batches.
const MaxSpareBytes = 4 << 20

// Trim leaves the buffers that have become too large to the garbage collector.
func Trim(buffers ...*[]byte) {
	for _, buffer := range buffers {
		if cap(*buffer) > MaxSpareBytes {
			*buffer = nil
		}
	}
}

// Metered is a step that can stop inside a batch. A wrapper that doesn't pass the method on gets whole batches.
type Metered interface {
	// GrowthMeter may return nil.
	GrowthMeter() *Meter
}

// MeterOf returns the meter of a step, or nil.
func MeterOf(step any) *Meter {
	if metered, ok := step.(Metered); ok {
		return metered.GrowthMeter()
	}

	return nil
}

// Meter tells a step when to stop. Steps embed it. It stops nothing unless it was started.
type Meter struct {
	canEnd func(batch *message.Batch, end int) bool
	limit  int
	cut    *Cut
}

// Cut is where a step has stopped.
type Cut struct {
	// LastOrdinal is the number of the last record that the step has processed, and End the position after it.
	LastOrdinal int64
	End         message.Position
}

// GrowthMeter implements Metered.
func (m *Meter) GrowthMeter() *Meter { return m }

// Start measures one call of the step, which may add portionBytes. canEnd reports whether a portion may end before
// a message. m may be nil.
func (m *Meter) Start(batch *message.Batch, portionBytes int, canEnd func(batch *message.Batch, end int) bool) {
	if m != nil {
		*m = Meter{canEnd: canEnd, limit: 2*batch.Bytes() + portionBytes} // most steps build a second copy
	}
}

// Finish returns nil if the step has processed the whole batch. m may be nil.
func (m *Meter) Finish() (cut *Cut) {
	if m != nil {
		cut, *m = m.cut, Meter{}
	}

	return cut
}

// Postpones reports whether the step must leave message i as it is. The step asks for each message, in their order.
// built is the size of its results outside of the batch.
func (m *Meter) Postpones(batch *message.Batch, i, built int) bool {
	return built+batch.Bytes() > m.limit && m.postpones(batch, i)
}

func (m *Meter) postpones(batch *message.Batch, i int) bool {
	if m.cut != nil || m.canEnd == nil || i == 0 || !m.canEnd(batch, i) {
		return m.cut != nil
	}

	// The route finds the rest by its ordinals. It must never take one of these messages for a result.
	last := batch.Msg(i - 1).Ordinal
	for k := range batch.Len() {
		if batch.Msg(k).Ordinal > last != (k >= i) {
			m.canEnd = nil
			return false
		}
	}

	m.cut, m.limit = &Cut{LastOrdinal: last, End: batch.PositionAfter(i - 1)}, -1

	return true
}

// HasPostponed reports whether the step has left message i as it was.
func (m *Meter) HasPostponed(batch *message.Batch, i int) bool {
	return m.cut != nil && batch.Msg(i).Ordinal > m.cut.LastOrdinal
}
