package registry

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/avro"
	"github.com/mqbridge/mqb/internal/typed/jsonschema"
	"github.com/mqbridge/mqb/internal/typed/protobuf"
	"github.com/mqbridge/mqb/internal/typed/spell"
	"github.com/mqbridge/mqb/message"
)

// The types of schemas in the API. Old registries know only Avro, and refuse its name.
const (
	typeAvro     = ""
	typeProtobuf = "PROTOBUF"
	typeJSON     = "JSON"
)

// rootFile names a Protobuf schema in errors. No import has this name.
const rootFile = "(schema)"

// definition is a schema as the API takes it.
type definition struct {
	Text       string      `json:"schema"`
	Type       string      `json:"schemaType,omitempty"`
	References []Reference `json:"references,omitempty"`
}

// dependency is the text that a reference stands for.
type dependency struct{ name, text string }

// schema is a compiled definition. It never changes.
type schema struct {
	definition
	// One of these three is set.
	avro     *avro.Schema
	protobuf *protobuf.File
	json     *jsonschema.Schema
	// texts has the dependencies and the imported files by name.
	texts map[string]string
	size  int // of all texts
}

// compile takes the dependencies in an order in which each follows its own. readImport is nil for
// a schema from the registry.
func (c *Config) compile(source definition, dependencies []dependency, readImport func(name string) ([]byte, error)) (s *schema, err error) {
	s = &schema{definition: source, texts: map[string]string{}, size: len(source.Text)}
	for _, used := range dependencies {
		s.texts[used.name] = used.text
		s.size += len(used.text)
	}

	switch source.Type {
	case typeAvro, "AVRO":
		s.Type = typeAvro
		s.avro, err = avro.Parse(source.Text, lists.Map(dependencies, func(used dependency) string { return used.text })...)
	case typeJSON:
		s.json, err = jsonschema.Compile(source.Text, s.texts, c.ValidateJSON)
	case typeProtobuf:
		s.texts[rootFile] = source.Text
		s.protobuf, err = protobuf.Compile(rootFile, func(name string) ([]byte, error) {
			text, err := s.readText(name)
			if err != nil && readImport == nil && !protobuf.IsBuiltIn(name) {
				return nil, nil // as in Java, an import needs a reference only if its types are used
			}

			if err != nil && readImport != nil {
				if text, err = readImport(name); err == nil {
					s.texts[name] = string(text)
				}
			}

			return text, err
		})
	default:
		err = fmt.Errorf("the type %.40q is unknown", source.Type)
	}

	return s, err
}

func (s *schema) readText(name string) ([]byte, error) {
	if text, ok := s.texts[name]; ok {
		return []byte(text), nil
	}

	return nil, fs.ErrNotExist
}

// recordType is what one message holds: a whole schema, or one message of a Protobuf file.
type recordType struct {
	*schema
	message *protobuf.Message
}

// recordNamed returns the record with a name, or the first one for "".
func (s *schema) recordNamed(name string) (record recordType, err error) {
	record.schema = s
	if s.protobuf != nil {
		if record.message, err = s.protobuf.Message(name); err == nil && record.message.Indexes() == nil {
			err = fmt.Errorf("message %s is in an imported file (use that file as the schema)", name)
		}
	} else if own := record.name(); name != "" && own != "" && own != name {
		err = fmt.Errorf("message is %s, but the schema describes %s", name, own)
	}

	return record, err
}

func (r recordType) name() string {
	switch {
	case r.avro != nil:
		return r.avro.Name()
	case r.json != nil:
		return r.json.Title()
	}

	return r.message.Name()
}

func (r recordType) newCodec() typed.Codec {
	switch {
	case r.json != nil:
		return r.json
	case r.message != nil:
		return r.message.NewCodec()
	case r.avro.IsBytes():
		return bareBytes{r.avro.NewCodec()}
	}

	return r.avro.NewCodec()
}

// newCodecFor returns a codec that decodes records of r into the form of a reader's schema.
func (r recordType) newCodecFor(reader *schema, messageName string) (typed.Codec, error) {
	switch {
	case r.Type != reader.Type:
		return nil, errors.New("they are of different types")
	case r.json != nil:
		return reader.json.Reading(r.json)
	case r.avro != nil && r.avro.IsBytes():
		if !reader.avro.IsBytes() {
			return nil, errors.New("only one of them is bytes")
		}

		return r.newCodec(), nil
	case r.avro != nil:
		return avro.NewResolvingCodec(r.avro, reader.avro)
	}

	if messageName == "" {
		messageName = r.name()
	}

	wanted, err := reader.protobuf.Message(messageName)
	if err != nil {
		return nil, err
	}

	if wanted.Name() != r.name() {
		return nil, fmt.Errorf("the message is %s, not %s", r.name(), wanted.Name())
	}

	codec := wanted.NewCodec()
	codec.OnUnknownField = func(string, int32) error { return nil } // the reader's schema chooses the fields

	return codec, nil
}

// bareBytes is the Avro schema "bytes", which Confluent's serializers write without a length.
type bareBytes struct{ typed.Codec }

func (b bareBytes) SetTolerance(tolerance typed.Tolerance) { tolerance.Apply(b.Codec) }

func (bareBytes) Decode(dst, data []byte) ([]byte, error) { return spell.Base64(dst, data), nil }

func (b bareBytes) Encode(dst, payload []byte, row message.Row) ([]byte, error) {
	out, err := b.Codec.Encode(dst, payload, row)
	if err != nil {
		return dst, err
	}

	_, size := binary.Varint(out[len(dst):])
	return append(out[:len(dst)], out[len(dst)+size:]...), nil
}
