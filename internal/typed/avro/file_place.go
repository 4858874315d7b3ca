package avro

import (
	"bytes"
	"errors"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/typed"
)

var errForeignPlace = errors.New("the file has no record at that place (was it replaced?)")

// Place returns the start of the record's block plus its index in that block. So a new reader finds both by
// looking back for the sync marker. A block can have more records than bytes: the surplus ones share its last byte.
func (r *fileReader) Place() typed.Place {
	if r.remaining == 0 {
		return typed.Place{Offset: r.block.end, Record: r.record}
	}

	return typed.Place{Offset: min(r.block.start+r.block.count-r.remaining, r.block.end-1), Record: r.record}
}

func (r *fileReader) seek(at typed.Place) error {
	if at.Record == 0 {
		return nil
	}

	if at.Record < 0 || at.Offset < r.header.Size || at.Offset > r.file.size {
		return errForeignPlace
	}

	start, index, err := r.locate(at)
	r.block.end, r.record = start, at.Record
	if err != nil || index == 0 {
		return err
	}

	if err := r.loadBlock(start); err != nil {
		return err
	}

	size, err := r.measure(r.records, index)
	r.records, r.remaining = r.records[size:], r.remaining-index

	return err
}

// locate returns the start of a place's block, and the record's index in it.
func (r *fileReader) locate(at typed.Place) (start, index int64, err error) {
	// A marker should be random. Some writers use zeros or a word, which can also occur in the records.
	if !looksRandom(r.header.Sync) {
		return r.locateByCounting(at)
	}

	if start, err = r.findBlock(at.Offset); err != nil || start == at.Offset {
		return start, 0, err
	}

	block, err := r.readFrame(start)
	if index = at.Offset - start; err != nil || at.Offset >= block.end-1 || index >= block.count {
		return r.locateByCounting(at)
	}

	return start, index, nil
}

func looksRandom(marker [syncBytes]byte) bool {
	return !utf8.Valid(marker[:]) && bytes.Count(marker[:], marker[:1]) < 4
}

// findBlock returns the start of the block that contains an offset, or the end of the file.
func (r *fileReader) findBlock(offset int64) (int64, error) {
	const step = 256 << 10

	for end := offset; end >= r.header.Size; end -= step - syncBytes {
		start := max(end-step, r.header.Size-syncBytes)
		data, err := r.file.read(start, end-start)
		if err != nil {
			return 0, err
		}

		if at := bytes.LastIndex(data, r.header.Sync[:]); at >= 0 {
			return start + int64(at) + syncBytes, nil
		}
	}

	return 0, errForeignPlace
}

// locateByCounting passes all earlier blocks, without decompressing them.
func (r *fileReader) locateByCounting(at typed.Place) (start, index int64, _ error) {
	for start, index = r.header.Size, at.Record; start < at.Offset; {
		block, err := r.readFrame(start)
		if err != nil {
			return 0, 0, err
		}

		if index < block.count {
			if at.Offset != min(start+index, block.end-1) {
				break
			}

			return start, index, nil
		}

		start, index = block.end, index-block.count
	}

	if start != at.Offset || index > 0 {
		return 0, 0, errForeignPlace
	}

	return start, 0, nil
}
