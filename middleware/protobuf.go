package middleware

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/protobuf"
	"github.com/mqbridge/mqb/middleware/internal/registry"
	"github.com/mqbridge/mqb/route"
)

func protobufType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:         "protobuf",
			NewConfig:    func() any { return new(protobufConfig) },
			Capabilities: func(config any) route.MiddlewareCapabilities { return config.(*protobufConfig).capabilities(true) },
			Input:        true, Output: true, Yields: true,
		},
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			c := config.(*protobufConfig)
			chosen, err := c.compile(site.Spec.Access)
			if err != nil {
				return nil, err
			}

			return fixedSchemaStage{c.on(site.Spec), "protobuf", site.OnError, func(claim connectors.Claim) typed.Codec {
				codec := chosen.NewCodec()
				if codec.OnUnknownField = refuseUnknownField; c.skipsUnknown() {
					codec.OnUnknownField = countUnknownFields(claim.Dropped)
				}

				return codec
			}}, nil
		},
	}
}

type protobufConfig struct {
	SchemaFile    string   `yaml:"schema_file" names:"file" required:"true" doc:"A .proto file, or a descriptor set. Each node reads it when the route starts."`
	Message       string   `yaml:"message" doc:"The name of the message. It is required if the file has several."`
	ImportPaths   []string `yaml:"import_paths" names:"file" scalar:"true" doc:"The directories of imports, besides that of schema_file. Google's well-known types are built in."`
	UnknownFields string   `yaml:"unknown_fields" default:"fail" enum:"fail|skip" doc:"Inputs: if a message has a field that the file lacks. fail: the route's on_error applies. skip: leave the field out and count it."`

	fixedSchema
}

// Summary implements route.Summarizer.
func (*protobufConfig) Summary() string {
	return "Decodes Protobuf payloads on an input and encodes them on an output, with a `.proto` file and no registry. Keys stay as they are. See [Protobuf as JSON](../formats.md#avro-and-protobuf-as-json)."
}

func (c *protobufConfig) skipsUnknown() bool { return c.UnknownFields == "skip" }

// Validate checks the configuration.
func (c *protobufConfig) Validate(side route.Side) (errs []error) {
	c.side = side
	route.NewRefuser(&errs)(c.skipsUnknown() && side == route.Output, "unknown_fields", "is only for inputs", "remove other fields in an earlier step")

	return errs
}

// CheckFiles implements route.FileChecker.
func (c *protobufConfig) CheckFiles() error {
	_, err := c.compile(nil)
	return err
}

func (c *protobufConfig) compile(rules *access.Rules) (*protobuf.Message, error) {
	text, err := rules.ReadFile(c.SchemaFile)
	if err != nil {
		return nil, fmt.Errorf("schema_file: %w", err)
	}

	root := filepath.ToSlash(c.SchemaFile)
	file, err := protobuf.Compile(root, func(name string) ([]byte, error) {
		if name == root {
			return text, nil
		}

		return registry.ReadImport(rules, c.SchemaFile, c.ImportPaths, name)
	})
	if err != nil {
		// A missing import is a mistake, while fs.ErrNotExist would mean that only the nodes have the schema.
		return nil, errors.New("schema_file: " + err.Error())
	}

	// The bytes of one message often decode as another, so the first isn't a safe default.
	if names := file.MessageNames(); c.Message == "" && len(names) > 1 {
		return nil, fmt.Errorf("message: is required, because %s has several (one of %s)", c.SchemaFile, strings.Join(names, ", "))
	}

	chosen, err := file.Message(c.Message)
	if err != nil {
		return nil, fmt.Errorf("message: %w", err)
	}

	return chosen, nil
}

func refuseUnknownField(messageName string, number int32) error {
	return cause.Blame(cause.Setup, fmt.Errorf("%s has no field %d (%s)", messageName, number, remedy.FieldUnknown()))
}

// maxUnknownFields bounds the counters of a worker, since the input chooses the numbers.
const maxUnknownFields = 1000

func countUnknownFields(dropped *connectors.DroppedFields) func(string, int32) error {
	type unknownField struct {
		messageName string
		number      int32
	}

	counters := map[unknownField]*atomic.Int64{}
	return func(messageName string, number int32) error {
		field := unknownField{messageName, number}
		if counters[field] == nil {
			if len(counters) == maxUnknownFields {
				clear(counters)
			}

			counters[field] = dropped.CounterAt(connectors.DropSite{IsIntended: true}, fmt.Sprint(messageName, ".", number))
		}

		counters[field].Add(1)
		return nil
	}
}
