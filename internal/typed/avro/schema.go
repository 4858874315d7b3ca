package avro

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	library "github.com/twmb/avro"

	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/message"
)

const (
	// maxSchemaBytes limits a schema together with its references.
	maxSchemaBytes = 4 << 20
	// maxSchemaValues counts strings, objects and arrays, each of which costs the parser up to 2 KiB.
	maxSchemaValues = 100_000
	maxSchemaMemory = 512 << 20
	maxNameBytes    = 1000
	// maxMessageBytes limits the result of decoding or encoding one message.
	maxMessageBytes = 64 << 20
	maxDepth        = jsontext.MaxDepth
	// maxEmptyItems limits a block of items that take no bytes, such as nulls.
	maxEmptyItems = 1 << 20
)

// Schema is a compiled schema. It never changes, so goroutines may share it.
type Schema struct {
	root        *node
	text        string
	table       *message.Table
	fingerprint uint64
}

// Registries and old files are full of invalid defaults, such as null for a string. The library refuses
// those schemas, although their data is fine. So it sees defaults under another key, and we check them.
const hiddenDefault = "mqb.hidden.default"

// schemaBudget counts a schema together with its references.
type schemaBudget struct {
	maxMemory                          int64
	bytes, values, commas, longestName int
}

// memory estimates what compiling allocates. The factors are measured. Commas stand for numbers, and each
// use of a type copies its namespace.
func (b *schemaBudget) memory() int64 {
	return 32*int64(b.bytes) + 400*int64(b.commas) + int64(b.values)*int64(2000+12*b.longestName)
}

// prepare hides the defaults. It also limits names, since each type gets a copy of its namespace.
func (b *schemaBudget) prepare(text []byte) (string, error) {
	if b.bytes += len(text); b.bytes > maxSchemaBytes {
		return "", fmt.Errorf("it is larger than %d MiB", maxSchemaBytes>>20)
	}

	if at, problem := jsontext.Check(text); problem != jsontext.OK {
		return "", fmt.Errorf("it is not JSON: %s at byte %d", problem, at)
	}

	b.values += bytes.Count(text, []byte("{")) + bytes.Count(text, []byte("["))
	b.commas += bytes.Count(text, []byte(","))

	var key []byte
	out := make([]byte, 0, len(text))
	for start := bytes.IndexByte(text, '"'); start >= 0; start = bytes.IndexByte(text, '"') {
		end, _ := jsontext.SkipString(text, start)
		quoted := text[start:end]

		if bytes.HasPrefix(text[jsontext.SkipSpace(text, end):], []byte(":")) {
			if key, _, _ = jsontext.AppendContent(key[:0], quoted, 0); string(key) == "default" {
				quoted = []byte(quote(hiddenDefault))
			}
		} else if b.values++; string(key) == "name" || string(key) == "namespace" {
			if b.longestName = max(b.longestName, len(quoted)-len(`""`)); b.longestName > maxNameBytes {
				return "", fmt.Errorf(`the name %.40s…" is longer than %d bytes`, quoted, maxNameBytes)
			}
		}

		out, text = append(append(out, text[:start]...), quoted...), text[end:]
	}

	if b.values > maxSchemaValues {
		return "", fmt.Errorf("it has more than %d strings, objects and arrays", maxSchemaValues)
	}

	switch memory := b.memory(); {
	case memory > maxSchemaMemory:
		return "", fmt.Errorf("compiling it would take more than %d MiB", maxSchemaMemory>>20)
	case memory > b.maxMemory:
		return "", fmt.Errorf("%w: about %d MiB", ErrMemoryLimit, memory>>20)
	}

	return string(append(out, text...)), nil
}

// Parse compiles a schema. The references define the named types that it uses, dependencies first.
func Parse(text string, references ...string) (*Schema, error) {
	return parseWithin(maxSchemaMemory, text, references)
}

func parseWithin(maxMemory int64, text string, references []string) (*Schema, error) {
	parsePrepared := library.Parse
	if len(references) > 0 { // the cache copies a type once for each record around it
		parsePrepared = new(library.SchemaCache).Parse
	}

	budget := schemaBudget{maxMemory: maxMemory}
	parse := func(text string) (*library.Schema, error) {
		prepared, err := budget.prepare([]byte(text))
		if err != nil {
			return nil, err
		}

		return parsePrepared(prepared, library.WithLaxNames(nil))
	}

	isParsed := map[string]bool{}
	for i, reference := range references {
		if isParsed[reference] {
			continue
		}

		isParsed[reference] = true
		if _, err := parse(reference); err != nil {
			return nil, fmt.Errorf("invalid Avro schema: reference %d: %w", i+1, err)
		}
	}

	text = strings.TrimPrefix(text, "\ufeff")
	parsed, err := parse(text)
	if errors.Is(err, ErrMemoryLimit) {
		return nil, fmt.Errorf("the Avro schema: %w", err)
	} else if err != nil {
		return nil, fmt.Errorf("invalid Avro schema: %w", err)
	}

	root, err := compile(parsed.Root())
	if err != nil {
		return nil, fmt.Errorf("invalid Avro schema: %w", err)
	}

	if len(references) > 0 {
		text = strings.ReplaceAll(parsed.String(), `"`+hiddenDefault+`"`, `"default"`)
	}

	return &Schema{
		root:        root,
		text:        string(jsontext.AppendCompact(nil, []byte(text))),
		table:       tableOf(root),
		fingerprint: binary.BigEndian.Uint64(parsed.Fingerprint(library.NewRabin())),
	}, nil
}

// String returns the schema as compact JSON, with the definitions of all its references.
func (s *Schema) String() string { return s.text }

// Name returns the full name of a named type, or "".
func (s *Schema) Name() string { return s.root.name }

// Table describes decoded messages. It is nil if they aren't records of one type.
func (s *Schema) Table() *message.Table { return s.table }

// IsBytes reports whether the whole schema is the type bytes.
func (s *Schema) IsBytes() bool { return s.root.base == kindBytes }

// Fingerprint returns the CRC-64-AVRO of the canonical form, which ignores logical types and defaults.
func (s *Schema) Fingerprint() uint64 { return s.fingerprint }

const singleObjectMarker = "\xc3\x01"

// AppendSingleObjectHeader appends the bytes that precede a message in the single-object encoding.
func (s *Schema) AppendSingleObjectHeader(dst []byte) []byte {
	return binary.LittleEndian.AppendUint64(append(dst, singleObjectMarker...), s.fingerprint)
}

// CutSingleObjectHeader splits data in the single-object encoding. A plain message can begin with the same
// two bytes, so compare the fingerprint.
func CutSingleObjectHeader(data []byte) (fingerprint uint64, rest []byte, ok bool) {
	rest, ok = bytes.CutPrefix(data, []byte(singleObjectMarker))
	if !ok || len(rest) < 8 {
		return 0, data, false
	}

	return binary.LittleEndian.Uint64(rest), rest[8:], true
}

type messageCodec struct {
	schema  *Schema
	plan    *node // for decoding
	decoder decoder
	encoder encoder
}

// NewCodec returns a codec for messages without a header.
func (s *Schema) NewCodec() typed.Codec { return &messageCodec{schema: s, plan: s.root} }

// NewResolvingCodec returns the reader's codec, except that it decodes messages of the writer's schema.
func NewResolvingCodec(writer, reader *Schema) (typed.Codec, error) {
	plan, err := resolve(writer, reader)
	if err != nil {
		return nil, err
	}

	return &messageCodec{schema: reader, plan: plan}, nil
}

func (c *messageCodec) Table() *message.Table { return c.schema.table }

func (c *messageCodec) Decode(dst, data []byte) ([]byte, error) {
	out, size, err := c.decoder.decode(dst, data, c.plan, maxMessageBytes)
	if err == nil && size < len(data) {
		return dst, fmt.Errorf("the value ends after %d of %d bytes (check that it was written with this schema)", size, len(data))
	}

	return out, err
}

func (c *messageCodec) Encode(dst, payload []byte, row message.Row) ([]byte, error) {
	return c.encoder.encode(dst, payload, c.schema.root, row)
}

// SetTolerance implements typed.Tolerant.
func (c *messageCodec) SetTolerance(tolerance typed.Tolerance) {
	c.encoder.reader.SetTolerance(tolerance)
}
