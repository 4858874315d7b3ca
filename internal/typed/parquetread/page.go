package parquetread

import (
	"hash/crc32"
	"math/bits"

	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/internal/text/wording"
)

type pageHeader struct {
	kind             format.PageType
	size, storedSize int
	checksum         uint32
	hasChecksum      bool
	count            int // of entries
	encoding         format.Encoding

	// Version 1 compresses its levels with the values. Version 2 has them before the compressed bytes.
	definitionEncoding, repetitionEncoding format.Encoding
	definitionBytes, repetitionBytes       int
	isUncompressed                         bool
}

func readPageHeader(input *window) (h pageHeader) {
	h.storedSize = -1
	t := thriftReader{input: input, kind: thriftStruct}
	t.readStruct(func(field int) {
		switch field {
		case 1:
			h.kind = format.PageType(t.readInt32())
		case 2:
			h.size = t.readCount()
		case 3:
			h.storedSize = t.readCount()
		case 4:
			h.checksum, h.hasChecksum = uint32(t.readInt64()), true
		case 5:
			h.readVersion1(&t)
		case 7:
			h.readDictionary(&t)
		case 8:
			h.readVersion2(&t)
		}
	})
	t.check(h.storedSize >= 0)

	return h
}

func (h *pageHeader) readDictionary(t *thriftReader) {
	t.readStruct(func(field int) {
		switch field {
		case 1:
			h.count = t.readCount()
		case 2:
			h.encoding = format.Encoding(t.readInt32())
		}
	})
}

func (h *pageHeader) readVersion1(t *thriftReader) {
	t.readStruct(func(field int) {
		switch field {
		case 1:
			h.count = t.readCount()
		case 2:
			h.encoding = format.Encoding(t.readInt32())
		case 3:
			h.definitionEncoding = format.Encoding(t.readInt32())
		case 4:
			h.repetitionEncoding = format.Encoding(t.readInt32())
		}
	})
}

func (h *pageHeader) readVersion2(t *thriftReader) {
	t.readStruct(func(field int) {
		switch field {
		case 1:
			h.count = t.readCount()
		case 4:
			h.encoding = format.Encoding(t.readInt32())
		case 5:
			h.definitionBytes = t.readCount()
		case 6:
			h.repetitionBytes = t.readCount()
		case 7:
			h.isUncompressed = !t.readBool()
		}
	})
}

func (h *pageHeader) check(checksum uint32, offset int64) {
	if checksum != h.checksum {
		failDamaged("the page at byte %d has a wrong checksum", offset)
	}
}

// readPage reads the next page of any kind. It skips a data page of at most maxSkipped entries, and
// returns their number.
func (c *column) readPage(maxSkipped int64) (skipped int64) {
	c.closeStream()
	h := readPageHeader(&c.input)

	switch h.kind {
	case format.DictionaryPage:
		c.readDictionary(&h)
		return 0
	case format.DataPage, format.DataPageV2:
		if c.leftInChunk -= int64(h.count); c.leftInChunk < 0 {
			failDamaged("a page claims %s, which is more than its row group has left", wording.Count(h.count, "value"))
		}

		if skipped = int64(h.count); skipped > maxSkipped {
			if !c.streamPage(&h) {
				c.readData(&h)
			}

			return 0
		}
	}

	c.input.skip(int64(h.storedSize))

	return skipped
}

func (c *column) readStored(h *pageHeader) cursor {
	offset := c.input.offset
	stored := c.input.take(int64(h.storedSize))
	if h.hasChecksum {
		h.check(crc32.ChecksumIEEE(stored), offset)
	}

	return stored
}

func (c *column) readData(h *pageHeader) {
	data, size := c.readStored(h), h.size
	if h.kind == format.DataPageV2 {
		c.repetitions.reset(data.take(h.repetitionBytes), levelBits(c.highest.repetition))
		c.definitions.reset(data.take(h.definitionBytes), levelBits(c.highest.definition))
		if size -= h.repetitionBytes + h.definitionBytes; size < 0 {
			failShortPage()
		}
	}

	if c.chunk.codec != format.Uncompressed && !h.isUncompressed {
		c.codecs.decompress(c.chunk.codec, c.memory.resize(&c.page, int64(size), "a page"), data)
		if data = c.page; h.kind == format.DataPage { // the levels of version 2 are still in the input
			c.input.releaseSpilled()
		}
	}

	if h.kind == format.DataPage {
		openLevels(&c.repetitions, &data, h.repetitionEncoding, levelBits(c.highest.repetition), h.count)
		openLevels(&c.definitions, &data, h.definitionEncoding, levelBits(c.highest.definition), h.count)
	}

	if c.highest.definition == 0 {
		c.definitions = runDecoder{repeats: h.count}
	}

	c.leftInPage, c.isSpelled = h.count, false
	c.values = c.openValues(h.encoding, data)
}

func levelBits(highest int32) int { return bits.Len32(uint32(highest)) }

// openLevels takes levels from the front of a page of version 1.
func openLevels(decoder *runDecoder, data *cursor, encoding format.Encoding, width, count int) {
	switch {
	case width == 0:
	case encoding == format.RLE:
		decoder.reset(data.takeSized(), width)
	case encoding == format.BitPacked:
		*decoder = runDecoder{width: width, packed: data.take((count*width + 7) / 8), leftPacked: count, isHighBitFirst: true}
	default:
		failEncoding(encoding)
	}
}
