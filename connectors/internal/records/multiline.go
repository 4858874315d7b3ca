package records

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// multilineRecords reads records of several lines, such as a message with its stack trace.
//
// Only time can end the last record of a growing log, so a later run may join the same lines differently. A record
// therefore has the number of its last line, and positions count lines. Then a number always means the same place
// in the file, and an output that skips the numbers it has can't skip a line that it lacks.
type multilineRecords struct {
	*lineRecords
	buffer    []byte
	hasWarned bool

	// The last record has waited for more lines since heldSince, when the content ended at heldEnd.
	heldEnd   int64
	heldSince time.Time
}

// lineGroup is a record at the beginning of a text.
type lineGroup struct {
	lines     int
	end, next int // without and with the last line end
}

// newBlockDecoder implements recordReader. A block can't tell whether its last record is complete.
func (*multilineRecords) newBlockDecoder() blockDecoder { return nil }

func (m *multilineRecords) dropBuffer() { m.buffer = nil }

func (m *multilineRecords) bufferBytes() int { return cap(m.buffer) }

func (m *multilineRecords) fillBatch(ctx context.Context, b *message.Batch, final bool) error {
	m.holdsLines = false
	size := m.usefulBuffer(m.position.Offset, disk.BlockBytes)
	if m.estimate.recordBytes > 0 {
		size = min(size, int(m.estimate.recordBytes*float64(m.batchSize))+minBuffer)
	}

	if cap(m.buffer) > disk.BlockBytes {
		m.buffer = nil
	}

	enough := 2 * (int(m.maxBytes) + len(m.delimiter)) // for a record and the line after it
	for m.buffer = m.buffer[:0]; ; size = max(size, min(2*len(m.buffer), enough)) {
		eof, isQuiet, err := m.readMore(ctx, size)
		if err == nil {
			err = m.addRecords(ctx, b, eof && final, isQuiet)
		}

		if err != nil || b.Read > 0 {
			return err
		}

		if first, _, _ := bytes.Cut(m.buffer, m.delimiter); m.isTooLarge(len(first)) || len(first) < len(m.buffer) && int64(len(first)) > m.maxBytes {
			return m.skipTooLarge(ctx, b, first, final)
		}

		if eof {
			m.holdsLines = bytes.HasSuffix(m.buffer, m.delimiter)
			return nil
		}
	}
}

// isTooLarge reports whether a line that has no end yet is sure to exceed the limit.
func (m *multilineRecords) isTooLarge(size int) bool {
	return int64(size) >= m.maxBytes+int64(len(m.delimiter))
}

// readMore grows the buffer up to a size. isQuiet means that it ends with whole lines that have waited long enough.
func (m *multilineRecords) readMore(ctx context.Context, size int) (eof, isQuiet bool, err error) {
	if err := m.makeRoom(size); err != nil {
		return false, false, err
	}

	have, patience, limited := len(m.buffer), m.input.Config.Multiline.Wait, ctx
	if m.isPipe && bytes.HasSuffix(m.buffer, m.delimiter) { // its read blocks
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, patience)
		defer cancel()
	}

	m.buffer = slices.Grow(m.buffer, size-have)
	n, eof, err := m.readAt(limited, m.buffer[have:size], m.position.Offset+int64(have))
	if m.buffer = m.buffer[:have+n]; err != nil && limited.Err() != nil && ctx.Err() == nil {
		return false, true, nil
	}

	if end := m.position.Offset + int64(len(m.buffer)); eof && end != m.heldEnd {
		m.heldEnd, m.heldSince = end, time.Now()
	}

	return eof, eof && time.Since(m.heldSince) >= patience && bytes.HasSuffix(m.buffer, m.delimiter), err
}

// addRecords adds the complete records of the buffer.
func (m *multilineRecords) addRecords(ctx context.Context, b *message.Batch, isFinal, isQuiet bool) error {
	mustBeText := m.input.Config.Encoding != "" || m.findings.Encoding.Load() != nil
	for text := m.buffer; b.Read < m.batchSize; {
		group, isComplete := m.groupLines(text, isFinal)
		if group.lines == 0 || !isComplete && !isFinal && !isQuiet {
			return nil
		}

		from, payload := m.position, text[:group.end]
		after := Position{Offset: from.Offset + int64(group.next), Record: from.Record + int64(group.lines), Unterminated: group.end == group.next}
		if mustBeText && jsontext.InvalidUTF8(payload) >= 0 {
			m.position.Record = after.Record - 1
			if err := m.rejectRecord(ctx, b, from.Offset+int64(jsontext.InvalidUTF8(payload)), payload, m.encodingError()); err != nil {
				m.position = from
				return err
			}
		} else {
			b.Append(payload, after.Record-1, after.Offset)
			b.Read++
		}

		m.position, text = after, text[group.next:]
	}

	return nil
}

// groupLines returns the lines of the record at the position. If it isn't complete, more lines may follow the text.
func (m *multilineRecords) groupLines(text []byte, isFinal bool) (group lineGroup, isComplete bool) {
	for group.next < len(text) {
		line, _, hasEnd := bytes.Cut(text[group.next:], m.delimiter)
		end := group.next + len(line)

		switch {
		case !hasEnd && !isFinal:
			return group, m.isTooLarge(len(line))
		case group.lines > 0 && m.input.firstLine.Match(bytes.TrimSuffix(line, []byte("\r"))):
			return group, true
		case int64(end) > m.maxBytes || group.lines == m.input.Config.Multiline.MaxLines:
			m.warnOfSplit(group)
			return group, true
		}

		group = lineGroup{lines: group.lines + 1, end: end, next: min(end+len(m.delimiter), len(text))}
		if m.endsPromise(group) {
			return group, true
		}
	}

	return group, false
}

// endsPromise reports whether an earlier run has promised a part that ends with these lines. The position will
// move there, so no record may reach across it.
func (m *multilineRecords) endsPromise(group lineGroup) bool {
	return slices.ContainsFunc(m.claim.Record.Intents, func(part checkpoint.Intent) bool {
		next, _ := part.End.Number()
		return next == m.position.Record+int64(group.lines)
	})
}

func (m *multilineRecords) warnOfSplit(group lineGroup) {
	if group.lines > 0 && !m.hasWarned {
		m.hasWarned = true
		m.logSurprise(fmt.Sprintf("%s: a record is split after %d lines and %d bytes (check multiline.first_line, or raise multiline.max_lines or max_record_bytes)",
			m.file.Name(), group.lines, group.end))
	}
}
