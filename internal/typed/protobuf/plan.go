package protobuf

import (
	"cmp"
	"encoding/json"
	"iter"
	"slices"

	"github.com/bufbuild/protocompile/linker"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/spell"
	"github.com/mqbridge/mqb/message"
)

// plan is a compiled type of message. Recursive types form cycles.
type plan struct {
	descriptor protoreflect.MessageDescriptor
	name       string
	form       form
	column     message.Column // without Nested
	fields     []*field       // as declared, and then the extensions
	byNumber   []*field
	indexes    map[string]int // by name and by JSON name
	oneofs     int
}

type field struct {
	name     string
	prefix   string // such as `,"name":`
	index    int
	number   protowire.Number
	kind     protoreflect.Kind
	wireType protowire.Type
	oneof    int // its index, or -1

	isList, isMap, isPacked, isRequired, hasPresence bool
	// unsetJSON is the value of an unset field without presence, or "" for zero.
	unsetJSON string

	message *plan // for a map, that of its entries
	enum    *enum
	column  message.Column // of one value, without Nested
}

type enum struct {
	names    map[int32]string // as JSON
	numbers  map[string]int32
	isClosed bool
}

// find returns nil for an unknown number.
func (p *plan) find(number protowire.Number) *field {
	if i := int(number) - 1; i < len(p.byNumber) && p.byNumber[i].number == number {
		return p.byNumber[i]
	}

	i, ok := slices.BinarySearchFunc(p.byNumber, number, func(f *field, wanted protowire.Number) int { return cmp.Compare(f.number, wanted) })
	if !ok {
		return nil
	}

	return p.byNumber[i]
}

func (f *field) isPackable() bool {
	return f.isList && f.wireType != protowire.BytesType && f.wireType != protowire.StartGroupType
}

// all iterates over one of the lists of protoreflect.
func all[T any](list interface {
	Len() int
	Get(int) T
}) iter.Seq[T] {
	return func(yield func(T) bool) {
		for i := range list.Len() {
			if !yield(list.Get(i)) {
				return
			}
		}
	}
}

type planner struct {
	plans     map[string]*plan
	enums     map[protoreflect.FullName]*enum
	isPlanned map[string]bool // by path
	params    fieldParams
}

// planFiles compiles all messages, since an Any may hold each of them, or a well-known type.
func planFiles(files linker.Files, params fieldParams) map[string]*plan {
	p := planner{plans: map[string]*plan{}, enums: map[protoreflect.FullName]*enum{}, isPlanned: map[string]bool{}, params: params}
	for _, file := range files {
		p.addFile(file)
	}

	for _, name := range []string{"duration", "empty", "field_mask", "struct", "timestamp", "wrappers"} {
		if found, err := standardFiles.FindFileByPath("google/protobuf/" + name + ".proto"); err == nil {
			p.addFile(found.Desc)
		}
	}

	for _, compiled := range p.plans {
		compiled.byNumber = slices.SortedFunc(slices.Values(compiled.fields), func(a, b *field) int { return cmp.Compare(a.number, b.number) })
	}

	return p.plans
}

func (p *planner) addFile(file protoreflect.FileDescriptor) {
	if p.isPlanned[file.Path()] {
		return
	}

	p.isPlanned[file.Path()] = true
	for imported := range all(file.Imports()) {
		p.addFile(imported.FileDescriptor)
	}

	p.addScope(file.Messages(), file.Extensions())
}

func (p *planner) addScope(messages protoreflect.MessageDescriptors, extensions protoreflect.ExtensionDescriptors) {
	for descriptor := range all(messages) {
		p.planMessage(descriptor)
		p.addScope(descriptor.Messages(), descriptor.Extensions())
	}

	for extension := range all(extensions) {
		p.addField(p.planMessage(extension.ContainingMessage()), extension, "["+string(extension.FullName())+"]")
	}
}

func (p *planner) planMessage(descriptor protoreflect.MessageDescriptor) *plan {
	name := string(descriptor.FullName())
	if known := p.plans[name]; known != nil {
		return known
	}

	compiled := &plan{descriptor: descriptor, name: name, form: formOf(descriptor), indexes: map[string]int{}, oneofs: descriptor.Oneofs().Len()}
	p.plans[name], compiled.column = compiled, columnOf(compiled)
	for member := range all(descriptor.Fields()) {
		if _, isTaken := compiled.indexes[member.JSONName()]; !isTaken && member.JSONName() != "" {
			compiled.indexes[member.JSONName()] = len(compiled.fields)
		}

		p.addField(compiled, member, string(member.Name()))
	}

	return compiled
}

func (p *planner) addField(parent *plan, descriptor protoreflect.FieldDescriptor, name string) {
	scalar := scalarTypes[descriptor.Kind()]
	f := &field{
		name: name, prefix: quote(name) + ":", index: len(parent.fields), number: descriptor.Number(), oneof: -1,
		kind: descriptor.Kind(), wireType: scalar.wireType, column: scalar.column,
		isList: descriptor.IsList(), isMap: descriptor.IsMap(), isPacked: descriptor.IsPacked(),
		isRequired: descriptor.Cardinality() == protoreflect.Required, hasPresence: descriptor.HasPresence(),
	}
	f.column.Native = f.kind.String()
	parent.fields, parent.indexes[name] = append(parent.fields, f), f.index

	if f.index > 0 {
		f.prefix = "," + f.prefix
	}

	if oneof := descriptor.ContainingOneof(); oneof != nil {
		f.oneof = oneof.Index()
	}

	switch f.kind {
	case protoreflect.EnumKind:
		f.enum, f.column.Native = p.planEnum(descriptor.Enum()), "enum "+string(descriptor.Enum().FullName())
	case protoreflect.MessageKind, protoreflect.GroupKind:
		f.message = p.planMessage(descriptor.Message())
		if f.column = f.message.column; f.message.form == formDecimal {
			f.column.Size, f.column.Scale = decimalDigits(descriptor, p.params[descriptor.FullName()])
		}
	}

	f.unsetJSON = unsetJSONOf(descriptor)
}

// unsetJSONOf returns the default that Java allows in proto3: a declared one, or the first value of an enum.
// Its writers leave that value out, instead of zero.
func unsetJSONOf(descriptor protoreflect.FieldDescriptor) string {
	switch labels := descriptor.Enum(); {
	case descriptor.HasPresence():
	case labels != nil && descriptor.HasDefault():
		return quote(string(descriptor.DefaultEnumValue().Name()))
	case labels != nil && labels.Values().Get(0).Number() != 0:
		return quote(string(labels.Values().Get(0).Name()))
	case descriptor.HasDefault():
		text, err := json.Marshal(descriptor.Default().Interface())
		if err != nil { // NaN or infinite
			text = spell.Float64(nil, descriptor.Default().Float())
		}

		return string(text)
	}

	return ""
}

func (p *planner) planEnum(descriptor protoreflect.EnumDescriptor) *enum {
	if known := p.enums[descriptor.FullName()]; known != nil {
		return known
	}

	compiled := &enum{names: map[int32]string{}, numbers: map[string]int32{}, isClosed: descriptor.IsClosed()}
	p.enums[descriptor.FullName()] = compiled
	for value := range all(descriptor.Values()) {
		name, number := string(value.Name()), int32(value.Number())
		compiled.numbers[name], compiled.names[number] = number, cmp.Or(compiled.names[number], quote(name))
	}

	return compiled
}

func quote(text string) string { return string(jsontext.AppendString(nil, []byte(text))) }
