package parquetread

import (
	"encoding/binary"

	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/internal/text/wording"
)

const plainDictionary = format.PlainDictionary //nolint:staticcheck // many writers still use it

// maxSpelledBytes limits the JSON that the dictionaries of all columns keep together.
const maxSpelledBytes = 8 << 20

// dictionary has the distinct values of a chunk, and decodes the pages that refer to them.
type dictionary struct {
	indexes runDecoder
	count   int
	width   int
	page    []byte
	offsets []byte // into page, 4 bytes for each value, if the width varies

	// Values that occur often are spelled only once.
	isSpelled      bool
	spelled        []byte
	spelledOffsets []byte // 4 bytes for each value, and for the end
	maxSpelled     int
}

func (c *column) readDictionary(h *pageHeader) {
	d := &c.dictionary
	if h.encoding != format.Plain && h.encoding != plainDictionary {
		failEncoding(h.encoding)
	}

	if c.physical == format.Boolean || d.count > 0 {
		failDamaged("a column chunk has a second dictionary, or one of booleans")
	}

	shortest := c.width
	if shortest == 0 {
		shortest = lengthBytes
	}

	if h.count > h.size/shortest {
		failDamaged("a dictionary of %s claims %s", wording.Size(int64(h.size)), wording.Count(h.count, "value"))
	}

	stored := c.readStored(h)
	c.codecs.decompress(c.chunk.codec, c.memory.resize(&d.page, int64(h.size), "a dictionary"), stored)
	c.input.releaseSpilled()

	if d.count, d.width = h.count, c.width; d.width == 0 {
		c.memory.resize(&d.offsets, 4*int64(d.count), "a dictionary's index")
		rest := cursor(d.page)
		for i := range d.count {
			binary.LittleEndian.PutUint32(d.offsets[4*i:], uint32(len(d.page)-len(rest)))
			rest.takeSized()
		}
	}

	d.isSpelled = c.chunk.values >= 2*int64(d.count) && d.spellAll(c.spell, c.memory)
}

// spellAll returns false if the JSON needs too much room, or if a value is bad. Such a value must refuse
// only the records that have it.
func (d *dictionary) spellAll(spell speller, memory *budget) bool {
	room := 2*int64(len(d.page)) + 20*int64(d.count)
	if room > int64(d.maxSpelled) || memory.used > memory.limit/2 {
		return false
	}

	text := memory.resize(&d.spelled, room, "a dictionary")[:0]
	clear(memory.resize(&d.spelledOffsets, 4*int64(d.count+1), "a dictionary's index"))

	for i := range d.count {
		var err error

		// A speller that outgrows the buffer, even for a moment, continues in another one.
		if text, err = spell(text, d.value(i)); err != nil || cap(text) != cap(d.spelled) {
			return false
		}

		binary.LittleEndian.PutUint32(d.spelledOffsets[4*(i+1):], uint32(len(text)))
	}

	d.spelled = text

	return true
}

func (d *dictionary) value(index int) []byte {
	if d.width > 0 {
		return d.page[index*d.width:][:d.width]
	}

	rest := cursor(d.page[binary.LittleEndian.Uint32(d.offsets[4*index:]):])

	return rest.takeSized()
}

func (d *dictionary) nextIndex() int {
	index := d.indexes.next()
	if index >= uint32(d.count) {
		failDamaged("a page refers to a value that its dictionary lacks")
	}

	return int(index)
}

func (d *dictionary) next() []byte { return d.value(d.nextIndex()) }

func (d *dictionary) nextSpelled() []byte {
	bounds := binary.LittleEndian.Uint64(d.spelledOffsets[4*d.nextIndex():])
	return d.spelled[uint32(bounds) : bounds>>32]
}
