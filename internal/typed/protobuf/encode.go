package protobuf

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/message"
)

// encoder converts JSON to messages. After an error, the result of its methods means nothing.
type encoder struct {
	reader    fields.Reader
	plans     map[string]*plan
	depth     int
	maxLength int      // of dst
	chosen    []*field // for each oneof of all open messages
	scratch   []byte
	// anyIndexes has the members of an Any, by the type that it holds.
	anyIndexes map[*plan]map[string]int
}

func (e *encoder) encode(dst, payload []byte, root *plan, row message.Row) ([]byte, error) {
	if len(payload) > maxMessageBytes {
		return dst, errTooLarge
	}

	value, err := e.reader.Begin(payload, row)
	if err != nil {
		return dst, err
	}

	e.depth, e.chosen, e.maxLength = 0, e.chosen[:0], len(dst)+maxMessageBytes
	out, err := e.appendMessage(dst, root, &root.column, value)
	e.reader.Rounded().End(err)

	switch {
	case errors.Is(err, errTooLarge) || len(out) > e.maxLength:
		return dst, errTooLarge
	case err != nil:
		return dst, fields.InPayload(err)
	}

	return out, nil
}

// appendMessage appends the fields of a message, without a length.
func (e *encoder) appendMessage(dst []byte, p *plan, column *message.Column, value fields.Value) ([]byte, error) {
	if e.depth == maxDepth {
		return nil, errTooDeep
	}

	e.depth++
	defer func() { e.depth-- }()

	if p.form != formObject {
		return e.appendWellKnown(dst, p, column, value)
	}

	values, err := e.reader.Match(value, p.name, p.indexes, len(p.fields))
	if err != nil {
		return nil, err
	}
	defer e.reader.Release(values)

	return e.appendFields(dst, p, values)
}

// appendFields writes in the order of the numbers, as other writers do. So equal keys get the same partition.
func (e *encoder) appendFields(dst []byte, p *plan, values []fields.Value) ([]byte, error) {
	base := len(e.chosen)
	e.chosen = append(e.chosen, make([]*field, p.oneofs)...)

	for _, f := range p.byNumber {
		values[f.index].Name = f.name
		out, err := e.appendField(dst, f, values[f.index])
		switch {
		case err != nil && !fields.IsNull(err):
			return nil, fields.InField(f.name, err)
		case err != nil && f.isRequired:
			return nil, fields.InField(f.name, errRequired)
		case err != nil:
			continue
		case f.oneof >= 0:
			if other := e.chosen[base+f.oneof]; other != nil {
				return nil, fields.InField(f.name, fmt.Errorf("is in one oneof with %s (set only one of them)", other.name))
			}

			e.chosen[base+f.oneof] = f
		}

		dst = out
	}

	e.chosen = e.chosen[:base]

	return dst, nil
}

// appendField returns fields.ErrNull for a field that isn't set.
func (e *encoder) appendField(dst []byte, f *field, value fields.Value) ([]byte, error) {
	switch {
	case value.IsNull() && !value.IsJSONNull:
		return nil, fields.ErrNull
	case f.isMap:
		return e.appendMap(dst, f, value)
	case f.isList:
		return e.appendList(dst, f, value)
	}

	// The default of each type has only zero bytes.
	out, err := e.appendTagged(dst, f, value)
	if err == nil && !f.hasPresence && f.unsetJSON == "" && len(bytes.TrimLeft(out[len(dst)+protowire.SizeTag(f.number):], "\x00")) == 0 {
		return out[:len(dst)], nil
	}

	return out, err
}

func (e *encoder) appendTagged(dst []byte, f *field, value fields.Value) ([]byte, error) {
	if len(dst) > e.maxLength {
		return nil, errTooLarge
	}

	switch f.kind {
	case protoreflect.MessageKind:
		dst, start := openField(dst, f.number)
		dst, err := e.appendMessage(dst, f.message, &f.column, value)
		if err != nil {
			return nil, err
		}

		return closeField(dst, start), nil
	case protoreflect.GroupKind:
		dst, err := e.appendMessage(protowire.AppendTag(dst, f.number, f.wireType), f.message, &f.column, value)
		return protowire.AppendTag(dst, f.number, protowire.EndGroupType), err
	}

	return e.appendScalar(protowire.AppendTag(dst, f.number, f.wireType), f, value)
}

// openField begins a field whose length isn't known yet, and returns the start of its content.
func openField(dst []byte, number protowire.Number) (_ []byte, start int) {
	dst = append(protowire.AppendTag(dst, number, protowire.BytesType), 0)
	return dst, len(dst)
}

func closeField(dst []byte, start int) []byte {
	var length [binary.MaxVarintLen64]byte
	return slices.Replace(dst, start-1, start, protowire.AppendVarint(length[:0], uint64(len(dst)-start))...)
}

func (e *encoder) appendScalar(dst []byte, f *field, value fields.Value) ([]byte, error) {
	if f.enum != nil {
		return e.appendEnum(dst, f, value)
	}

	converted, err := e.reader.Scalar(value, &f.column)
	if err != nil {
		return nil, err
	}

	bits := uint64(converted.Int)
	switch f.kind {
	case protoreflect.Sint32Kind, protoreflect.Sint64Kind:
		bits = protowire.EncodeZigZag(converted.Int)
	case protoreflect.FloatKind:
		bits = uint64(math.Float32bits(float32(converted.Float)))
	case protoreflect.DoubleKind:
		bits = fields.DoubleBits(converted.Float)
	}

	switch f.wireType {
	case protowire.BytesType:
		return protowire.AppendBytes(dst, converted.Bytes), nil
	case protowire.Fixed32Type:
		return protowire.AppendFixed32(dst, uint32(bits)), nil
	case protowire.Fixed64Type:
		return protowire.AppendFixed64(dst, bits), nil
	}

	return protowire.AppendVarint(dst, bits), nil
}

func (e *encoder) appendEnum(dst []byte, f *field, value fields.Value) ([]byte, error) {
	text := value.JSON
	if text[0] == '"' {
		text = e.reader.Unescape(text[1 : len(text)-1])
		if number, ok := f.enum.numbers[string(text)]; ok {
			return protowire.AppendVarint(dst, uint64(number)), nil
		}
	}

	// Readers of a closed enum would drop a number without a name.
	number, err := strconv.ParseInt(string(text), 10, 32)
	if err != nil || f.enum.isClosed && f.enum.names[int32(number)] == "" {
		return nil, e.reader.Unfit(value, f.column.Native)
	}

	return protowire.AppendVarint(dst, uint64(number)), nil
}

func (e *encoder) appendList(dst []byte, f *field, list fields.Value) (_ []byte, err error) {
	elements, ok := jsontext.NewElements(e.reader.Container(list))
	if !ok {
		return nil, e.reader.Unfit(list, "a list")
	}

	packedStart := 0
	for index := 0; elements.Next(); index++ {
		if f.isPacked && index == 0 {
			dst, packedStart = openField(dst, f.number)
		}

		if f.isPacked {
			dst, err = e.appendScalar(dst, f, list.Part(elements.Value))
		} else {
			dst, err = e.appendTagged(dst, f, list.Part(elements.Value))
		}

		if err != nil {
			return nil, fields.InElement(index, err)
		}
	}

	if packedStart > 0 {
		dst = closeField(dst, packedStart)
	}

	return dst, nil
}

func (e *encoder) appendMap(dst []byte, f *field, object fields.Value) ([]byte, error) {
	members, ok := jsontext.NewMembers(e.reader.Container(object))
	if !ok {
		return nil, e.reader.Unfit(object, "a map")
	}

	for members.Next() {
		e.scratch = append(append(append(e.scratch[:0], '"'), members.Name...), '"')
		out, start := openField(dst, f.number)
		out, err := e.appendTagged(out, f.message.fields[0], fields.Value{JSON: e.scratch})
		if err == nil {
			out, err = e.appendTagged(out, f.message.fields[1], object.Part(members.Value))
		}

		if err != nil {
			return nil, fields.InField(string(members.Name), err)
		}

		dst = closeField(out, start)
	}

	return dst, nil
}
