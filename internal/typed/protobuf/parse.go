package protobuf

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"

	"github.com/bufbuild/protocompile/ast"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// unmarshalWhole reports whether content is a message of that type, without other fields.
func unmarshalWhole(content []byte, target proto.Message) bool {
	return proto.UnmarshalOptions{RecursionLimit: maxBrackets}.Unmarshal(content, target) == nil && len(target.ProtoReflect().GetUnknown()) == 0
}

var commentOrString = regexp.MustCompile(`//[^\n]*|(?s:/\*.*?\*/)|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'`)

func parseText(path string, text []byte) (_ *ast.FileNode, err error) {
	defer func() {
		if cause := recover(); cause != nil { // it may still be a descriptor
			err = fmt.Errorf("%s is not .proto text: %v", path, cause)
		}
	}()

	// The library follows nested options recursively, and nobody can recover from a full stack.
	depth, code := 0, commentOrString.ReplaceAll(text, []byte(" "))
	for _, letter := range code {
		switch letter {
		case '{', '[', '<':
			if depth++; depth > maxBrackets {
				return nil, fmt.Errorf("%s has more than %d levels of brackets", path, maxBrackets)
			}
		case '}', ']', '>':
			depth = max(depth-1, 0)
		}
	}

	for word := range bytes.FieldsFuncSeq(code, func(letter rune) bool { return letter <= ' ' || strings.ContainsRune("=:;,{}", letter) }) {
		if len(word) > maxNameBytes {
			return nil, fmt.Errorf("%s %w", path, errLongName)
		}
	}

	return parser.Parse(path, bytes.NewReader(text), reporter.NewHandler(nil))
}

// sourceOfDescriptor checks and completes a descriptor, which the library does only for text.
func sourceOfDescriptor(file *descriptorpb.FileDescriptorProto) (*source, error) {
	if err := checkNames(file); err != nil {
		return nil, err
	}

	checked, err := protodesc.FileOptions{AllowUnresolvable: true}.New(file, nil)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file.GetName(), err)
	}

	completeFields(file.MessageType, checked.Messages())

	return &source{parsed: parser.ResultWithoutAST(file), declaresMapEntries: true}, nil
}

// completeFields adds what generated code leaves out of its descriptors.
func completeFields(messages []*descriptorpb.DescriptorProto, checked protoreflect.MessageDescriptors) {
	for i, declared := range messages {
		for j, member := range declared.Field {
			member.JsonName, member.Label = new(checked.Get(i).Fields().Get(j).JSONName()), new(member.GetLabel())
		}

		completeFields(declared.NestedType, checked.Get(i).Messages())
	}
}

var errLongName = fmt.Errorf("has a full name of more than %d bytes", maxNameBytes)

// checkNames limits the full names of types, since each of their members gets a copy.
func checkNames(file *descriptorpb.FileDescriptorProto) error {
	longest := longestNameIn(file.GetMessageType(), file.GetEnumType())
	for _, service := range file.GetService() {
		longest = max(longest, 1+len(service.GetName()))
	}

	if len(file.GetPackage())+longest > maxNameBytes {
		return fmt.Errorf("%s %w", file.GetName(), errLongName)
	}

	return nil
}

func longestNameIn(messages []*descriptorpb.DescriptorProto, enums []*descriptorpb.EnumDescriptorProto) (longest int) {
	for _, enum := range enums {
		longest = max(longest, 1+len(enum.GetName()))
	}

	for _, nested := range messages {
		longest = max(longest, 1+len(nested.GetName())+longestNameIn(nested.NestedType, nested.EnumType))
	}

	return longest
}
