package parquetread

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"

	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/internal/text/wording"
)

const (
	magic          = "PAR1"
	encryptedMagic = "PARE"
	magicBytes     = 4
	trailerBytes   = 8 // the footer's length, and the magic

	// elementBytes is at least what a reader keeps for one element of the schema, without names and buffers.
	elementBytes = 3 << 10
)

// footer is the metadata of a file. It grows with the rows, so it is read twice instead of being kept:
// first for the schema and the number of rows, then one row group at a time.
type footer struct {
	input     window
	start     int64
	elements  []*element
	rows      int64
	createdBy string
	metadata  writerMetadata
}

// chunk is where a row group has the pages of a column.
type chunk struct {
	start, size int64
	decodedSize int64 // only for estimates
	values      int64 // with nulls
	physical    format.Type
	codec       format.CompressionCodec
}

func (f *footer) read(file *source, memory *budget) {
	f.start = findFooter(file, memory)
	f.input = newSharedWindow(file, memory, "the footer")
	f.input.offset, f.input.end = f.start, file.size-trailerBytes

	var firstGroup, claimedRows int64
	t := thriftReader{input: &f.input, kind: thriftStruct}
	t.readStruct(func(field int) {
		switch field {
		case 2:
			t.readList(func(int64) {
				memory.reserve(elementBytes, "a column's description")
				f.elements = append(f.elements, readElement(&t))
			})
		case 3:
			claimedRows = t.readInt64()
		case 4:
			firstGroup = f.countRows(&t)
		case 5:
			t.readList(func(int64) { f.metadata.readEntry(&t) })
		case 6:
			f.createdBy = t.readString()
		case 8:
			fail(errEncrypted)
		}
	})

	// Some writers leave the total at 0.
	if claimedRows > f.rows {
		failDamaged("it claims %s, but its row groups have %d", wording.Count(claimedRows, "record"), f.rows)
	}

	t.check(firstGroup > 0 && len(f.elements) > 0)
	f.input.offset = firstGroup
}

func findFooter(file *source, memory *budget) (start int64) {
	if file.size <= 0 {
		fail(errors.New("the file is empty, and so not a Parquet file (remove it, or wait until it is written)"))
	}

	var tail []byte
	memory.resize(&tail, min(file.size, tailBytes, trailerBytes+memory.limit/16), "a read")
	file.read(tail, file.size-int64(len(tail)))
	file.tail = tail

	if file.size < magicBytes+trailerBytes || !bytes.HasSuffix(tail, []byte(magic)) {
		fail(explainMissingFooter(file))
	}

	length := int64(binary.LittleEndian.Uint32(tail[len(tail)-trailerBytes:]))
	if start = file.size - trailerBytes - length; start < magicBytes {
		failDamaged("its footer claims %s, but the file has %s", wording.Size(length), wording.Size(file.size))
	}

	return start
}

func explainMissingFooter(file *source) error {
	head := make([]byte, min(file.size, magicBytes))
	file.read(head, 0)

	switch {
	case string(head) == encryptedMagic && bytes.HasSuffix(file.tail, head):
		return errEncrypted
	case string(head) == magic:
		return errors.New("the Parquet file has no footer: it is truncated, or still being written (copy it again, or write it under another name and then rename it)")
	}

	return errors.New("the file is not a Parquet file: it doesn't begin with PAR1 (check format and path)")
}

// countRows reads the list of row groups, and returns where its elements begin.
func (f *footer) countRows(t *thriftReader) (firstGroup int64) {
	f.rows, firstGroup = 0, f.input.offset
	t.readList(func(index int64) {
		if index == 0 {
			firstGroup = f.input.offset
		}

		rows := readRowGroup(t, func(int64) { t.skip() })
		t.check(rows <= math.MaxInt64-f.rows)
		f.rows += rows
	})

	return firstGroup
}

// readGroup gives each column its chunk of the next row group.
func (f *footer) readGroup(columns []*column) (rows int64) {
	t := thriftReader{input: &f.input, kind: thriftStruct}
	count := 0
	rows = readRowGroup(&t, func(int64) {
		if next := readChunk(&t); count < len(columns) {
			columns[count].chunk = next
		}

		count++
	})
	if rows > 0 && (count != len(columns) || count == 0) {
		failDamaged("a row group with records has %s, and the schema has %d", wording.Count(count, "column"), len(columns))
	}

	return rows
}

func readRowGroup(t *thriftReader, visitChunk func(index int64)) (rows int64) {
	rows = -1
	t.readStruct(func(field int) {
		switch field {
		case 1:
			t.readList(visitChunk)
		case 3:
			rows = t.readInt64()
		}
	})
	t.check(rows >= 0)

	return rows
}

func readChunk(t *thriftReader) (c chunk) {
	t.readStruct(func(field int) {
		switch field {
		case 1:
			if path := t.readString(); path != "" {
				fail(errors.New("the Parquet file only describes other files, as _metadata does (read those files instead)"))
			}
		case 3:
			c = readChunkMetadata(t)
		}
	})

	return c
}

func readChunkMetadata(t *thriftReader) (c chunk) {
	var dictionaryStart int64
	t.readStruct(func(field int) {
		switch field {
		case 1:
			c.physical = format.Type(t.readInt32())
		case 4:
			c.codec = format.CompressionCodec(t.readInt32())
		case 5:
			c.values = t.readInt64()
		case 6:
			c.decodedSize = t.readInt64()
		case 7:
			c.size = t.readInt64()
		case 9:
			c.start = t.readInt64()
		case 11:
			dictionaryStart = t.readInt64()
		}
	})

	// Some writers give 0 for a chunk without a dictionary.
	if dictionaryStart >= magicBytes {
		c.start = min(c.start, dictionaryStart)
	}

	return c
}
