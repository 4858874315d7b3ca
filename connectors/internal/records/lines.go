package records

import (
	"bytes"
	"context"

	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/backup"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/message/envelope"
)

// lineFormat says how to read formats with one record per line.
//
// The envelope formats normal and json ignore blank lines and a carriage return before the line
// feed. In raw, whose lines may be binary, both are data. In strict_json, a line that is not one
// valid value is a bad record.
type lineFormat struct {
	delimiter  []byte
	trimCR     bool
	asJSON     bool  // json
	isStrict   bool  // strict_json
	envelope   bool  // normal, json
	isFaithful bool  // each line must be an envelope of a backup
	isText     bool  // a line must be valid in its encoding
	isValue    bool  // a line must be a JSON value
	maxRecords int   // messages in a batch
	maxBytes   int64 // bytes in a record
}

// lineBlock is a block of lines and how far it was read.
type lineBlock struct {
	bytes   []byte
	next    int   // next byte to look at
	written int   // where the next payload goes, at or before next; unused with envelopes
	offset  int64 // of the block in the content
	ordinal int64 // of the next record
}

// stopReason says why scanLines stopped.
type stopReason uint8

const (
	stopEnd   stopReason = iota // the rest has no line end
	stopFull                    // the batch is full
	stopLarge                   // the next record is too large
	stopBad                     // the next record is not valid
)

// scanLines appends the whole lines of p to b. With stopBad it also returns the problem and its
// offset in the line.
func (f *lineFormat) scanLines(b *message.Batch, p *lineBlock) (why stopReason, at int, problem jsontext.Problem) {
	for b.Read < f.maxRecords { // bad records count, see csvRecords.fillBatch
		k := bytes.Index(p.bytes[p.next:], f.delimiter)
		if k < 0 {
			return stopEnd, 0, jsontext.OK
		}

		if int64(k) > f.maxBytes {
			return stopLarge, 0, jsontext.OK
		}

		if at, problem := f.appendLine(b, p, p.next+k, p.next+k+len(f.delimiter)); problem != jsontext.OK {
			return stopBad, at, problem
		}
	}

	return stopFull, 0, jsontext.OK
}

// trimLine returns the next line, which ends before end.
func (f *lineFormat) trimLine(p *lineBlock, end int) []byte {
	line := p.bytes[p.next:end]
	if k := len(line); f.trimCR && k > 0 && line[k-1] == '\r' {
		line = line[:k-1]
	}

	return line
}

// checkLine checks a line that must be text or a JSON value.
func (f *lineFormat) checkLine(line []byte) (at int, problem jsontext.Problem) {
	if f.isValue {
		return jsontext.Check(line)
	}

	if at = jsontext.InvalidUTF8(line); at >= 0 {
		return at, jsontext.NotUTF8
	}

	return 0, jsontext.OK
}

// appendLine appends the next line. It ends before end, and the following line begins at next.
func (f *lineFormat) appendLine(b *message.Batch, p *lineBlock, end, next int) (at int, problem jsontext.Problem) {
	line := f.trimLine(p, end)
	if f.envelope && format.IsBlank(line) {
		p.next = next
		return 0, jsontext.OK
	}

	if f.isText || f.isValue {
		if at, problem := f.checkLine(line); problem != jsontext.OK {
			return at, problem
		}
	}

	switch {
	case f.isFaithful:
		if !backup.Add(b, line, p.ordinal, p.offset+int64(next)) {
			return 0, jsontext.UnexpectedByte
		}
	case f.envelope:
		// envelope.Unwrap has checked the lines that it unwraps.
		was := envelope.Unwrap(b, line, p.ordinal, p.offset+int64(next), f.asJSON)
		if was != envelope.Unwrapped && f.isStrict {
			if at, problem := jsontext.Check(line); problem != jsontext.OK {
				return at, problem
			}
		}

		switch was {
		case envelope.NotEnvelope:
			b.Append(line, p.ordinal, p.offset+int64(next))
		case envelope.Undecided:
			envelope.Add(b, line, p.ordinal, p.offset+int64(next), f.asJSON)
		}
	default:
		if p.written != p.next {
			copy(p.bytes[p.written:], line)
		}

		off := p.written
		p.written += len(line)
		if p.written == len(p.bytes) {
			p.bytes = append(p.bytes, '\n')
			b.Arena = p.bytes
		}

		p.bytes[p.written] = '\n'
		p.written++
		b.Add(off, len(line), p.ordinal, p.offset+int64(next))
	}

	b.Read++
	p.next = next
	p.ordinal++
	return 0, jsontext.OK
}

// lineRecords reads records that are lines. Blocks are read straight into the batch's arena, where
// the payloads stay. Envelopes are read into a separate buffer and unwrapped from there.
type lineRecords struct {
	*Reader
	lineFormat
	envelopeBuffer []byte // envelopes only
	warnedOfStart  bool
}

func newLineRecords(r *Reader) *lineRecords {
	f := r.input.Config.ContentFormat().Name()
	enveloped := f == format.Normal || f == format.JSON
	d := r.input.Config.ContentFormat().DelimiterBytes()
	return &lineRecords{Reader: r, lineFormat: lineFormat{
		delimiter: d, trimCR: enveloped && string(d) == "\n", isStrict: r.input.Config.Format == format.StrictJSON,
		asJSON: f == format.JSON, envelope: enveloped, isFaithful: r.input.Config.ContentFormat().Faithful, maxRecords: r.batchSize, maxBytes: r.maxRecordBytes,
	}}
}

func (*lineRecords) readHeader(context.Context, bool) (bool, error) { return true, nil }

// newBlock returns a block with room for the next batch, which is still to be read.
func (l *lineRecords) newBlock(b *message.Batch) lineBlock {
	size := min(cap(b.Arena), disk.BlockBytes) // what the budget granted: a middleware may have left a larger arena
	if l.estimate.recordBytes > 0 {
		size = min(size, int(l.estimate.recordBytes*float64(l.batchSize))*9/8+4<<10)
	}

	if l.ahead.blockEnd > 0 {
		size = min(size, int(l.ahead.blockEnd-l.position.Offset))
	}

	p := lineBlock{offset: l.position.Offset, ordinal: l.position.Record}
	if !l.envelope {
		b.Arena = b.Arena[:size]
		p.bytes = b.Arena
		return p
	}

	if l.envelopeBuffer == nil {
		l.envelopeBuffer = l.newBuffer(disk.BlockBytes)
	}

	p.bytes = l.envelopeBuffer[:size]
	return p
}

func (l *lineRecords) fillBatch(ctx context.Context, b *message.Batch, final bool) error {
	p := l.newBlock(b)
	block := p.bytes
	n, eof, err := l.readAt(ctx, block, p.offset)
	if err != nil {
		return err
	}

	l.isValue = l.findings.Values.Load()
	if l.isValue && l.position.Record == 0 && n > 0 {
		l.logAssumption("each JSON value is a record, and so is each element of an array (format: raw reads lines)")
	}

	l.noteBackup(block[:n])
	if err := l.checkJSONStart(block[:n], eof && final); err != nil {
		return err
	}

	l.isText = l.input.Config.Encoding != "" || l.findings.Encoding.Load() != nil
	p.bytes = block[:n]
	defer func() {
		if !l.envelope {
			b.Arena = b.Arena[:p.written]
			b.MarkFramed()
		}
	}()

	for {
		why, at, problem := l.scanLines(b, &p)
		l.position.Offset, l.position.Record = p.offset+int64(p.next), p.ordinal
		if p.next > 0 {
			l.position.Unterminated = false
		}

		end, next := n, n // of the next record
		switch {
		case why == stopFull:
			return nil
		case why == stopLarge, why == stopEnd && int64(n-p.next) > l.maxRecordBytes:
			seen := p.bytes[p.next:]
			if why == stopLarge {
				seen = seen[:bytes.Index(seen, l.delimiter)]
			}

			return l.skipTooLarge(ctx, b, seen, final)
		case why == stopBad:
			end = p.next + bytes.Index(p.bytes[p.next:], l.delimiter)
			next = end + len(l.delimiter)
		case eof && final && p.next < n:
			l.checkLastLine(p.bytes[p.next:])
			if at, problem = l.appendLine(b, &p, n, n); problem == jsontext.OK {
				l.position = Position{Offset: p.offset + int64(n), Record: p.ordinal, Unterminated: p.ordinal > l.position.Record}
				return nil
			}
		case eof, b.Read > 0:
			return nil // the next batch reads the rest again
		default:
			// The record is larger than the block: read more of it.
			if n == len(block) {
				size := min(2*len(block), p.next+int(l.maxRecordBytes)+2)
				if err := l.makeRoom(size); err != nil {
					return err
				}

				block = append(make([]byte, 0, size), block...)
				block = block[:cap(block)]
				if !l.envelope {
					b.Arena = block
				}
			}

			var more int
			if more, eof, err = l.readAt(ctx, block[n:], p.offset+int64(n)); err != nil {
				return err
			}

			n += more
			p.bytes = block[:n]
			continue
		}

		// A bad record.
		cause := format.JSONError(l.trimLine(&p, end), at, problem)
		if problem == jsontext.NotUTF8 {
			cause = l.encodingError()
		} else if l.isFaithful {
			cause = backup.ErrNotFaithful
		}

		if err := l.rejectRecord(ctx, b, l.position.Offset+int64(at), l.trimLine(&p, end), cause); err != nil {
			return err
		}

		p.next = next
		p.ordinal++
		l.position = Position{Offset: p.offset + int64(next), Record: p.ordinal, Unterminated: end == next}
		if l.position.Unterminated {
			return nil // it was the last one
		}
	}
}

// skipTooLarge rejects the next record, which has more than max_record_bytes, and continues after
// its line end.
func (l *lineRecords) skipTooLarge(ctx context.Context, b *message.Batch, seen []byte, final bool) error {
	end, found, err := l.findLineEnd(ctx, l.position.Offset, l.delimiter)
	if err != nil || !found && !final {
		return err // unfinished: decide when the record is complete
	}

	if err := l.rejectRecord(ctx, b, l.position.Offset, seen, l.tooLargeError()); err != nil {
		return err
	}

	l.position = Position{Offset: end, Record: l.position.Record + 1, Unterminated: !found}
	return nil
}

// newBlockDecoder implements recordReader.
func (l *lineRecords) newBlockDecoder() blockDecoder { return &lineBlockDecoder{l.lineFormat} }

// lineBlockDecoder decodes blocks of lines for reading ahead.
type lineBlockDecoder struct{ lineFormat }

func (d *lineBlockDecoder) inPlace() bool { return !d.envelope }

func (d *lineBlockDecoder) cutBlock(block []byte) int {
	i := bytes.LastIndex(block, d.delimiter)
	if i < 0 {
		return 0
	}

	return i + len(d.delimiter)
}

func (d *lineBlockDecoder) decodeBlock(b *message.Batch, block []byte, base int64) int {
	p := lineBlock{bytes: block, offset: base}
	d.scanLines(b, &p)
	if !d.envelope {
		b.Arena = b.Arena[:p.written]
		b.MarkFramed()
	}

	return p.next
}
