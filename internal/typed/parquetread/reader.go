// Package parquetread reads the records of a Parquet file as JSON.
//
// Each column is a cursor over one page, and a record takes its values straight from these cursors. So a
// reader holds at most one page and one dictionary for each column, however large the row groups are.
// Those that exceed the memory go to Options.Spill.
//
// The decoders are our own, because those of parquet-go expand whole pages and footers, and so can't keep
// to a memory limit.
package parquetread

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/bits"

	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/spill"
	"github.com/mqbridge/mqb/message"
)

// Options limit what a file can make a reader allocate.
type Options struct {
	// MaxMemory limits the schema, the pages, the dictionaries and the bytes that are read ahead. Beyond it,
	// reading ends with ErrMemoryLimit. 0 means 1 GiB.
	MaxMemory int64
	// MaxRecordBytes limits the JSON of a record. A larger one is a *typed.RecordError with
	// ErrRecordTooLarge. 0 means a sixteenth of MaxMemory.
	MaxRecordBytes int
	// Spill takes the buffers that don't fit into MaxMemory. It may be nil, and must outlive the reader.
	Spill *spill.Area
}

const defaultMaxMemory = 1 << 30

type reader struct {
	memory  budget
	source  source
	codecs  decompressor
	footer  footer
	fetcher fetcher
	record  assembler
	root    *node
	table   *message.Table

	next     int64 // the number of the next record
	groupEnd int64 // the number of the first record after the open row group
	err      error // final
}

// Open reads the footer of a file, and returns a reader that begins at the record at.Record. Only Open and
// Next call ReadAt, for at most 16 MiB at a time.
func Open(file io.ReaderAt, size int64, at typed.Place, options Options) (_ typed.FileReader, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = errorOf(cause)
		}
	}()

	r := &reader{source: source{file: file, size: size}, next: at.Record}
	r.memory = budget{limit: cmp.Or(options.MaxMemory, defaultMaxMemory), spill: options.Spill}
	r.footer.read(&r.source, &r.memory)
	if at.Record < 0 || at.Record > r.footer.rows {
		return nil, fmt.Errorf("can't resume after record %d: the Parquet file has %s", at.Record, wording.Count(r.footer.rows, "record"))
	}

	r.root = buildSchema(&r.footer, &r.memory)
	r.table = &message.Table{System: message.SystemParquet, Columns: r.root.description.Nested.Fields}
	r.fetcher = newFetcher(&r.source, &r.memory, r.root.columns, r.footer.start)
	r.record = assembler{memory: &r.memory, maxBytes: cmp.Or(options.MaxRecordBytes, int(r.memory.limit/16)), primitives: primitivesOf(r.footer.createdBy)}
	for _, c := range r.root.columns {
		c.memory, c.codecs = &r.memory, &r.codecs
		c.dictionary.maxSpelled = int(min(maxSpelledBytes, r.memory.limit/16)) / len(r.root.columns)
	}

	if options.Spill != nil && at.Record == 0 && !options.Spill.HasRoom(spill.MaxBuffer) {
		if err := r.tryLargeGroups(); err != nil {
			r.Close()
			return nil, err
		}
	}

	return r, nil
}

func (r *reader) Table() *message.Table { return r.table }

func (r *reader) JSONNulls() []int { return r.record.jsonNulls }

// Place spreads the records evenly over the file, since a record has no bytes of its own.
func (r *reader) Place() typed.Place {
	if r.next == r.footer.rows {
		return typed.Place{Offset: r.source.size, Record: r.next}
	}

	high, low := bits.Mul64(uint64(r.source.size), uint64(r.next))
	offset, _ := bits.Div64(high, low, uint64(r.footer.rows))

	return typed.Place{Offset: int64(offset), Record: r.next}
}

func (r *reader) Next(dst []byte) (out []byte, err error) {
	if r.err != nil {
		return dst, r.err
	}

	if r.next == r.footer.rows {
		return dst, io.EOF
	}

	defer func() {
		if cause := recover(); cause != nil {
			r.err = r.withColumn(errorOf(cause))
			out, err = dst, r.err
		}
	}()

	if r.next >= r.groupEnd {
		r.openGroup()
	}

	out, err = r.record.appendRecord(dst, r.root)

	// The check comes before the group's last record is returned. A reader that resumes after that record
	// would never see the damage.
	if r.next+1 == r.groupEnd {
		r.checkGroupEnd()
	}

	r.next++

	return out, err
}

// openGroup moves all columns to the next record. Of earlier row groups, it reads only the descriptions.
func (r *reader) openGroup() {
	r.record.current = nil
	var rows int64
	for r.groupEnd <= r.next {
		rows = r.footer.readGroup(r.root.columns)
		r.groupEnd += rows
	}

	r.openChunks(rows)
	for _, c := range r.root.columns {
		r.record.current = c
		c.skipRecords(r.next - (r.groupEnd - rows))
	}
}

func (r *reader) openChunks(rows int64) {
	for _, c := range r.root.columns {
		// Closing a stream moves the input to the end of its page, so it must happen before openChunks.
		c.closeStream()

		// A column keeps its buffers for the next row group, unless they could crowd out those of the others.
		if r.memory.used > r.memory.limit/4 {
			c.trimBuffers(r.memory.limit / 4 / int64(len(r.root.columns)))
		}

		r.record.current = c
		c.openChunk(rows, r.footer.start)
	}

	r.record.current = nil
	r.fetcher.openChunks()
}

func (r *reader) checkGroupEnd() {
	for _, c := range r.root.columns {
		if r.record.peek(c).definition != endOfChunk {
			failDamaged("a row group has more values than records")
		}
	}
}

func (r *reader) withColumn(err error) error {
	if r.record.current == nil || errors.As(err, new(readError)) {
		return err
	}

	return fmt.Errorf("column %q: %w", r.record.current.path, err)
}

func (r *reader) Close() {
	r.codecs.close()
	r.err = fs.ErrClosed
}
