package tabular

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/stateformat"
)

// A state is its version and the root field. A field is a storedField, its name, and its children.
const (
	stateVersion  = 1
	maxStateBytes = 64 << 10
)

type storedField struct {
	Traits             traits
	Bits, Whole, Scale uint8
	NameSize, Children uint16
}

var errDamagedState = remedy.Advice(remedy.PositionUnusable).Attach(errors.New("the stored schema is damaged"))

func marshalState(root *field) []byte { return appendField([]byte{stateVersion}, root) }

func appendField(dst []byte, f *field) []byte {
	stored := storedField{f.shape.traits, f.shape.bits, f.shape.whole, f.shape.scale, uint16(len(f.name)), uint16(len(f.children))}
	dst, _ = binary.Append(dst, binary.LittleEndian, stored) // its size is fixed
	dst = append(dst, f.name...)
	for _, child := range f.children {
		dst = appendField(dst, child)
	}

	return dst
}

func unmarshalState(state []byte) (*field, error) {
	if err := stateformat.Check("the schema of the output", int(state[0]), stateVersion); err != nil {
		return nil, err
	}

	rest := bytes.NewBuffer(state[1:])
	root, ok := readField(rest, 0)
	if !ok || rest.Len() > 0 || root.nesting() != kindStruct {
		return nil, errDamagedState
	}

	return root, nil
}

func readField(rest *bytes.Buffer, depth int) (*field, bool) {
	var stored storedField
	if err := binary.Read(rest, binary.LittleEndian, &stored); err != nil || int(stored.NameSize) > rest.Len() || depth > maxDepth {
		return nil, false
	}

	read := newField(string(rest.Next(int(stored.NameSize))), shape{stored.Traits, stored.Bits, stored.Whole, stored.Scale})
	fixed := read.children
	if read.nesting() != kindStruct && int(stored.Children) != len(fixed) {
		return nil, false
	}

	read.children = nil
	for i := range int(stored.Children) {
		child, ok := readField(rest, depth+1)
		if !ok || fixed != nil && child.name != fixed[i].name {
			return nil, false
		}

		read.addMember(child)
	}

	return read, len(read.indexes) == len(read.children)
}
