package protobuf

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/mqbridge/mqb/internal/typed/fields"
)

// maxOpenValues bounds the index of a message and those around it. A packed list is one value.
const maxOpenValues = 2 << 20

var (
	errMalformed     = errors.New("the data is cut off, or is not Protobuf (check that it was written with this schema)")
	errTooManyValues = fmt.Errorf("the message has more than %d values", maxOpenValues)
)

// span is the place of a value in the data, without its tag and length.
type span struct {
	start, end int32
	next       int32 // the index of the field's next span, or 0
	wireType   protowire.Type
}

// chain has the indexes of the spans of one field. The zero value is an absent field. It points to the
// empty span 0, which reads as the default of each type.
type chain struct{ first, last int32 }

// scanner finds the values of fields, which may come in any order and any number of times.
type scanner struct {
	data           []byte
	onUnknownField func(messageName string, number int32) error
	// Both are stacks for the open messages.
	spans  []span
	chains []chain
}

// readField reads the field at an offset. next is negative if the data is malformed.
func readField(data []byte, at int) (number protowire.Number, value span, next int) {
	number, wireType, size := protowire.ConsumeTag(data[at:])
	if size < 0 || number > protowire.MaxValidNumber {
		return 0, span{}, -1
	}

	at += size
	start, content := at, data[at:]
	switch wireType {
	case protowire.BytesType:
		content, size = protowire.ConsumeBytes(content)
		start += size - len(content)
	case protowire.StartGroupType:
		content, size = protowire.ConsumeGroup(number, content)
	default:
		size = protowire.ConsumeFieldValue(number, wireType, content)
		content = content[:max(size, 0)]
	}

	if size < 0 {
		return 0, span{}, -1
	}

	return number, span{start: int32(start), end: int32(start + len(content)), wireType: wireType}, at + size
}

// scan returns a chain for each field of a message. Several parts are merged, as the format demands.
func (s *scanner) scan(p *plan, parts chain) ([]chain, error) {
	// After the fields, each oneof has 1 + the index of its present field.
	base := len(s.chains)
	s.chains = append(s.chains, make([]chain, len(p.fields)+p.oneofs)...)
	chains := s.chains[base:]

	for part := parts.first; ; part = s.spans[part].next {
		data := s.data[:s.spans[part].end]
		for at := int(s.spans[part].start); at < len(data); {
			number, value, next := readField(data, at)
			if at = next; at < 0 {
				return nil, errMalformed
			}

			if err := s.add(p, chains, number, value); err != nil {
				return nil, err
			}
		}

		if part == parts.last {
			return chains[:len(p.fields)], nil
		}
	}
}

func (s *scanner) add(p *plan, chains []chain, number protowire.Number, value span) error {
	f := p.find(number)
	switch {
	case f == nil && s.onUnknownField != nil:
		return s.onUnknownField(p.name, int32(number))
	case f == nil:
		return fmt.Errorf("%s has no field with the number %d (update the schema)", p.name, number)
	case value.wireType != f.wireType && (value.wireType != protowire.BytesType || !f.isPackable()):
		// Libraries take this for an unknown field, and report the default as its value.
		return fields.InField(f.name, fmt.Errorf("the data has another type than %s (check that it was written with this schema)", f.column.Native))
	case len(s.spans)+len(s.chains) > maxOpenValues:
		return errTooManyValues
	}

	if f.oneof >= 0 {
		present := &chains[len(p.fields)+f.oneof].first
		if *present != 0 && int(*present) != 1+f.index {
			chains[*present-1] = chain{}
		}

		*present = int32(1 + f.index)
	}

	values, added := &chains[f.index], int32(len(s.spans))
	if values.first == 0 {
		values.first = added
	} else {
		s.spans[values.last].next = added
	}

	s.spans, values.last = append(s.spans, value), added

	return nil
}

// content returns the last value of a field, which is the one that counts.
func (s *scanner) content(values chain) []byte {
	last := s.spans[values.last]
	return s.data[last.start:last.end]
}

// number is content for a field with a number.
func (s *scanner) number(values chain) uint64 {
	bits, _ := readNumber(s.content(values), s.spans[values.last].wireType)
	return bits
}

// readNumber returns 0 and a negative size if data is too short.
func readNumber(data []byte, wireType protowire.Type) (bits uint64, size int) {
	switch wireType {
	case protowire.Fixed32Type:
		short, size := protowire.ConsumeFixed32(data)
		return uint64(short), size
	case protowire.Fixed64Type:
		return protowire.ConsumeFixed64(data)
	}

	return protowire.ConsumeVarint(data)
}
