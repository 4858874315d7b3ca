package message

// Position is the point from which a reader resumes. Token is the source's own value.
// Sort is a key whose byte order is the order of positions in the partition; positions
// with equal keys are equal. A Position is immutable.
//
// Sources with numbered records (file: record index, Kafka: offset) use SortKey of the
// number. Part names contain it.
type Position struct {
	Token []byte `json:"token,omitempty"`
	Sort  string `json:"sort,omitempty"`
}

// IsZero reports whether p is the position of a partition that was never read.
func (p Position) IsZero() bool { return p.Sort == "" }

// Compare orders two positions of one partition: -1, 0 or +1. The zero position
// comes first.
func (p Position) Compare(q Position) int {
	switch {
	case p.Sort < q.Sort:
		return -1
	case p.Sort > q.Sort:
		return 1
	}

	return 0
}

// SortKeyDigits is the width of a numeric sort key, enough for every int64.
const SortKeyDigits = 20

// SortKey returns n ≥ 0 as a zero-padded decimal with SortKeyDigits digits.
func SortKey(n int64) string {
	var digits [SortKeyDigits]byte
	for i := len(digits) - 1; i >= 0; i-- {
		digits[i] = byte('0' + n%10)
		n /= 10
	}

	return string(digits[:])
}

// Number returns the number of a numeric sort key. ok is false for other sort keys and
// for the zero position.
func (p Position) Number() (n int64, ok bool) {
	if len(p.Sort) != SortKeyDigits {
		return 0, false
	}

	for i := 0; i < len(p.Sort); i++ {
		char := p.Sort[i]
		if char < '0' || char > '9' {
			return 0, false
		}

		digit := int64(char - '0')
		if n > (1<<63-1-digit)/10 {
			return 0, false
		}

		n = n*10 + digit
	}

	return n, true
}

// joinedPositions are the Positioners of joined batches, each starting at its first ordinal.
type joinedPositions []struct {
	first int64
	Positioner
}

// joinPositions returns a Positioner for the messages of both batches.
func joinPositions(b, other *Batch) Positioner {
	switch {
	case b.Len() == 0 || b.Positions == other.Positions:
		return other.Positions
	case other.Len() == 0:
		return b.Positions
	}

	joined, ok := b.Positions.(*joinedPositions)
	if !ok {
		joined = &joinedPositions{{first: b.msgs[0].Ordinal, Positioner: b.Positions}}
	}

	*joined = append(*joined, joinedPositions{{first: other.msgs[0].Ordinal, Positioner: other.Positions}}...)
	return joined
}

// After implements Positioner.
func (p *joinedPositions) After(m *Message) Position {
	i := len(*p) - 1
	for (*p)[i].first > m.Ordinal {
		i--
	}

	return (*p)[i].After(m)
}

// NameRecord implements recordname.Namer, whose package imports this one.
func (p *joinedPositions) NameRecord(m *Message) string {
	i := len(*p) - 1
	for i > 0 && (*p)[i].first > m.Ordinal {
		i--
	}

	if namer, ok := (*p)[i].Positioner.(interface{ NameRecord(*Message) string }); ok {
		return namer.NameRecord(m)
	}

	return ""
}
