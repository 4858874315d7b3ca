package mongodb

import (
	"encoding/hex"
	"fmt"
	"math"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/message"
)

// position is where to read next. Reading begins with the first pass, over all documents in
// the order of their _id. The changes follow.
type position struct {
	// Scanning: the first pass isn't complete. Last is the _id of its last document.
	Scanning bool           `bson:"scanning,omitempty"`
	Last     *bson.RawValue `bson:"last,omitempty"`
	// Views say which state of the documents was read. Changes up to there are skipped.
	Views []view `bson:"views,omitempty"`
	// Resume is the server's token of the last change.
	Resume bson.Raw `bson:"resume,omitempty"`

	// number is the lowest possible number of the next change.
	number int64
}

// view is the state of a range of documents at one time. A long pass needs several, since the
// server keeps an old state for five minutes only.
type view struct {
	// Until is the sortKey of the last document, "" if there is no limit.
	Until string         `bson:"until,omitempty"`
	At    bson.Timestamp `bson:"at"`
}

// covers reports whether the first pass has read the state after a change.
func (p *position) covers(id bson.RawValue, at bson.Timestamp) bool {
	if len(p.Views) == 0 {
		return false
	}

	key := sortKey(nil, id)
	for _, v := range p.Views {
		if v.Until == "" || string(key) <= v.Until {
			return at.Compare(v.At) <= 0
		}
	}

	return false
}

// changeNumber numbers the changes by cluster time. Changes in one transaction share a time, so they
// get consecutive numbers. The numbers follow from the changes alone: a change that is read again has
// the same one.
func changeNumber(at bson.Timestamp) int64 { return int64(at.T)<<31 | int64(at.I) }

func (p *position) encode() message.Position {
	token, err := bson.Marshal(p)
	if err != nil {
		panic(err) // it has only plain types
	}

	if !p.Scanning {
		return message.Position{Token: token, Sort: message.SortKey(p.number)}
	}

	// This sorts before all numbers.
	key := []byte("#")
	if p.Last != nil {
		key = sortKey(key, *p.Last)
	}

	return message.Position{Token: token, Sort: string(key)}
}

func decodePosition(encoded message.Position) (p position, err error) {
	if err := bson.Unmarshal(encoded.Token, &p); err != nil {
		return p, fmt.Errorf("position %q is not one of MongoDB: %w", encoded.Sort, checkpoint.ErrForeign)
	}

	p.number, _ = encoded.Number()
	return p, nil
}

// CountsRows implements connectors.RowCounter. A resumed first pass reads a newer state, and leaves
// out the changes up to it. An output that skipped these documents would miss the changes.
func (*source) CountsRows(start, _ message.Position) bool {
	p, err := decodePosition(start)
	return err != nil || p.Scanning
}

// sortKey appends a key whose byte order is the server's order of the ids. Decimals count as
// doubles. JSON can hold it.
func sortKey(dst []byte, id bson.RawValue) []byte {
	number := func(f float64, rest int64) []byte {
		bits := math.Float64bits(f + 0) // without negative zero
		if f < 0 {
			bits = ^bits
		} else {
			bits |= 1 << 63
		}

		return fmt.Appendf(dst, "2%016x%04x", bits, rest+0x8000)
	}

	switch id.Type {
	case bson.TypeMinKey:
		return append(dst, '0')
	case bson.TypeNull, bson.TypeUndefined:
		return append(dst, '1')
	case bson.TypeInt32:
		return number(float64(id.Int32()), 0)
	case bson.TypeInt64:
		// A double has only 53 bits of precision, so the key also includes the rounding error.
		n := id.Int64()
		f := min(float64(n), 1<<63-1024)
		return number(f, n-int64(f))
	case bson.TypeDouble:
		return number(id.Double(), 0)
	case bson.TypeDecimal128:
		var f float64
		_, _ = fmt.Sscan(id.Decimal128().String(), &f)
		return number(f, 0)
	case bson.TypeString, bson.TypeSymbol:
		return append(append(dst, '3'), id.Value[4:len(id.Value)-1]...)
	case bson.TypeEmbeddedDocument:
		dst = append(dst, '4')
		elements, _ := bson.Raw(id.Value).Elements()
		for _, e := range elements {
			key := sortKey(nil, e.Value())
			dst = append(append(append(dst, key[0]), e.Key()...), 0)
			dst = append(append(dst, key[1:]...), 0)
		}

		return dst
	case bson.TypeBinary:
		subtype, data := id.Binary()
		return hex.AppendEncode(fmt.Appendf(dst, "5%08x%02x", len(data), subtype), data)
	case bson.TypeObjectID:
		return hex.AppendEncode(append(dst, '7'), id.Value)
	case bson.TypeBoolean:
		return append(dst, '8', '0'+id.Value[0])
	case bson.TypeDateTime:
		return fmt.Appendf(dst, "9%016x", uint64(id.DateTime())^1<<63)
	case bson.TypeTimestamp:
		t, i := id.Timestamp()
		return fmt.Appendf(dst, "a%08x%08x", t, i)
	}

	return hex.AppendEncode(append(dst, 'z'), id.Value)
}

// batchPositions makes the positions of a batch. For each message it has the _id or the resume
// token that came with it.
type batchPositions struct {
	before position
	next   []int64 // Message.Next
	ends   []int   // in marks
	marks  []byte
}

func (b *batchPositions) add(next int64, kind bson.Type, value []byte) {
	b.marks = append(append(b.marks, byte(kind)), value...)
	b.next, b.ends = append(b.next, next), append(b.ends, len(b.marks))
}

// After implements message.Positioner.
func (b *batchPositions) After(m *message.Message) message.Position {
	i, _ := slices.BinarySearch(b.next, m.Next)
	from := 0
	if i > 0 {
		from = b.ends[i-1]
	}

	p := b.before
	mark := bson.RawValue{Type: bson.Type(b.marks[from]), Value: b.marks[from+1 : b.ends[i]]}
	if p.Scanning {
		p.Last = &mark
	} else {
		p.Resume, p.number = mark.Value, m.Next
	}

	return p.encode()
}
