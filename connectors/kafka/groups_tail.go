package kafka

import (
	"context"
	"errors"
)

// findTail returns the offset in the target from which all records are newer than the copies, or the end of the log. A
// service that consumes and produces writes such records as soon as it has moved, and the readers of its topic need them.
func (m mirroredLog) findTail(ctx context.Context) (int64, error) {
	target := m.target
	last, err := m.findLastCopy(ctx)
	if err != nil {
		return 0, err
	}

	from := last.offset + 1
	if last.source == foreign {
		if from, err = m.findStretchStart(ctx); err != nil {
			return 0, err
		}
	}

	entries, err := target.around(ctx, from, from, target.end, probeBytes)
	if len(entries) == 0 {
		return target.end, err
	}

	return entries[0].offset, nil
}

// findLastCopy returns the last record of the stretch in the target. Its source is foreign if there is none.
func (m mirroredLog) findLastCopy(ctx context.Context) (logEntry, error) {
	target := m.target
	if target.stretch.Prefix == "" {
		return logEntry{source: foreign}, nil
	}

	first := max(target.start, target.stretch.baseIn(target.info))
	last, err := target.lastCopyFrom(ctx, max(first, target.end-listedTail))
	if err != nil || last.source != foreign {
		return last, err
	}

	// A bisection finds the end of some copies. They are the last ones if the source has no later record that was copied.
	for low, high := first, target.end; low < high; {
		probe := low + (high-low)/2
		entries, err := target.around(ctx, probe, probe, high, probeBytes)
		if err != nil {
			return last, err
		}

		if len(entries) > 0 && entries[0].source != foreign {
			last, low = entries[0], entries[0].offset+1
		} else {
			high = probe
		}
	}

	if last.source != foreign {
		later, err := m.firstInSource(ctx, last.source+1, target.stretch.Next)
		if err != nil || later < 0 && last.source+1 >= m.source.start {
			return last, err
		}

		first = last.offset + 1
	}

	if later, err := target.lastCopyFrom(ctx, first); err != nil || later.source != foreign {
		return later, err
	}

	return last, nil
}

// lastCopyFrom is findLastCopy by reading all records from an offset on.
func (l *committedLog) lastCopyFrom(ctx context.Context, offset int64) (logEntry, error) {
	last := logEntry{source: foreign}
	err := l.visitEntries(ctx, offset, func(entry logEntry) error {
		if entry.source != foreign {
			last = entry
		}

		return nil
	})
	return last, err
}

// findStretchStart returns the place of the stretch in a target that has none of its records.
func (m mirroredLog) findStretchStart(ctx context.Context) (int64, error) {
	target := m.target
	if base := target.stretch.baseIn(target.info); base >= 0 {
		return max(base, target.start), nil
	}

	if target.stretch.Target != "" && target.start > 0 {
		return target.start, nil // the copies have expired, and so have all records before them
	}

	// The stretch hasn't begun, or an earlier release has begun it.
	offset, err := findEndOfCopies(ctx, target, m.source, false)
	if errors.As(err, &blockedError{}) {
		return 0, blocked("mqb can't tell the copies in the target from the records of other producers: %v "+
			"(let the route copy a new record and the group read it, or set the group's offsets with kafka-consumer-groups.sh)", err)
	}

	return offset, err
}

// checkFrom reads to the end of the log. It fails at a foreign record before tail, and at one after it that repeats the source.
func (l *committedLog) checkFrom(ctx context.Context, offset, tail int64) error {
	return l.visitEntries(ctx, offset, func(entry logEntry) error {
		if entry.source == foreign && (entry.offset < tail || entry.isMirrored) {
			return foreignAt(entry.offset)
		}

		return nil
	})
}
