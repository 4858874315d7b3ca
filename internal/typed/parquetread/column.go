package parquetread

import (
	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/internal/text/wording"
)

// levels place an entry of a column in its record. The repetition says which list it continues, or is 0 for
// a new record. The definition counts the optional and repeated fields of its path that are present.
type levels struct{ repetition, definition int32 }

// endOfChunk is the definition level after the last entry of a row group.
const endOfChunk = -1

// column is a cursor over the entries of one leaf. Only entries with the highest definition have a value.
type column struct {
	highest     levels
	peeked      levels
	hasPeeked   bool
	isSpelled   bool // the page refers to a dictionary that has the JSON of its values
	leftInPage  int
	values      valueDecoder
	spell       speller
	definitions runDecoder
	repetitions runDecoder
	dictionary  dictionary
	decoders    valueDecoders

	path     string
	physical format.Type
	width    int
	memory   *budget
	codecs   *decompressor

	chunk       chunk
	leftInChunk int64 // entries after the current page
	input       window
	page        []byte      // decompressed
	scratch     []byte      // for the value decoder
	stream      *pageStream // instead of page, if that is too large
}

func (c *column) openChunk(rows, dataEnd int64) {
	switch next := c.chunk; {
	case next.start < magicBytes || next.size < 0 || next.size > dataEnd-next.start:
		failDamaged("a column chunk lies outside of the file's data")
	case next.physical != c.physical:
		failDamaged("a column chunk has the type %s, and the schema has %s", next.physical, c.physical)
	case next.values < rows || next.values > rows && c.highest.repetition == 0:
		failDamaged("a row group claims %s for %s", wording.Count(next.values, "value"), wording.Count(rows, "record"))
	}

	c.leftInChunk, c.hasPeeked, c.dictionary.count = c.chunk.values, false, 0
}

// trimBuffers frees the buffers beyond some bytes. It also drops the decoders, which point into them.
func (c *column) trimBuffers(kept int64) {
	d := &c.dictionary
	for _, buffer := range [...]*[]byte{&c.input.buffer, &c.page, &c.scratch, &d.page, &d.offsets, &d.spelled, &d.spelledOffsets} {
		if kept -= int64(cap(*buffer)); kept < 0 {
			c.memory.free(buffer)
		}
	}

	c.decoders, c.definitions, c.repetitions, d.indexes = valueDecoders{}, runDecoder{}, runDecoder{}, runDecoder{}
}

// peek returns what take will return. Both may turn the page, which makes the previous value invalid.
func (c *column) peek() levels {
	if !c.hasPeeked {
		c.peeked = c.take()
		c.hasPeeked = true
	}

	return c.peeked
}

// take returns the levels of the next entry.
func (c *column) take() (next levels) {
	if c.hasPeeked {
		c.hasPeeked = false
		return c.peeked
	}

	for c.leftInPage == 0 {
		if c.leftInChunk == 0 {
			return levels{definition: endOfChunk}
		}

		c.readPage(0)
	}

	c.leftInPage--
	next.definition = int32(c.definitions.next())
	if c.highest.repetition > 0 {
		next.repetition = int32(c.repetitions.next())
	}

	return next
}

// takePresent is a shortcut for the most common entry: one outside of lists, in a run without nulls.
func (c *column) takePresent() bool {
	run := &c.definitions
	if run.repeats == 0 || run.value != uint32(c.highest.definition) || c.leftInPage == 0 || c.hasPeeked || c.highest.repetition > 0 {
		return false
	}

	run.repeats--
	c.leftInPage--

	return true
}

func (c *column) skipEntry() {
	switch found := c.take(); found.definition {
	case c.highest.definition:
		c.values.next()
	case endOfChunk:
		failLevels(found)
	}
}

// skipRecords skips the first records of a chunk. Outside of lists, it skips whole pages by their headers.
func (c *column) skipRecords(count int64) {
	for count > 0 && c.highest.repetition == 0 && c.leftInPage == 0 {
		count -= c.readPage(count)
	}

	for range count {
		c.skipEntry()
		for c.peek().repetition > 0 {
			c.skipEntry()
		}
	}
}
