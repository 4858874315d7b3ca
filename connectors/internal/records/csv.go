package records

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/format/csvjson"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/internal/records/content"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/message"
)

// csvRecords reads csv. It converts blocks from its own buffer to JSON objects in the batch's
// arena.
//
// If a record has more than max_record_bytes, or its quote is still open at the end of the input,
// only its first line is rejected. The quote may be a mistake, which must not cost the rest of the
// file. Reading continues after that line end.
type csvRecords struct {
	*Reader
	cfg            *fileconfig.CSVConfig
	scanner        *csvjson.Scanner // nil until the header was read
	delimiter      []byte
	buffer         []byte
	bufferOffset   int64 // of buffer in the file
	start, end     int   // the unread part of buffer
	sawEnd         bool  // the last read reached the end of the file
	smallReads     int   // reads in a row that needed no large buffer
	largestObject  int   // size of the largest object so far
	mismatchLogged atomic.Bool
	beganAtStart   bool // of the file, whose first record isn't number 0 in a rotated log
}

func newCSVRecords(r *Reader) *csvRecords {
	c := &csvRecords{Reader: r, cfg: &r.input.Config.CSV, largestObject: 1 << 10}
	c.delimiter = r.input.Config.ContentFormat().DelimiterBytes()
	c.beganAtStart = r.position.Offset == 0
	return c
}

func (c *csvRecords) fillBatch(ctx context.Context, b *message.Batch, final bool) error {
	if c.bufferOffset+int64(c.start) != c.position.Offset {
		c.seekTo(c.position.Offset)
	}

	c.sawEnd = false
	room := min(cap(b.Arena), disk.BlockBytes) // see lineRecords.newBlock
	defer b.MarkFramed()
	defer c.noteEscapes()

	// Bad records count too. They are handled at the end of their batch, so even a file with
	// only bad records needs batches that end.
	for b.Read < c.batchSize && (b.Read == 0 || len(b.Arena)+c.largestObject <= room) && (c.ahead.blockEnd == 0 || c.position.Offset < c.ahead.blockEnd) {
		if c.start == c.end {
			if c.shouldDeliver(b, c.bufferOffset+int64(c.end)) {
				return nil
			}

			if more, err := c.readMore(ctx); !more || err != nil {
				return err
			}
		}

		before := len(b.Arena)
		out, res := c.scanner.Next(b.Arena, c.buffer[c.start:c.end], final && c.sawEnd)
		b.Arena = out

		var err error
		problemAt := c.position.Offset
		switch {
		case res.Status == csvjson.Record && int64(res.N) <= c.maxRecordBytes:
		case res.Status == csvjson.Blank:
			if c.scanner.Columns() == 1 && !c.carriageReturns {
				c.noteEmptyRow() // it may be a null
			}

			c.skipTo(c.position.Offset+int64(res.N), 0)
			continue
		case int64(c.seenBytes(res)) > c.maxRecordBytes:
			// The result must not depend on how much of the record the buffer holds. Otherwise
			// the records could get other numbers when they are read again.
			b.Arena = b.Arena[:before]
			var whole bool
			if whole, err = c.rejectLine(ctx, b, 0, c.tooLargeError(), final); !whole || err != nil {
				return err
			}

			continue
		case res.Status == csvjson.Incomplete:
			if c.shouldDeliver(b, c.bufferOffset+int64(c.end)) {
				return nil
			}

			more, err := c.readMore(ctx)
			if err != nil || !more && !final {
				return err
			}

			continue // with final, the end of the file now ends the record
		case res.Status == csvjson.OpenQuote:
			if _, err = c.rejectLine(ctx, b, res.N, format.ErrOpenQuote, final); err != nil {
				return err
			}

			continue
		case res.Status == csvjson.EmptyRow && c.isPromised(c.position.Record):
			b.Arena, _ = c.scanner.Convert(b.Arena, c.buffer[c.start:c.start+res.N], true)
		case res.Status == csvjson.EmptyRow:
			// It keeps its number, so that csv.empty_as_null doesn't renumber other records.
			c.noteEmptyRow()
			b.Read++
			b.Filtered++
			c.position.Unterminated = !c.endsRecord(c.buffer[c.start : c.start+res.N])
			c.skipTo(c.position.Offset+int64(res.N), 1)
			continue
		case res.Status == csvjson.NotUTF8:
			err = c.encodingError()
			problemAt += int64(res.At)
		case res.Status == csvjson.EscapedQuote:
			err = format.ErrEscapedQuote
		case res.Status == csvjson.WrongFieldCount:
			err = c.handleMismatch(res, c.buffer[c.start:c.start+res.N])
		}

		raw := c.buffer[c.start : c.start+res.N]
		if err != nil {
			b.Arena = b.Arena[:before]
			if err := c.rejectRecord(ctx, b, problemAt, raw, err); err != nil {
				return err
			}
		} else {
			size := len(b.Arena) - before
			c.largestObject = max(c.largestObject, min(size, disk.BlockBytes/4))
			b.Add(before, size-1, c.position.Record, c.position.Offset+int64(res.N))
			b.Read++
		}

		c.position.Unterminated = !c.endsRecord(raw)
		c.skipTo(c.position.Offset+int64(res.N), 1)
	}

	return nil
}

func (c *csvRecords) noteEmptyRow() {
	if !c.cfg.EmptyAsNull {
		c.noteOnce("empty rows are skipped (csv.empty_as_null: true reads them as nulls)")
	}
}

// noteEscapes also covers the blocks that were read ahead, since fillBatch reads the end of each file.
func (c *csvRecords) noteEscapes() {
	if c.scanner.MayHaveEscapes() {
		c.noteOnce("backslashes inside quotes are read as text (set csv.escape: backslash if they are escapes, as in Spark's files, or else none)")
	}
}

// isPromised reports whether a record is in a part that an earlier run promised with all of its
// records. The first release didn't skip empty rows, and its parts must get the same content again.
func (c *csvRecords) isPromised(ordinal int64) bool {
	return slices.ContainsFunc(c.claim.Record.Intents, func(part checkpoint.Intent) bool {
		return part.First <= ordinal && ordinal <= part.Last && part.Records == part.Last-part.First+1
	})
}

// seenBytes returns how many bytes of the buffer the scanner has looked at.
func (c *csvRecords) seenBytes(res csvjson.Result) int {
	if res.Status == csvjson.Incomplete || res.Status == csvjson.OpenQuote {
		return c.end - c.start
	}

	return res.N
}

// handleMismatch decides about a record that has more or fewer fields than there are columns.
func (c *csvRecords) handleMismatch(res csvjson.Result, row []byte) error {
	fields, columns, beyond := res.Fields, c.scanner.Columns(), row[res.At:]
	if fields > columns && string(c.delimiter) == "\n" && !c.scanner.Empty(beyond) && c.scanner.HasCarriageReturn(row) {
		return errors.New("lines end with CR here, but with LF in the header (save the file with one kind of line end)")
	}

	if c.cfg.OnMismatch == "fail" {
		return fmt.Errorf("the record has %s, but there are %d columns", wording.Count(fields, "field"), columns)
	}

	if fields > columns && !c.scanner.Empty(beyond) {
		values, _ := c.scanner.Fields(beyond, true)
		for i, v := range values {
			if v != "" {
				site := connectors.DropSite{IsInput: true, Object: "file", Hint: "name all columns in `csv.columns`, or refuse such records with `csv.on_mismatch: fail`"}
				c.claim.Dropped.CounterAt(site, fmt.Sprintf("column %d", columns+i+1)).Add(1)
			}
		}
	}

	if !c.mismatchLogged.Load() && c.claim.Log != nil {
		place, err := c.describePlace(c.position.Offset)
		if err != nil {
			return err
		}

		c.claim.Log.Warn(place+": a csv record has more or fewer fields than there are columns: missing ones are empty, extra ones are dropped "+
			"(reported once per run; csv.on_mismatch: fail refuses such records)", "fields", fields, "columns", columns, logging.Surprise)
	}

	c.mismatchLogged.Store(true)
	return nil
}

// rejectLine rejects the next record because of its byte at. The record ends with the first line
// end at or after its byte from. While that line end is still to be written, rejectLine returns
// false and rejects nothing.
func (c *csvRecords) rejectLine(ctx context.Context, b *message.Batch, at int, cause error, final bool) (whole bool, err error) {
	var end int64
	open := false
	if k := c.indexLineEnd(c.buffer[c.start:c.end], c.delimiter); k >= 0 {
		end = c.position.Offset + int64(k+len(c.delimiter))
	} else {
		var found bool
		end, found, err = c.findLineEnd(ctx, c.bufferOffset+int64(max(c.start, c.end-len(c.delimiter)+1)), c.delimiter)
		if err != nil || !found && !final {
			return false, err
		}

		open = !found
	}

	raw := c.buffer[c.start:min(c.end, int(end-c.bufferOffset))]
	cause = c.cfg.ExplainEscapes(cause, c.buffer[c.start:][:min(int64(c.end-c.start), c.maxRecordBytes)])
	if err := c.rejectRecord(ctx, b, c.position.Offset+int64(at), raw, cause); err != nil {
		return true, err
	}

	c.position.Unterminated = open
	c.skipTo(end, 1)
	return true, nil
}

// skipTo moves to offset, which is n records further.
func (c *csvRecords) skipTo(offset int64, n int64) {
	c.position.Offset, c.position.Record = offset, c.position.Record+n
	if i := offset - c.bufferOffset; i <= int64(c.end) {
		c.start = int(i)
		return
	}

	c.seekTo(offset)
}

func (c *csvRecords) seekTo(offset int64) { c.bufferOffset, c.start, c.end = offset, 0, 0 }

// readMore reads more of the file. It returns false at the end.
func (c *csvRecords) readMore(ctx context.Context) (bool, error) {
	size := len(c.buffer)
	switch {
	case c.end-c.start == size:
		size *= 2
		if err := c.makeRoom(size); err != nil {
			return false, err
		}

		c.smallReads = 0
	case c.isOversized():
		// Keep a large buffer for a while, because the next record may need it too.
		if c.smallReads++; c.smallReads > 1 {
			size = disk.BlockBytes
		}
	default:
		c.smallReads = 0
	}

	if size < disk.BlockBytes {
		size = max(size, c.usefulBuffer(c.position.Offset, disk.BlockBytes))
	}

	// The file may have been overwritten since the beginning of this row was read, so that is read again.
	held := c.end - c.start
	if c.resizeBuffer(size); c.hasSum && c.isPlainFile() && held < disk.BlockBytes {
		if c.end = 0; c.sum.HasText() && c.position.Offset > c.sum.End && !c.position.Unterminated {
			if err := c.checkDelimiter(ctx); err != nil {
				return false, err
			}
		}
	}

	n, end, err := c.readAt(ctx, c.buffer[c.end:], c.bufferOffset+int64(c.end))
	c.end += n
	if c.sawEnd = end; end && c.isOversized() {
		c.resizeBuffer(disk.BlockBytes)
	}

	return c.end > held, err
}

// isOversized reports whether the buffer is much larger than its content, because it once held a
// large record.
func (c *csvRecords) isOversized() bool {
	return len(c.buffer) > content.MaxIdleBuffer && c.end-c.start < disk.BlockBytes
}

// resizeBuffer moves the unread part to the beginning of a buffer of size bytes.
func (c *csvRecords) resizeBuffer(size int) {
	to := c.buffer
	if size != len(c.buffer) {
		to, c.smallReads = c.newBuffer(size), 0
	}

	c.bufferOffset += int64(c.start)
	c.start, c.end = 0, copy(to, c.buffer[c.start:c.end])
	c.buffer = to
}

// newBlockDecoder implements recordReader.
func (c *csvRecords) newBlockDecoder() blockDecoder {
	if c.scanner == nil || string(c.delimiter) != "\n" || c.carriageReturns {
		return nil
	}

	quote, _ := c.cfg.QuoteByte()
	if c.cfg.Escape == "backslash" {
		quote = csvjson.NoQuote // quotes don't come in pairs, so any line end is the best guess
	}

	return &csvBlockDecoder{scanner: c.scanner, quote: []byte{quote}, maxRecords: c.batchSize, maxRecordBytes: c.maxRecordBytes, mismatchLogged: &c.mismatchLogged, strict: c.cfg.OnMismatch == "fail"}
}

// csvBlockDecoder decodes blocks of csv for reading ahead.
type csvBlockDecoder struct {
	scanner        *csvjson.Scanner
	quote          []byte
	maxRecords     int
	maxRecordBytes int64
	mismatchLogged *atomic.Bool // a mismatch was logged, so others need no log line
	strict         bool
}

func (*csvBlockDecoder) inPlace() bool { return false }

// cutBlock cuts after the last line end outside quotes, which has an even number of quotes before
// it.
func (d *csvBlockDecoder) cutBlock(block []byte) int {
	end := len(block)
	odd := bytes.Count(block, d.quote)&1 == 1
	for end > len(block)/2 {
		k := bytes.LastIndexByte(block[:end], '\n')
		if k < 0 {
			break
		}

		if bytes.Count(block[k:end], d.quote)&1 == 1 {
			odd = !odd
		}

		if !odd {
			return k + 1
		}

		end = k
	}

	return 0
}

func (d *csvBlockDecoder) decodeBlock(b *message.Batch, block []byte, base int64) int {
	defer b.MarkFramed()
	at, largest, room := 0, 1<<10, min(cap(b.Arena), disk.BlockBytes)
	for at < len(block) && b.Len() < d.maxRecords && len(b.Arena)+largest <= room {
		before := len(b.Arena)
		out, res := d.scanner.Next(b.Arena, block[at:], false)
		switch {
		case res.Status == csvjson.Blank:
			at += res.N
			continue
		case int64(res.N) > d.maxRecordBytes:
			return at
		case res.Status == csvjson.Record:
		case res.Status == csvjson.WrongFieldCount && !d.strict && d.mismatchLogged.Load() && (res.Fields < d.scanner.Columns() || d.scanner.Empty(block[at+res.At:at+res.N])):
		default:
			return at
		}

		b.Arena = out
		largest = max(largest, min(len(out)-before, disk.BlockBytes/4))
		at += res.N
		b.Add(before, len(out)-before-1, int64(b.Len()), base+int64(at))
	}

	return at
}
