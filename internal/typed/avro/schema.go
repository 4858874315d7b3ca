package avro

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/internal/text/jsontext"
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
	fingerprint func() uint64
	// hasChoices means that a union has several branches besides null.
	hasChoices    bool
	hasReferences bool
	numbers       []*node // all ints and longs
}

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

// prepare returns a schema as strict JSON. It also limits names, since each type gets a copy of its namespace.
func (b *schemaBudget) prepare(source string) (string, error) {
	if b.bytes += len(source); b.bytes > maxSchemaBytes {
		return "", fmt.Errorf("it is larger than %d MiB", maxSchemaBytes>>20)
	}

	text := WithoutComments(strings.ToValidUTF8(strings.TrimPrefix(source, "\ufeff"), "\ufffd"))
	if at, problem := jsontext.Check(text); problem != jsontext.OK {
		return "", fmt.Errorf("it is not JSON: %s at byte %d", problem, at)
	}

	b.values += bytes.Count(text, []byte("{")) + bytes.Count(text, []byte("["))
	b.commas += bytes.Count(text, []byte(","))

	var key []byte
	compact := jsontext.AppendCompact(nil, text)
	for start := bytes.IndexByte(text, '"'); start >= 0; start = bytes.IndexByte(text, '"') {
		end, _ := jsontext.SkipString(text, start)
		quoted := text[start:end]

		if bytes.HasPrefix(text[jsontext.SkipSpace(text, end):], []byte(":")) {
			key, _, _ = jsontext.AppendContent(key[:0], quoted, 0)
		} else if b.values++; string(key) == "name" || string(key) == "namespace" {
			if b.longestName = max(b.longestName, len(quoted)-len(`""`)); b.longestName > maxNameBytes {
				return "", fmt.Errorf(`the name %.40s…" is longer than %d bytes`, quoted, maxNameBytes)
			}
		}

		text = text[end:]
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

	return string(compact), nil
}

// WithoutComments replaces the comments that Java allows in a schema by spaces.
func WithoutComments(source string) []byte {
	text, isQuoted := []byte(source), false
	for i := 0; i < len(text); i++ {
		length := 0
		switch rest := source[i:]; {
		case text[i] == '"':
			isQuoted = !isQuoted
		case text[i] == '\\':
			i++
		case isQuoted || text[i] != '/':
		case strings.HasPrefix(rest, "//"):
			if length = strings.IndexAny(rest, "\r\n"); length < 0 {
				length = len(rest)
			}
		case strings.HasPrefix(rest, "/*") && strings.Contains(rest[2:], "*/"):
			length = strings.Index(rest[2:], "*/") + len("/**/")
		default:
			return text // it isn't JSON
		}

		for j := range length {
			text[i+j] = ' '
		}
	}

	return text
}

// Parse compiles a schema. The references define the named types that it uses, dependencies first.
func Parse(text string, references ...string) (*Schema, error) {
	return parseWithin(maxSchemaMemory, text, references)
}

func parseWithin(maxMemory int64, text string, references []string) (*Schema, error) {
	budget, c := schemaBudget{maxMemory: maxMemory}, newCompiler()
	parse := func(source string) (root *node, text string, err error) {
		if text, err = budget.prepare(source); err != nil {
			return nil, "", err
		}

		var definition any
		in := json.NewDecoder(strings.NewReader(text))
		in.UseNumber()
		if err = in.Decode(&definition); err == nil {
			root, err = c.compileType(definition, "")
		}

		return root, text, err
	}

	isParsed := map[string]bool{}
	for i, reference := range references {
		if isParsed[reference] {
			continue
		}

		isParsed[reference] = true
		if _, _, err := parse(reference); err != nil {
			return nil, fmt.Errorf("invalid Avro schema: reference %d: %w", i+1, err)
		}
	}

	root, text, err := parse(text)
	if err == nil {
		err = c.finish()
	}

	if errors.Is(err, ErrMemoryLimit) {
		return nil, fmt.Errorf("the Avro schema: %w", err)
	} else if err != nil {
		return nil, fmt.Errorf("invalid Avro schema: %w", err)
	}

	return &Schema{
		root: root, numbers: c.numbers, text: text, table: tableOf(root), hasReferences: len(references) > 0,
		fingerprint: sync.OnceValue(func() uint64 { return fingerprintOf(root) }),
		hasChoices:  slices.ContainsFunc(c.unions, func(union *node) bool { return len(union.candidates) > 1 }),
	}, nil
}

// newDecoder returns a decoder for plans that end in this schema.
func (s *Schema) newDecoder() decoder {
	if s.hasChoices {
		return decoder{notes: &branchNotes{}}
	}

	return decoder{}
}

// String returns the schema as compact JSON, without its references.
func (s *Schema) String() string { return s.text }

// Name returns the full name of a named type, or "".
func (s *Schema) Name() string { return s.root.name }

// Table describes decoded messages. It is nil if they aren't records of one type.
func (s *Schema) Table() *message.Table { return s.table }

// IsBytes reports whether the whole schema is the type bytes.
func (s *Schema) IsBytes() bool { return s.root.base == kindBytes }

const singleObjectMarker = "\xc3\x01"

// AppendSingleObjectHeader appends the bytes that precede a message in the single-object encoding.
func (s *Schema) AppendSingleObjectHeader(dst []byte) []byte {
	return binary.LittleEndian.AppendUint64(append(dst, singleObjectMarker...), s.fingerprint())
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
func (s *Schema) NewCodec() typed.Codec {
	return &messageCodec{schema: s, plan: s.root, decoder: s.newDecoder()}
}

// NewResolvingCodec returns the reader's codec, except that it decodes messages of the writer's schema.
func NewResolvingCodec(writer, reader *Schema) (typed.Codec, error) {
	plan, err := resolve(writer, reader)
	if err != nil {
		return nil, err
	}

	return &messageCodec{schema: reader, plan: plan, decoder: reader.newDecoder()}, nil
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
