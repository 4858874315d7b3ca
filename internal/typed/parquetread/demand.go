package parquetread

import (
	"errors"
	"io"

	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/internal/typed"
)

// NeededMemory returns a MaxMemory that is enough for a file without Options.Spill, or 0 if it can't tell.
// It reads the header of each page, within maxMemory.
func NeededMemory(file io.ReaderAt, size, maxMemory int64) int64 {
	opened, err := Open(file, size, typed.Place{}, Options{MaxMemory: maxMemory})
	if err != nil {
		return 0
	}
	defer opened.Close()

	r := opened.(*reader)
	needed := r.memory.used + 2*sharedReadAhead + 2*maxSpelledBytes
	largest := make([]bufferSizes, len(r.root.columns))
	input := window{source: &r.source, memory: &r.memory, readAhead: 4 << 10}
	err = r.visitGroups(func(rows int64) {
		for i, c := range r.root.columns {
			c.openChunk(rows, r.footer.start)
			largest[i].measure(&input, c.chunk)
		}
	})
	if err != nil {
		return 0
	}

	for _, sizes := range largest {
		needed += sizes.stored + sizes.page + sizes.dictionary
	}

	return needed * 3 / 2 // a quarter is for reading ahead, and buffers have spare room
}

// bufferSizes are the largest buffers of a column.
type bufferSizes struct{ stored, page, dictionary int64 }

func (s *bufferSizes) measure(input *window, pages chunk) {
	for input.offset, input.end = pages.start, pages.start+pages.size; input.left() > 0; {
		h := readPageHeader(input)
		input.skip(int64(h.storedSize))
		s.stored = max(s.stored, int64(h.storedSize))

		switch size, count := int64(h.size), int64(h.count); {
		case h.kind == format.DictionaryPage:
			s.dictionary = max(s.dictionary, size+4*count)
		case h.encoding == format.DeltaByteArray, h.encoding == format.ALP: // with column.scratch
			s.page = max(s.page, 3*size+8*count)
		default:
			s.page = max(s.page, size)
		}
	}
}

// tryLargeGroups loads the pages of the row groups that may not fit, so that a file is refused before its
// first record. Damage is left to Next, which returns the records before it.
func (r *reader) tryLargeGroups() error {
	err := r.visitGroups(func(rows int64) {
		if r.estimateGroup() < r.memory.limit/2 {
			return
		}

		r.openChunks(rows)
		for _, c := range r.root.columns {
			for c.leftInChunk > 0 {
				c.readPage(0)
			}
		}
	})
	if errors.Is(err, ErrMemoryLimit) || errors.As(err, new(readError)) {
		return err
	}

	for _, c := range r.root.columns {
		c.closeStream()
		c.trimBuffers(0)
		c.leftInPage = 0
	}

	return nil
}

// estimateGroup guesses the memory for a row group. Most writers end a page or a dictionary at 1 MiB, but
// check that only after 1,024 values.
func (r *reader) estimateGroup() (size int64) {
	for _, c := range r.root.columns {
		whole := c.chunk.size + c.chunk.decodedSize
		size += min(whole, 3<<20+whole/max(1, c.chunk.values/1024))
	}

	return size
}

// visitGroups gives the columns the chunks of each row group with records, and returns to the first one.
func (r *reader) visitGroups(visit func(rows int64)) (err error) {
	first := r.footer.input.offset
	defer func() {
		r.footer.input.offset = first
		if cause := recover(); cause != nil {
			err = errorOf(cause)
		}
	}()

	for left := r.footer.rows; left > 0; {
		if rows := r.footer.readGroup(r.root.columns); rows > 0 {
			visit(rows)
			left -= rows
		}
	}

	return nil
}
