package parquetread

import (
	"cmp"
	"fmt"
	"io"
	"slices"
)

// Each ReadAt may be a request to an object store, so there are few and large ones.
const (
	tailBytes       = 256 << 10 // the first request; it covers most footers, and small files
	maxRequestBytes = 16 << 20
	sharedReadAhead = 4 << 20  // for the footer, and for small chunks that lie together
	totalReadAhead  = 32 << 20 // for all columns, within the next two bounds for each
	minReadAhead    = 256 << 10
	maxReadAhead    = 2 << 20
)

// source is the file, with its last bytes in memory.
type source struct {
	file io.ReaderAt
	size int64
	tail []byte
}

func (s *source) read(dst []byte, offset int64) {
	tailStart := s.size - int64(len(s.tail))
	if before := max(0, tailStart-offset); before < int64(len(dst)) {
		copy(dst[before:], s.tail[offset+before-tailStart:])
		dst = dst[:before]
	}

	for part := range slices.Chunk(dst, maxRequestBytes) {
		n, err := s.file.ReadAt(part, offset)
		if offset += int64(n); n == len(part) {
			continue
		}

		if err == nil || err == io.EOF { //nolint:errorlint // a wrapped one has a cause to keep
			err = fmt.Errorf("the file ends before byte %d of %d: %w", offset+1, s.size, io.ErrUnexpectedEOF)
		}

		fail(readError{err})
	}
}

// window reads a range of the file from front to back.
type window struct {
	source    *source
	memory    *budget
	name      string // of the range, for errors
	readAhead int64

	buffer      []byte
	start       int64 // of buffer in the file
	offset, end int64 // of the bytes that are left
}

func (w *window) left() int64 { return w.end - w.offset }

func (w *window) skip(size int64) {
	if size < 0 || size > w.left() {
		failDamaged("%s ends too early", w.name)
	}

	w.offset += size
}

// take returns the next bytes. They are valid until the next call.
func (w *window) take(size int64) []byte {
	from := w.offset
	w.skip(size)
	if from < w.start || w.offset > w.start+int64(len(w.buffer)) {
		w.fill(from, size)
	}

	return w.buffer[from-w.start : w.offset-w.start]
}

func (w *window) fill(from, size int64) {
	var kept []byte
	if at := from - w.start; at >= 0 && at < int64(len(w.buffer)) {
		kept = w.buffer[at:]
	}

	w.start = from
	w.memory.resize(&w.buffer, min(max(size, w.readAhead), w.end-from), "a read")
	n := copy(w.buffer, kept)
	w.source.read(w.buffer[n:], from+int64(n))
}

// releaseSpilled lets the next column use a buffer on disk that was read to its end.
func (w *window) releaseSpilled() {
	if w.offset == w.start+int64(len(w.buffer)) && w.memory.spill.Release(w.buffer) {
		w.buffer = nil
	}
}

// fetcher points the windows of the columns at their chunks. A large chunk is read piece by piece. Small
// ones share requests, also across row groups.
type fetcher struct {
	shared  window
	columns []*column // in the order of their chunks
	dataEnd int64
}

func newFetcher(file *source, memory *budget, columns []*column, dataEnd int64) fetcher {
	count := int64(max(1, len(columns)))
	readAhead := min(max(totalReadAhead/count, minReadAhead), maxReadAhead, memory.limit/4/count)
	for _, c := range columns {
		c.input = window{source: file, memory: memory, name: "a column chunk", readAhead: readAhead}
	}

	return fetcher{shared: newSharedWindow(file, memory, "a row group"), columns: slices.Clone(columns), dataEnd: dataEnd}
}

func newSharedWindow(file *source, memory *budget, name string) window {
	return window{source: file, memory: memory, name: name, readAhead: min(sharedReadAhead, memory.limit/16)}
}

func (f *fetcher) openChunks() {
	slices.SortFunc(f.columns, func(a, b *column) int { return cmp.Compare(a.chunk.start, b.chunk.start) })

	first := 0
	for i, c := range f.columns {
		c.input.offset, c.input.end = c.chunk.start, c.chunk.start+c.chunk.size
		if c.chunk.size > c.input.readAhead {
			f.fetchTogether(f.columns[first:i], 0)
			first = i + 1
		}
	}

	if first > 0 {
		f.fetchTogether(f.columns[first:], 0)
	} else {
		f.fetchTogether(f.columns, f.dataEnd) // the next row group is probably small as well
	}
}

// fetchTogether reads whole chunks. It reads ahead to the end of the last one, or to end if that is later.
func (f *fetcher) fetchTogether(columns []*column, end int64) {
	for _, c := range columns {
		end = max(end, c.input.end)
	}

	for _, c := range columns {
		f.shared.offset, f.shared.end, c.input.start = c.chunk.start, end, c.chunk.start
		copy(c.memory.resize(&c.input.buffer, c.chunk.size, "a column chunk"), f.shared.take(c.chunk.size))
	}
}
