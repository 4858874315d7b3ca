package avro

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/message"
)

// connectType has what Kafka Connect's converter notes about a type.
type connectType struct {
	Type       string         `json:"type"`
	Name       string         `json:"name,omitempty"`
	Parameters map[string]any `json:"parameters,omitempty"`
}

var connectBases = [kindUnion + 1]string{
	kindNull: "string", kindBoolean: "boolean", kindInt: "int32", kindLong: "int64", kindFloat: "float", kindDouble: "double", kindBytes: "bytes",
	kindString: "string", kindFixed: "bytes", kindEnum: "string", kindArray: "array", kindMap: "map", kindRecord: "struct", kindUnion: "struct",
}

func connectTypeOf(base kind, properties map[string]any) connectType {
	narrowed, _ := properties["connect.type"].(string)
	name, _ := properties["connect.name"].(string)
	parameters, _ := properties["connect.parameters"].(map[string]any)

	return connectType{cmp.Or(narrowed, connectBases[base]), name, parameters}
}

// connectSchema is a schema as Kafka Connect's JsonConverter writes it.
type connectSchema struct {
	connectType
	Optional bool            `json:"optional,omitempty"`
	Items    *connectSchema  `json:"items,omitempty"`
	Default  json.RawMessage `json:"default,omitempty"`
	Field    string          `json:"field,omitempty"`
}

var errNoConnectName = errors.New("it has no connect.name, so dates and times look like numbers (use Kafka Connect's AvroConverter with connect.meta.data=true)")

// NewEventCodec returns a codec that decodes Debezium's messages into the JSON of Kafka Connect: the schema
// of the row, and a payload without logical types. So both converters share one reader of Debezium's types.
func (s *Schema) NewEventCodec() (typed.Codec, error) {
	root := s.root.withoutNull()
	if root.connect.Name == "" {
		return nil, errNoConnectName
	}

	var columns []field
	if at, ok := root.indexes["after"]; ok && root.base == kindRecord {
		columns = root.fields[at].node.withoutNull().fields
	}

	plain, row := plainTypes{}, []byte{}
	for i, column := range columns {
		described := describeForConnect(column.node)
		described.Field = column.name
		if column.hasDefault {
			described.Default, _, _ = new(decoder).decode(nil, column.encodedDefault, plain.of(column.node), maxSchemaBytes)
		}

		text, err := json.Marshal(described)
		if err != nil {
			return nil, fields.InField(column.name, err)
		}

		if i > 0 {
			row = append(row, ',')
		}

		if row = append(row, text...); len(row) > maxSchemaBytes {
			return nil, fmt.Errorf("its columns expand to more than %d MiB", maxSchemaBytes>>20)
		}
	}

	head := fmt.Sprintf(`{"schema":{"type":"struct","fields":[{"type":"struct","fields":[%s],"field":"after"}]},"payload":`, row)
	return eventCodec{&messageCodec{schema: s, plan: plain.of(s.root)}, head}, nil
}

// describeForConnect leaves out the inside of records, which Debezium's names imply.
func describeForConnect(declared *node) *connectSchema {
	n := declared.withoutNull()
	described := &connectSchema{connectType: n.connect, Optional: declared.isNullable()}
	if n.kind != n.base || n.column.HasUnit() { // a logical type must never pass for its base type
		described.Name = cmp.Or(described.Name, n.column.Native)
	}

	if n.base == kindArray {
		described.Items = describeForConnect(n.element)
	}

	return described
}

// plainTypes has copies of types without their logical types.
type plainTypes map[*node]*node

func (p plainTypes) of(n *node) *node {
	if known := p[n]; known != nil || n == nil {
		return known
	}

	plain := new(*n)
	p[n] = plain
	plain.kind, plain.element, plain.notedBranches = n.base, p.of(n.element), nil
	plain.fields, plain.branches = slices.Clone(n.fields), slices.Clone(n.branches)

	for i := range plain.fields {
		plain.fields[i].node = p.of(n.fields[i].node)
	}

	for i := range plain.branches {
		plain.branches[i] = p.of(n.branches[i])
	}

	return plain
}

type eventCodec struct {
	typed.Codec
	head string
}

func (eventCodec) Table() *message.Table { return nil }

func (c eventCodec) Decode(dst, data []byte) ([]byte, error) {
	out, err := c.Codec.Decode(append(dst, c.head...), data)
	if err != nil {
		return dst, err
	}

	return append(out, '}'), nil
}
