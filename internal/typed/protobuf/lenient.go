package protobuf

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/ast"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// onlyInProtoc matches the library's complaints about rules that Confluent's Java client doesn't have.
var onlyInProtoc = regexp.MustCompile(`was already imported|map_entry option should|use allow_alias option|no values are aliases|` +
	`default values are not allowed|first value of enum|using a reserved name|is in reserved range`)

// sourceOfText accepts what Confluent's Java client accepts. It adds the file's fields to params.
func sourceOfText(tree *ast.FileNode, params fieldParams) (_ *source, imports []string, _ error) {
	parsed, err := parser.ResultFromAST(tree, true, reporter.NewHandler(reporter.NewReporter(func(err reporter.ErrorWithPos) error {
		if onlyInProtoc.MatchString(err.Unwrap().Error()) {
			return nil
		}

		return err
	}, nil)))
	if err != nil && !errors.Is(err, reporter.ErrInvalidSource) {
		return nil, nil, err
	}

	file := parsed.FileDescriptorProto()
	if err := checkNames(file); err != nil {
		return nil, nil, err
	}

	if file.Service = nil; file.Options != nil {
		keepOptions(&file.Options.UninterpretedOption)
	}

	result := &source{parsed: parsed, enumNames: map[*descriptorpb.EnumValueDescriptorProto]string{}}

	return result, file.Dependency, walk.DescriptorProtos(file, func(name protoreflect.FullName, element proto.Message) error {
		if member, ok := element.(*descriptorpb.FieldDescriptorProto); ok && member.Options != nil {
			params[name] = paramsOfText(parsed, member)
			keepOptions(&member.Options.UninterpretedOption, "packed", "json_name", "default")
		}

		result.relax(element)
		return nil
	})
}

// keepOptions leaves only features and the named options. Others don't change a value, and Java's client
// needs no import for them.
func keepOptions(options *[]*descriptorpb.UninterpretedOption, names ...string) {
	*options = slices.DeleteFunc(*options, func(option *descriptorpb.UninterpretedOption) bool {
		name := option.Name[0].GetNamePart()
		return name != "features" && !slices.Contains(names, name) || slices.ContainsFunc(option.Name, (*descriptorpb.UninterpretedOption_NamePart).GetIsExtension)
	})
}

func (s *source) relax(element proto.Message) {
	switch element := element.(type) {
	case *descriptorpb.OneofDescriptorProto:
		element.Options = nil
	case *descriptorpb.EnumDescriptorProto:
		if element.Options != nil {
			keepOptions(&element.Options.UninterpretedOption)
		}

		// In Java, two enums of one scope may have values with the same name.
		for _, value := range element.Value {
			s.enumNames[value] = value.GetName()
			value.Name, value.Options = new(element.GetName()+"."+value.GetName()), nil
		}
	case *descriptorpb.DescriptorProto:
		for _, numbers := range element.ExtensionRange {
			numbers.Options = nil
		}

		if element.Options == nil {
			return
		}

		options := &element.Options.UninterpretedOption
		keepOptions(options, "map_entry")
		for _, option := range *options {
			s.declaresMapEntries = s.declaresMapEntries || option.Name[0].GetNamePart() == "map_entry"
		}

		if !canBeMapEntry(element) {
			keepOptions(options) // its field stays a list of records
		}
	}
}

func canBeMapEntry(entry *descriptorpb.DescriptorProto) bool {
	for i, member := range entry.Field {
		if int(member.GetNumber()) != i+1 || member.GetLabel() != descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL {
			return false
		}
	}

	if len(entry.Field) != 2 || len(entry.ExtensionRange)+len(entry.OneofDecl) > 0 || entry.Field[0].TypeName != nil {
		return false
	}

	key := protoreflect.Kind(entry.Field[0].GetType())
	return key != protoreflect.FloatKind && key != protoreflect.DoubleKind && key != protoreflect.BytesKind
}

// fieldParams has the parameters of the option confluent.field_meta, by the full name of their field.
type fieldParams map[protoreflect.FullName]map[string]string

func paramsOfText(parsed parser.Result, member *descriptorpb.FieldDescriptorProto) map[string]string {
	params := map[string]string{}
	visitor := &ast.SimpleVisitor{DoVisitMessageLiteralNode: func(literal *ast.MessageLiteralNode) error {
		entry := map[string]string{}
		for _, part := range literal.Elements {
			entry[part.Name.Value()], _ = part.Val.Value().(string)
		}

		params[entry["key"]] = entry["value"]
		return nil
	}}

	for _, option := range member.Options.UninterpretedOption {
		if strings.HasSuffix(".confluent.field_meta", "."+strings.TrimPrefix(option.Name[0].GetNamePart(), ".")) {
			_ = ast.Walk(parsed.OptionNode(option), visitor) // the visitor never fails
		}
	}

	return params
}
