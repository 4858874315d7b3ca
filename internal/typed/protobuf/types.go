package protobuf

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/message"
)

var scalarTypes = map[protoreflect.Kind]struct {
	wireType protowire.Type
	column   message.Column
}{
	protoreflect.BoolKind:     {protowire.VarintType, message.Column{Type: message.TypeBool}},
	protoreflect.Int32Kind:    {protowire.VarintType, message.Column{Type: message.TypeInt, Size: 32}},
	protoreflect.Sint32Kind:   {protowire.VarintType, message.Column{Type: message.TypeInt, Size: 32}},
	protoreflect.Uint32Kind:   {protowire.VarintType, message.Column{Type: message.TypeInt, Size: 32, Unsigned: true}},
	protoreflect.Int64Kind:    {protowire.VarintType, message.Column{Type: message.TypeInt, Size: 64}},
	protoreflect.Sint64Kind:   {protowire.VarintType, message.Column{Type: message.TypeInt, Size: 64}},
	protoreflect.Uint64Kind:   {protowire.VarintType, message.Column{Type: message.TypeInt, Size: 64, Unsigned: true}},
	protoreflect.Sfixed32Kind: {protowire.Fixed32Type, message.Column{Type: message.TypeInt, Size: 32}},
	protoreflect.Fixed32Kind:  {protowire.Fixed32Type, message.Column{Type: message.TypeInt, Size: 32, Unsigned: true}},
	protoreflect.FloatKind:    {protowire.Fixed32Type, message.Column{Type: message.TypeFloat, Size: 32}},
	protoreflect.Sfixed64Kind: {protowire.Fixed64Type, message.Column{Type: message.TypeInt, Size: 64}},
	protoreflect.Fixed64Kind:  {protowire.Fixed64Type, message.Column{Type: message.TypeInt, Size: 64, Unsigned: true}},
	protoreflect.DoubleKind:   {protowire.Fixed64Type, message.Column{Type: message.TypeFloat, Size: 64}},
	protoreflect.StringKind:   {protowire.BytesType, message.Column{Type: message.TypeText}},
	protoreflect.BytesKind:    {protowire.BytesType, message.Column{Type: message.TypeBytes, Spelling: message.SpellingBase64}},
	protoreflect.MessageKind:  {wireType: protowire.BytesType},
	protoreflect.GroupKind:    {wireType: protowire.StartGroupType},
	// An enum is text, since a newer writer may send a value that has no label yet.
	protoreflect.EnumKind: {protowire.VarintType, message.Column{Type: message.TypeText}},
}

// form says how a message looks in JSON.
type form uint8

const (
	formObject  form = iota
	formWrapper      // its only field
	formValue
	formAny
	formTimestamp
	formDuration
	formDate
	formTime
	formDecimal
)

// forms includes the fields, since a schema can bring other types with these names.
var forms = map[string]form{
	"google.protobuf.DoubleValue 1:double": formWrapper,
	"google.protobuf.FloatValue 1:float":   formWrapper,
	"google.protobuf.Int64Value 1:int64":   formWrapper,
	"google.protobuf.UInt64Value 1:uint64": formWrapper,
	"google.protobuf.Int32Value 1:int32":   formWrapper,
	"google.protobuf.UInt32Value 1:uint32": formWrapper,
	"google.protobuf.BoolValue 1:bool":     formWrapper,
	"google.protobuf.StringValue 1:string": formWrapper,
	"google.protobuf.BytesValue 1:bytes":   formWrapper,
	"google.protobuf.Struct 1:message*":    formWrapper,
	"google.protobuf.ListValue 1:message*": formWrapper,

	"google.protobuf.Value 1:enum 2:double 3:string 4:bool 5:message 6:message": formValue,

	"google.protobuf.Any 1:string 2:bytes":                  formAny,
	"google.protobuf.Timestamp 1:int64 2:int32":             formTimestamp,
	"google.protobuf.Duration 1:int64 2:int32":              formDuration,
	"google.type.Date 1:int32 2:int32 3:int32":              formDate,
	"google.type.TimeOfDay 1:int32 2:int32 3:int32 4:int32": formTime,
	"confluent.type.Decimal 1:bytes 2:uint32 3:int32":       formDecimal,
}

func formOf(descriptor protoreflect.MessageDescriptor) form {
	if descriptor.ExtensionRanges().Len() > 0 {
		return formObject
	}

	var signature strings.Builder
	signature.WriteString(string(descriptor.FullName()))
	for member := range all(descriptor.Fields()) {
		fmt.Fprintf(&signature, " %d:%s", member.Number(), member.Kind())
		if member.Cardinality() == protoreflect.Repeated {
			signature.WriteByte('*')
		}
	}

	return forms[signature.String()]
}

func columnOf(p *plan) message.Column {
	column := message.Column{Type: message.TypeJSON, Native: p.name}
	switch p.form {
	case formWrapper:
		if kind := p.descriptor.Fields().Get(0).Kind(); kind != protoreflect.MessageKind {
			column = scalarTypes[kind].column
			column.Native = p.name
		}
	case formTimestamp:
		column.Type, column.Scale = message.TypeInstant, 9
	case formDuration:
		column.Type, column.Scale = message.TypeInterval, 9
	case formTime:
		column.Type, column.Scale = message.TypeTime, 9
	case formDate:
		column.Type = message.TypeDate
	case formDecimal:
		column.Type = message.TypeDecimal
	}

	return column
}

// decimalDigits returns the parameters in the option confluent.field_meta, or zeros. inText has those of
// .proto text, while a serialized descriptor has them in its encoded options.
func decimalDigits(descriptor protoreflect.FieldDescriptor, inText map[string]string) (precision, scale int) {
	const fieldMeta, params, key, value = 1088, 2, 1, 2

	options, _ := proto.Marshal(descriptor.Options())
	found := map[string]string{"precision": inText["precision"], "scale": inText["scale"]}
	for _, entry := range contentsOf(slices.Concat(contentsOf(options, fieldMeta)...), params) {
		found[string(slices.Concat(contentsOf(entry, key)...))] = string(slices.Concat(contentsOf(entry, value)...))
	}

	precision, _ = strconv.Atoi(found["precision"])
	scale, err := strconv.Atoi(found["scale"])
	if err != nil || scale < 0 || scale > precision || precision > fields.MaxDecimalDigits {
		return 0, 0
	}

	return precision, scale
}

// contentsOf returns the length-delimited values of one field.
func contentsOf(data []byte, wanted protowire.Number) (contents [][]byte) {
	for at := 0; at < len(data); {
		number, value, next := readField(data, at)
		if next < 0 {
			break
		}

		if at = next; number == wanted && value.wireType == protowire.BytesType {
			contents = append(contents, data[value.start:value.end])
		}
	}

	return contents
}

type tableBuilder struct {
	parents []*plan
	columns int
}

func tableOf(root *plan) *message.Table {
	if root.form != formObject {
		return nil
	}

	builder := tableBuilder{columns: -len(root.fields)}

	return &message.Table{System: message.SystemProtobuf, Name: string(root.descriptor.Name()), Columns: builder.describeFields(root)}
}

func (b *tableBuilder) describeFields(parent *plan) []message.Column {
	b.parents, b.columns = append(b.parents, parent), b.columns+len(parent.fields)
	defer func() { b.parents = b.parents[:len(b.parents)-1] }()

	columns := make([]message.Column, len(parent.fields))
	for i, f := range parent.fields {
		columns[i] = b.describeField(f)
		columns[i].Name = f.name
	}

	return columns
}

func (b *tableBuilder) describeField(f *field) message.Column {
	if f.isMap {
		nested := &message.Nested{Kind: message.NestedMap, Key: b.describeValue(f.message.fields[0]), Element: b.describeValue(f.message.fields[1])}
		return message.Column{Type: message.TypeJSON, Nested: nested, Native: "map"}
	}

	value := b.describeValue(f)
	switch {
	case !f.isList:
		value.Nullable = value.Nullable || f.hasPresence && !f.isRequired
		return *value
	case value.Type == message.TypeJSON:
		return message.Column{Type: message.TypeJSON, Nested: &message.Nested{Kind: message.NestedList, Element: value}, Native: "repeated " + value.Native}
	}

	return message.Column{Type: message.TypeArray, Element: value, Native: "repeated " + value.Native}
}

func (b *tableBuilder) describeValue(f *field) *message.Column {
	column := f.column
	switch inner := f.message; {
	case inner == nil || len(inner.fields) == 0:
	case inner.form != formObject:
		column.Nullable = inner.form == formValue
	case !slices.Contains(b.parents, inner) && len(b.parents) <= fields.MaxNestedDepth && b.columns+len(inner.fields) <= fields.MaxNestedColumns:
		column.Nested = &message.Nested{Kind: message.NestedStruct, Fields: b.describeFields(inner)}
	}

	return &column
}
