package verify

import (
	"encoding/binary"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/rows/colconv"
)

// keyID is the hash of a canonical key, which is the same on both sides. It is long enough to stand for the key.
type keyID = xxh3.Uint128

// side hashes the rows of the source or of the target. It is for one goroutine.
type side struct {
	isSource bool
	table    *db.Table
	// key has all columns if the table has no key. others has the rest.
	key, others []int
	rules       []rule

	converter *db.Converter
	canonical canonicalizer
	encoded   []byte
}

// newSides takes two tables with the same columns and key.
func newSides(from, to *db.Table, settings colconv.Settings) (source, target *side) {
	key := slices.Clone(from.Key)
	var others []int
	var rules []rule
	for i := range from.Columns {
		switch rules = append(rules, newRule(from, to, i)); {
		case len(from.Key) == 0:
			key = append(key, i)
		case !slices.Contains(key, i):
			others = append(others, i)
		}
	}

	newSide := func(table *db.Table, isSource bool) *side {
		s := &side{isSource: isSource, table: table, key: key, others: others, rules: rules, converter: db.NewConverter(to.System, settings)}
		s.canonical.converter = s.converter.Converter
		return s
	}

	return newSide(from, true), newSide(to, false)
}

func (s *side) identify(row db.Row) keyID { return xxh3.Hash128(s.encode(row, s.key)) }

// hash covers the whole row, of which id is the key.
func (s *side) hash(id keyID, row db.Row) uint64 {
	s.encoded = binary.LittleEndian.AppendUint64(s.encode(row, s.others), id.Lo)
	return xxh3.Hash(s.encoded)
}

// encode follows each value with its length, so that no bytes can move from one column to the next.
func (s *side) encode(row db.Row, columns []int) []byte {
	s.encoded = s.encoded[:0]
	for _, i := range columns {
		start := len(s.encoded)
		s.encoded = s.appendValue(s.encoded, i, row[i])
		s.encoded = binary.LittleEndian.AppendUint32(s.encoded, uint32(len(s.encoded)-start))
	}

	return s.encoded
}

// The first byte of an encoded value.
const (
	tagNull byte = iota
	tagValue
	// tagUnreadable is for a value that doesn't have its column's type. It equals only the same text.
	tagUnreadable
	// tagUnfit is for a value that the target can't hold. It equals nothing that the target has.
	tagUnfit
)

// appendValue appends the same bytes on both sides if the target has what the sync would write.
func (s *side) appendValue(dst []byte, column int, raw []byte) []byte {
	rule := &s.rules[column]
	switch {
	case raw == nil:
		return append(dst, tagNull)
	case rule.isVerbatim:
		return append(append(dst, tagValue), raw...)
	}

	value, err := s.converter.Value(s.table, column, raw)
	if err != nil {
		return append(append(dst, tagUnreadable), raw...)
	}

	if s.isSource && !rule.isSameType {
		if value, err = s.converter.FitValue(s.table, column, value, rule.to); err != nil {
			return append(append(dst, tagUnfit), raw...)
		}
	}

	return s.canonical.append(dst, value, rule.to, rule.isSameType)
}

func (s *side) keyBytes(row db.Row) (bytes int64) {
	for _, i := range s.key {
		bytes += int64(len(row[i])) + 1
	}

	return bytes
}

func rowBytes(row db.Row) (bytes int64) {
	const sliceBytes = 24
	for _, value := range row {
		bytes += int64(len(value)) + sliceBytes
	}

	return bytes
}

// packKey copies the key of a row. A Row would need a slice for each column, also outside the key.
func (s *side) packKey(row db.Row) []byte {
	return s.appendKey(make([]byte, 0, s.keyBytes(row)), row)
}

func (s *side) appendKey(packed []byte, row db.Row) []byte {
	for _, i := range s.key {
		if row[i] == nil {
			packed = append(packed, 0)
		} else {
			packed = append(binary.AppendUvarint(packed, uint64(len(row[i]))+1), row[i]...)
		}
	}

	return packed
}

// unpackKey returns a row that is NULL outside the key.
func (s *side) unpackKey(packed []byte) db.Row {
	row := make(db.Row, len(s.table.Columns))
	for _, i := range s.key {
		size, used := binary.Uvarint(packed)
		if packed = packed[used:]; size > 0 {
			row[i], packed = packed[:size-1:size-1], packed[size-1:]
		}
	}

	return row
}
