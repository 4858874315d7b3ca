package protobuf

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/internal/typed/spell"
)

var errRequired = errors.New("is required, but missing")

// decoder converts messages to JSON. After an error, the result of its methods means nothing.
type decoder struct {
	scanner
	plans     map[string]*plan
	entries   []mapEntry // of all open maps
	depth     int
	maxLength int // of dst
}

type mapEntry struct{ key, value chain }

func (d *decoder) decode(dst, data []byte, root *plan) ([]byte, error) {
	if len(data) > maxMessageBytes {
		return dst, errTooLarge
	}

	d.data, d.depth, d.maxLength = data, 0, len(dst)+maxMessageBytes
	d.spans, d.chains, d.entries = append(d.spans[:0], span{}, span{end: int32(len(data))}), d.chains[:0], d.entries[:0]

	out, err := d.appendMessage(dst, root, chain{1, 1})
	if d.data = nil; err != nil {
		return dst, err
	}

	return out, nil
}

func (d *decoder) appendMessage(dst []byte, p *plan, parts chain) ([]byte, error) {
	if d.depth++; d.depth > maxDepth {
		return nil, errTooDeep
	}

	spans, chains := len(d.spans), len(d.chains)
	values, err := d.scan(p, parts)
	if err != nil {
		return nil, err
	}

	if p.form == formObject {
		dst, err = d.appendObject(dst, p, values)
	} else {
		dst, err = d.appendWellKnown(dst, p, values)
	}

	d.depth, d.spans, d.chains = d.depth-1, d.spans[:spans], d.chains[:chains]
	if len(dst) > d.maxLength {
		return nil, errTooLarge
	}

	return dst, err
}

func (d *decoder) appendObject(dst []byte, p *plan, values []chain) (_ []byte, err error) {
	dst = append(dst, '{')
	for i, f := range p.fields {
		if dst, err = d.appendField(append(dst, f.prefix...), f, values[i]); err != nil {
			return nil, fields.InField(f.name, err)
		}
	}

	return append(dst, '}'), nil
}

func (d *decoder) appendField(dst []byte, f *field, values chain) ([]byte, error) {
	switch {
	case f.isMap:
		return d.appendMap(dst, f.message, values)
	case f.isList:
		return d.appendList(dst, f, values)
	case values.first != 0 || !f.hasPresence:
		return d.appendValue(dst, f, values)
	case f.isRequired:
		return nil, errRequired
	}

	return append(dst, "null"...), nil
}

func (d *decoder) appendValue(dst []byte, f *field, values chain) ([]byte, error) {
	switch {
	case values.first == 0 && f.unsetJSON != "":
		return append(dst, f.unsetJSON...), nil
	case f.message != nil:
		return d.appendMessage(dst, f.message, values)
	case f.wireType != protowire.BytesType:
		return d.appendNumber(dst, f, d.number(values))
	}

	content, room := d.content(values), d.maxLength-len(dst)
	if f.kind == protoreflect.BytesKind && len(content)/3*4 <= room {
		return spell.Base64(dst, content), nil
	}

	if f.kind == protoreflect.BytesKind || fields.TextExceeds(content, room) {
		return nil, errTooLarge
	}

	dst, ok := spell.Text(dst, content)
	if !ok {
		return nil, fields.ErrNotUTF8
	}

	return dst, nil
}

// integerOf returns false for a number of more than 32 bits in a field of 32, which libraries would cut.
func integerOf(f *field, bits uint64) (_ int64, fits bool) {
	switch f.kind {
	case protoreflect.Int32Kind, protoreflect.Sfixed32Kind, protoreflect.EnumKind:
		// Some writers don't extend the sign to 64 bits.
		return int64(int32(bits)), bits <= math.MaxUint32 || int64(bits) == int64(int32(bits))
	case protoreflect.Sint32Kind, protoreflect.Sint64Kind:
		return protowire.DecodeZigZag(bits), f.column.Size == 64 || bits <= math.MaxUint32
	}

	return int64(bits), f.column.Size != 32 || bits <= math.MaxUint32
}

func (d *decoder) appendNumber(dst []byte, f *field, bits uint64) ([]byte, error) {
	number, fits := integerOf(f, bits)
	switch {
	case len(dst) > d.maxLength:
		return nil, errTooLarge
	case !fits:
		return nil, fmt.Errorf("the number has more bits than %s (check that it was written with this schema)", f.column.Native)
	case f.kind == protoreflect.BoolKind:
		return strconv.AppendBool(dst, bits != 0), nil
	case f.kind == protoreflect.FloatKind:
		return spell.Float32(dst, math.Float32frombits(uint32(bits))), nil
	case f.kind == protoreflect.DoubleKind:
		return spell.Float64(dst, math.Float64frombits(bits)), nil
	case f.column.Unsigned:
		return strconv.AppendUint(dst, bits, 10), nil
	case f.enum == nil:
		return strconv.AppendInt(dst, number, 10), nil
	}

	if name, ok := f.enum.names[int32(number)]; ok {
		return append(dst, name...), nil
	}

	return append(strconv.AppendInt(append(dst, '"'), number, 10), '"'), nil
}

func (d *decoder) appendList(dst []byte, f *field, values chain) (_ []byte, err error) {
	dst = append(dst, '[')
	for index, at := 0, values.first; at != 0; at = d.spans[at].next {
		if !f.isPackable() {
			if dst, err = d.appendValue(dst, f, chain{at, at}); err != nil {
				return nil, fields.InElement(index, err)
			}

			dst, index = append(dst, ','), index+1

			continue
		}

		// A number that isn't packed reads like a packed list of one.
		for packed := d.content(chain{at, at}); len(packed) > 0; index++ {
			bits, size := readNumber(packed, f.wireType)
			if size < 0 {
				return nil, errMalformed
			}

			if dst, err = d.appendNumber(dst, f, bits); err != nil {
				return nil, fields.InElement(index, err)
			}

			dst, packed = append(dst, ','), packed[size:]
		}
	}

	return append(trimComma(dst), ']'), nil
}

func trimComma(dst []byte) []byte { return bytes.TrimSuffix(dst, []byte(",")) }

// appendMap sorts by key, since writers use any order. The last entry of a key counts.
func (d *decoder) appendMap(dst []byte, entryPlan *plan, values chain) (_ []byte, err error) {
	base, chains := len(d.entries), len(d.chains)
	for at := values.first; at != 0; at = d.spans[at].next {
		pair, err := d.scan(entryPlan, chain{at, at})
		if err != nil {
			return nil, err
		}

		d.entries, d.chains = append(d.entries, mapEntry{pair[0], pair[1]}), d.chains[:chains]
	}

	entries, keyField := d.entries[base:], entryPlan.fields[0]
	slices.SortStableFunc(entries, func(a, b mapEntry) int { return d.compareKeys(keyField, a.key, b.key) })

	dst = append(dst, '{')
	for i, entry := range entries {
		if i+1 < len(entries) && d.compareKeys(keyField, entry.key, entries[i+1].key) == 0 {
			continue
		}

		start := len(dst)
		if dst, err = d.appendValue(dst, keyField, entry.key); err != nil {
			return nil, err
		}

		if dst[start] != '"' {
			dst = append(slices.Insert(dst, start, '"'), '"')
		}

		key := dst[start+1 : len(dst)-1]
		if dst, err = d.appendValue(append(dst, ':'), entryPlan.fields[1], entry.value); err != nil {
			return nil, fields.InField(string(key), err)
		}

		dst = append(dst, ',')
	}

	d.entries = d.entries[:base]

	return append(trimComma(dst), '}'), nil
}

func (d *decoder) compareKeys(f *field, a, b chain) int {
	switch {
	case f.kind == protoreflect.StringKind:
		return bytes.Compare(d.content(a), d.content(b))
	case f.kind == protoreflect.BoolKind:
		return cmp.Compare(min(d.number(a), 1), min(d.number(b), 1))
	case f.column.Unsigned:
		return cmp.Compare(d.number(a), d.number(b))
	}

	first, _ := integerOf(f, d.number(a))
	second, _ := integerOf(f, d.number(b))

	return cmp.Compare(first, second)
}
