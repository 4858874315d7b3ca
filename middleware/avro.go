package middleware

import (
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/avro"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/registry"
	"github.com/mqbridge/mqb/route"
)

func avroType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "avro",
			NewConfig: func() any { return new(avroConfig) },
			Capabilities: func(config any) route.MiddlewareCapabilities {
				c := config.(*avroConfig)
				declared := c.capabilities(c.SchemaFile != "")
				declared.Pure = c.side == route.Output // each decoder would repeat the warning about a union

				return declared
			},
			Input: true, Output: true, Yields: true,
		},
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			c := config.(*avroConfig)
			schema, err := c.parse(site.Spec.Access)
			if err != nil {
				return nil, err
			}

			return fixedSchemaStage{c.on(site.Spec), "avro", site.OnError, func(connectors.Claim) typed.Codec {
				codec := singleObjectCodec{Codec: schema.NewCodec(), fingerprint: schema.Fingerprint()}
				if c.SingleObject {
					codec.header = schema.AppendSingleObjectHeader(nil)
				}

				return codec
			}}, nil
		},
	}
}

type avroConfig struct {
	SchemaFile   string `yaml:"schema_file" names:"file" doc:"An .avsc file. Each node reads it when the route starts."`
	Schema       any    `yaml:"schema" template:"literal" doc:"The schema itself, as JSON text or YAML."`
	SingleObject bool   `yaml:"single_object" default:"false" doc:"Outputs: begin each message with the fingerprint of the schema (single-object encoding). Inputs read both forms."`

	fixedSchema
}

// Summary implements route.Summarizer.
func (*avroConfig) Summary() string {
	return "Decodes Avro payloads on an input and encodes them on an output, with one schema and no registry. Keys stay as they are. See [Avro as JSON](../formats.md#avro-and-protobuf-as-json)."
}

// Validate checks the configuration.
func (c *avroConfig) Validate(side route.Side) (errs []error) {
	c.side = side
	refuse := route.NewRefuser(&errs)
	refuse(c.Schema == nil && c.SchemaFile == "", "schema_file", "is required without schema", "for messages with a schema id, use schema_registry")
	refuse(c.Schema != nil && c.SchemaFile != "", "schema_file", "cannot be combined with schema", "remove one of them")
	refuse(c.SingleObject && side == route.Input, "single_object", "is only for outputs", "remove it: an input reads both forms")

	if len(errs) == 0 && c.Schema != nil {
		if _, err := c.parse(nil); err != nil {
			refuse(true, "schema", err.Error(), "")
		}
	}

	return errs
}

// CheckFiles implements route.FileChecker.
func (c *avroConfig) CheckFiles() error {
	_, err := c.parse(nil)
	return err
}

func (c *avroConfig) parse(rules *access.Rules) (*avro.Schema, error) {
	text, err := registry.ReadSchema(rules, c.Schema, c.SchemaFile)
	if err != nil {
		return nil, fmt.Errorf("schema_file: %w", err)
	}

	schema, err := avro.Parse(text)
	if err != nil && c.SchemaFile != "" {
		return nil, fmt.Errorf("schema_file: %s: %w", c.SchemaFile, err)
	}

	return schema, err
}

// singleObjectCodec also knows messages that begin with the fingerprint of their schema.
type singleObjectCodec struct {
	typed.Codec
	fingerprint uint64
	header      []byte // for Encode, may be empty
}

func (c singleObjectCodec) NoteBranches(to typed.Branches) { to.NoteFrom(c.Codec) }

func (c singleObjectCodec) UseBranches(from typed.Branches) { from.Apply(c.Codec) }

func (c singleObjectCodec) Decode(dst, data []byte) ([]byte, error) {
	fingerprint, rest, hasHeader := avro.CutSingleObjectHeader(data)
	if hasHeader && fingerprint == c.fingerprint {
		return c.Codec.Decode(dst, rest)
	}

	// A plain message that begins with the number -98 has the same first bytes.
	out, err := c.Codec.Decode(dst, data)
	if err != nil && hasHeader {
		err = fmt.Errorf("%w (the message seems to have another schema, with the fingerprint %016x)", err, fingerprint)
	}

	return out, err
}

func (c singleObjectCodec) Encode(dst, payload []byte, row message.Row) ([]byte, error) {
	out, err := c.Codec.Encode(append(dst, c.header...), payload, row)
	if err != nil {
		return dst, err
	}

	return out, nil
}
