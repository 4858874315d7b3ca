package objectstore

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// sketch summarizes a set of ids of any size in 2 KiB. If two sets differ by a few dozen ids, their
// sketches tell which ones. It is an invertible Bloom lookup table: each id is added to one cell of
// each row. Positions store it, so its layout and its hash must never change.
type sketch [sketchRows * sketchColumns]sketchCell

const (
	sketchRows    = 4
	sketchColumns = 32
	cellBytes     = 16
)

type sketchCell struct {
	ids   uint64 // combined by exclusive or
	check uint32 // the same of a hash of each id
	count int32
}

// scramble is the finalizer of SplitMix64.
func scramble(id uint64) uint64 {
	id = (id ^ id>>30) * 0xbf58476d1ce4e5b9
	id = (id ^ id>>27) * 0x94d049bb133111eb
	return id ^ id>>31
}

// add adds an id if sign is 1, and removes it if sign is -1.
func (s *sketch) add(id uint64, sign int32) {
	hash := scramble(id)
	for row := range sketchRows {
		cell := &s[row*sketchColumns+int(hash>>(8*row)%sketchColumns)]
		cell.ids ^= id
		cell.check ^= uint32(hash >> 32)
		cell.count += sign
	}
}

// difference is how one set differs from another.
type difference struct {
	added []uint64
	// isComplete means that added has all additions. If not, hasMore means that there are others, and
	// otherwise removals may hide some.
	isComplete, hasMore bool
}

// since compares the set with an earlier one.
func (s *sketch) since(earlier *sketch) (d difference) {
	rest := *s
	for i, cell := range earlier {
		rest[i] = sketchCell{ids: rest[i].ids ^ cell.ids, check: rest[i].check ^ cell.check, count: rest[i].count - cell.count}
	}

	// A cell with a single id names it. Taking that id out may leave other cells with one. Each step
	// empties a cell, which bounds the loop even for a damaged sketch.
	for range rest {
		i := slices.IndexFunc(rest[:], func(cell sketchCell) bool {
			return (cell.count == 1 || cell.count == -1) && cell.check == uint32(scramble(cell.ids)>>32)
		})
		if i < 0 {
			break
		}

		if rest[i].count == 1 {
			d.added = append(d.added, rest[i].ids)
		}

		rest.add(rest[i].ids, -rest[i].count)
	}

	d.isComplete = rest == sketch{}
	d.hasMore = slices.ContainsFunc(rest[:], func(cell sketchCell) bool { return cell.count > 0 })
	return d
}

// encode returns nil for an empty set.
func (s *sketch) encode() []byte {
	if *s == (sketch{}) {
		return nil
	}

	out := make([]byte, 0, len(s)*cellBytes)
	for _, cell := range s {
		out = binary.BigEndian.AppendUint64(out, cell.ids)
		out = binary.BigEndian.AppendUint32(out, cell.check)
		out = binary.BigEndian.AppendUint32(out, uint32(cell.count))
	}

	return out
}

func decodeSketch(data []byte) (s sketch, err error) {
	if len(data) != 0 && len(data) != len(s)*cellBytes {
		return s, fmt.Errorf("a summary of %d bytes", len(data))
	}

	for i := range len(data) / cellBytes {
		cell := data[i*cellBytes:]
		s[i] = sketchCell{ids: binary.BigEndian.Uint64(cell), check: binary.BigEndian.Uint32(cell[8:]), count: int32(binary.BigEndian.Uint32(cell[12:]))}
	}

	return s, nil
}
