package grpc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/jhump/protoreflect/v2/grpcreflect"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // the codec of reflection
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/security/access"
)

// method is a method of a service, with the JSON form of its messages.
type method struct {
	protoreflect.MethodDescriptor
	path  string
	types *dynamicpb.Types // for messages within google.protobuf.Any
}

// describedMethod returns the method from the descriptors of the configuration.
func (c *Config) describedMethod(rules *access.Rules) (*method, error) {
	encoded := bytesOf(c.DescriptorSetBytes)
	if c.DescriptorSetBytes == nil {
		var err error
		if encoded, err = rules.ReadFile(c.DescriptorSetPath); err != nil {
			return nil, connectors.Permanent(fmt.Errorf("descriptor_set_path: %w", err), "")
		}
	}

	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(encoded, &set); err != nil {
		return nil, connectors.Permanent(fmt.Errorf("read the descriptor set: %w", err), "make it with protoc --include_imports --descriptor_set_out")
	}

	files, err := protodesc.NewFiles(&set)
	if err != nil {
		return nil, connectors.Permanent(fmt.Errorf("read the descriptor set: %w", err), "make it with protoc --include_imports")
	}

	return c.findMethod(files)
}

// method returns the method that a client calls.
func (c *client) method(ctx context.Context) (*method, error) {
	if !c.config.Reflection {
		found, err := c.config.describedMethod(c.spec.Access)
		if err != nil {
			return nil, fmt.Errorf("route %s: grpc: %w", c.spec.Name, err)
		}

		return found, nil
	}

	ctx, cancel := limited(c.withHeader(ctx), cmp.Or(c.config.requestTimeout(), c.config.connectTimeout()), errNoAnswer)
	defer cancel()
	server := grpcreflect.NewClientAuto(ctx, reflectionConn{c.conn})
	defer server.Reset()
	file, err := server.FileContainingSymbol(protoreflect.FullName(c.config.ServiceName))
	if err != nil {
		failed := c.callError(ctx, "", fmt.Errorf("ask for the service %s: %w", c.config.ServiceName, err))
		if grpcreflect.IsElementNotFoundError(err) {
			return nil, &connectors.Error{Class: connectors.ClassRetryable, Err: failed, Hint: "check service_name"}
		}

		return nil, failed
	}

	files := new(protoregistry.Files)
	if err := registerFile(files, file); err != nil {
		return nil, connectors.Permanent(fmt.Errorf("route %s: grpc: the server describes %s wrongly: %w", c.spec.Name, c.config.ServiceName, err), "use descriptor_set_path")
	}

	found, err := c.config.findMethod(files)
	if err != nil {
		return nil, fmt.Errorf("route %s: grpc: %w", c.spec.Name, err)
	}

	return found, nil
}

// registerFile registers a file and its imports.
func registerFile(files *protoregistry.Files, file protoreflect.FileDescriptor) error {
	if _, err := files.FindFileByPath(file.Path()); err == nil {
		return nil
	}

	imports := file.Imports()
	for i := range imports.Len() {
		if err := registerFile(files, imports.Get(i).FileDescriptor); err != nil {
			return err
		}
	}

	return files.RegisterFile(file)
}

func (c *Config) findMethod(files *protoregistry.Files) (*method, error) {
	found, err := files.FindDescriptorByName(protoreflect.FullName(c.ServiceName))
	service, ok := found.(protoreflect.ServiceDescriptor)
	if err != nil || !ok {
		return nil, connectors.Permanent(fmt.Errorf("the descriptors have no service %s", c.ServiceName), "check service_name, with its package")
	}

	descriptor := service.Methods().ByName(protoreflect.Name(c.MethodName))
	if descriptor == nil {
		return nil, connectors.Permanent(fmt.Errorf("the service %s has no method %s", c.ServiceName, c.MethodName), "check method_name")
	}

	return &method{descriptor, c.methodPath(), dynamicpb.NewTypes(files)}, nil
}

func (c *Config) methodPath() string { return "/" + c.ServiceName + "/" + c.MethodName }

// encode returns the protobuf form of JSON.
func (m *method) encode(kind protoreflect.MessageDescriptor, text []byte) ([]byte, error) {
	decoded := dynamicpb.NewMessage(kind)
	if err := (protojson.UnmarshalOptions{Resolver: m.types}).Unmarshal(text, decoded); err != nil {
		return nil, &connectors.Error{Class: connectors.ClassData, Err: fmt.Errorf("not a %s in JSON: %w", kind.FullName(), err)}
	}

	return proto.Marshal(decoded)
}

// decode returns the JSON form of an encoded message.
func (m *method) decode(kind protoreflect.MessageDescriptor, encoded []byte) (_ []byte, err error) {
	// The library panics if the key of a map entry repeats with another wire type, also inside an Any.
	defer func() {
		if cause := recover(); cause != nil {
			err = &connectors.Error{Class: connectors.ClassData, Err: fmt.Errorf("not a %s: %v", kind.FullName(), cause)}
		}
	}()

	decoded := dynamicpb.NewMessage(kind)
	if err := (proto.UnmarshalOptions{Resolver: m.types}).Unmarshal(encoded, decoded); err != nil {
		return nil, &connectors.Error{Class: connectors.ClassData, Err: fmt.Errorf("not a %s: %w", kind.FullName(), err)}
	}

	text, err := (protojson.MarshalOptions{Resolver: m.types}).Marshal(decoded)
	if err != nil {
		return nil, &connectors.Error{Class: connectors.ClassData, Err: fmt.Errorf("a %s has no JSON form: %w", kind.FullName(), err)}
	}

	// protojson varies its spaces from build to build.
	var compact bytes.Buffer
	compact.Grow(len(text))
	err = json.Compact(&compact, text)
	return compact.Bytes(), err
}

// reflectionConn is a connection for generated code, which needs a different codec from our calls.
type reflectionConn struct{ grpc.ClientConnInterface }

// NewStream implements grpc.ClientConnInterface.
func (c reflectionConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, path string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.ClientConnInterface.NewStream(ctx, desc, path, append(options, grpc.ForceCodecV2(encoding.GetCodecV2("proto")))...)
}
