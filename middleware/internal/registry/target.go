package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/avro"
	"github.com/mqbridge/mqb/internal/typed/wire"
	"github.com/mqbridge/mqb/message"
)

// derivedNamespace begins the names of derived schemas. Only their subjects get new versions unasked.
const derivedNamespace = "mqb."

// notInAvroName matches the characters of a table's name that Avro forbids.
var notInAvroName = regexp.MustCompile(`^\d|\W`)

// partEncoder encodes keys or values, and chooses their schemas.
type partEncoder struct {
	client       *Client
	choice       *Choice
	role, header string
	topics       *destination.Names
	targets      *boundedMap[targetKey, *target]
	tolerance    typed.Tolerance // off for keys
	branches     typed.Branches  // of the current message

	began time.Time // of the batch
	// isText means that the next input is the key of a message, in which a string has no quotes.
	isText bool
	quoted []byte
	// decodedAs is the Protobuf message that the current value was decoded from, or "".
	decodedAs string
}

type targetKey struct {
	topic, decodedAs string
	table            *message.Table
}

// target is a schema that messages are written with.
type target struct {
	*entry
	subject string
	codec   typed.Codec
	// Either prefix or header names the schema.
	prefix, header []byte
}

func (p *partEncoder) encode(ctx context.Context, dst []byte, topic string, payload []byte, row message.Row) ([]byte, *target, error) {
	if p.header == wire.ValueHeader && p.choice.Message == "" {
		p.decodedAs = decodedMessage(payload, row.Table)
	}

	key := targetKey{topic, p.decodedAs, row.Table}
	current, ok := p.targets.get(key)
	if !ok {
		var err error
		if current, err = p.firstTarget(ctx, topic, payload, row); err != nil {
			return dst, nil, err
		}

		p.targets.put(key, current, current.size)
	}

	if p.choice.isGiven() || cmp.Or(p.choice.version(), latest) != latest {
		out, err := p.encodeTolerantly(current, dst, payload, row)
		return out, current, err
	}

	// Nothing is rounded yet, since a newer version may hold the value exactly.
	if out, misfit := p.encodeWith(current, dst, payload, row); misfit == nil {
		return out, current, nil
	}

	next, err := p.nextTarget(ctx, current, payload, row)
	if err != nil {
		return dst, nil, err
	}

	p.targets.put(key, next, next.size)
	out, err := p.encodeTolerantly(next, dst, payload, row)

	return out, next, err
}

// decodedMessage returns the name of the Protobuf message that a record was, unless steps gave it other fields.
func decodedMessage(payload []byte, table *message.Table) string {
	if table == nil || table.System != message.SystemProtobuf {
		return ""
	}

	source, count := table.Source(), 0
	for fields, _ := jsontext.NewMembers(payload); fields.Next(); count++ {
		isInPlace := count < len(source.Columns) && source.Columns[count].Name == string(fields.Name)
		if !isInPlace && !slices.ContainsFunc(source.Columns, func(column message.Column) bool { return column.Name == string(fields.Name) }) {
			return ""
		}
	}

	if count < len(source.Columns) {
		return ""
	}

	return source.Name
}

// chooseRecord keeps the kind of a decoded message. A refund may well fit the fields of a payment.
func (p *partEncoder) chooseRecord(from *schema) (recordType, error) {
	if from.protobuf != nil && from.protobuf.HasLaterMessage(p.decodedAs) {
		return from.recordNamed(p.decodedAs)
	}

	return from.recordNamed(p.choice.Message)
}

func (p *partEncoder) encodeTolerantly(used *target, dst, payload []byte, row message.Row) ([]byte, error) {
	p.tolerance.Apply(used.codec)
	defer typed.Tolerance{}.Apply(used.codec)

	return p.encodeWith(used, dst, payload, row)
}

func (p *partEncoder) encodeWith(used *target, dst, payload []byte, row message.Row) (out []byte, err error) {
	p.branches.Apply(used.codec)
	if out = append(dst, used.prefix...); p.header == wire.KeyHeader && used.codec.Table() == nil {
		out, err = p.encodeSimpleKey(used.codec, out, payload)
	} else {
		out, err = used.codec.Encode(out, payload, row)
	}

	if err != nil {
		return dst, fmt.Errorf("subject %q, schema %d: %w", used.subject, used.id, err)
	}

	return out, nil
}

// encodeSimpleKey encodes a key whose schema has no fields, such as a string or a long.
func (p *partEncoder) encodeSimpleKey(codec typed.Codec, dst, key []byte) ([]byte, error) {
	if p.isText {
		p.quoted = jsontext.AppendString(p.quoted[:0], key)
		if out, err := codec.Encode(dst, p.quoted, message.Row{}); err == nil || !jsontext.Valid(key) {
			return out, err
		}
	} else if fields, _ := jsontext.NewMembers(key); fields.Next() {
		if only := fields.Value; !fields.Next() {
			key = only
		}
	}

	return codec.Encode(dst, key, message.Row{})
}

// setHeader also removes the header of an earlier hop, which readers would prefer to the prefix. used may be nil.
func (p *partEncoder) setHeader(batch *message.Batch, i int, used *target) {
	removeHeader(batch, i, p.header)
	if used != nil && used.header != nil {
		batch.PutMeta(i, p.header, used.header)
	}
}

func (p *partEncoder) firstTarget(ctx context.Context, topic string, payload []byte, row message.Row) (*target, error) {
	if p.choice.isGiven() {
		return p.givenTarget(ctx, topic)
	}

	subject := p.choice.subjectOf(topic, p.role, p.choice.Message)
	if p.choice.version() != "" {
		return p.targetIn(subject)(p.client.requireVersion(ctx, subject, p.choice.version()))
	}

	found, err := p.client.byVersion(ctx, subject, latest, freshness{missing: p.began})
	if !errors.Is(err, errNotFound) {
		return p.targetIn(subject)(found, err)
	}

	derived, err := p.derive(payload, row, p.choice.Message)
	if err != nil {
		return nil, fault.Permanent(fmt.Errorf("the registry has no subject %q, and no schema can be derived: %w", subject, err),
			"register a schema, or set "+strings.TrimPrefix(p.role+".schema_file", "value."))
	}

	return p.targetIn(subject)(p.client.register(ctx, subject, derived))
}

func (p *partEncoder) givenTarget(ctx context.Context, topic string) (*target, error) {
	given, err := p.client.compileGiven(ctx, p.choice, p.role)
	if err != nil {
		return nil, err
	}

	record, err := p.chooseRecord(given.schema)
	if err != nil {
		return nil, fault.Permanent(err, "")
	}

	name := cmp.Or(record.name(), p.choice.Message)
	if name == "" && p.choice.Strategy != byTopic {
		return nil, fault.Permanent(errors.New("subject_strategy needs a name, and the schema has none"), "set message")
	}

	subject := p.choice.subjectOf(topic, p.role, name)
	return p.targetIn(subject)(p.client.register(ctx, subject, given.schema))
}

// nextTarget looks for a newer schema before a record is refused: a new version of the subject, or one
// for the new columns of a table. It returns the latest one if none fits.
func (p *partEncoder) nextTarget(ctx context.Context, current *target, payload []byte, row message.Row) (*target, error) {
	found, err := p.client.byVersion(ctx, current.subject, latest, freshness{p.began, p.began})
	switch {
	case errors.Is(err, errNotFound):
		return current, nil
	case err != nil:
		return nil, err
	case found.id != current.id:
		if current, err = p.targetIn(current.subject)(found, nil); err != nil {
			return nil, err
		}
	}

	if p.choice.version() != "" || !p.client.config.Register || found.avro == nil || !strings.HasPrefix(found.avro.Name(), derivedNamespace) || fits(current.codec, payload, row) {
		return current, nil
	}

	if derived, err := p.derive(payload, row, found.avro.Name()); err == nil && fits(derived.avro.NewCodec(), payload, row) {
		return p.targetIn(current.subject)(p.client.register(ctx, current.subject, derived))
	}

	return current, nil
}

func fits(codec typed.Codec, payload []byte, row message.Row) bool {
	_, err := codec.Encode(nil, payload, row)
	return err == nil
}

// derive returns an Avro schema for the columns of a row.
func (p *partEncoder) derive(payload []byte, row message.Row, name string) (*schema, error) {
	if p.isText && !isObject(payload) {
		return p.client.config.compile(definition{Text: `"string"`}, nil, nil)
	}

	if row.Table == nil || len(row.Table.Columns) == 0 || !isObject(payload) {
		return nil, errors.New("the input doesn't know the types of the fields")
	}

	for fields, _ := jsontext.NewMembers(payload); fields.Next(); {
		if field := string(jsontext.AppendUnescaped(nil, fields.Name)); row.Table.Index(field) < 0 {
			return nil, fmt.Errorf("the input doesn't know the type of field %.100q", field)
		}
	}

	name = cmp.Or(name, derivedNamespace+p.role+"."+notInAvroName.ReplaceAllString(cmp.Or(row.Table.Name, "Record"), "_"))
	derived, err := avro.Derive(row.Table, name)
	if err != nil {
		return nil, err
	}

	text := derived.String()
	return &schema{definition: definition{Text: text}, avro: derived, size: len(text)}, nil
}

// targetIn returns a function that makes a target of the result of a look-up.
func (p *partEncoder) targetIn(subject string) func(*entry, error) (*target, error) {
	return func(found *entry, err error) (*target, error) {
		if err != nil {
			return nil, err
		}

		made, err := p.newTarget(subject, found)
		if err != nil {
			return nil, fault.Permanent(fmt.Errorf("subject %q: %w", subject, err), "")
		}

		return made, nil
	}
}

func (p *partEncoder) newTarget(subject string, found *entry) (*target, error) {
	// A rule may demand that a field is encrypted. Ignoring it would publish the field.
	for _, rule := range found.rules {
		if !rule.Disabled && rule.Mode != "READ" {
			return nil, fmt.Errorf("its schema has the rule %q, and rules of data contracts are not supported", rule.Name)
		}
	}

	record, err := p.chooseRecord(found.schema)
	if err != nil {
		return nil, err
	}

	var indexes []int
	if record.message != nil {
		indexes = record.message.Indexes()
	}

	made := &target{entry: found, subject: subject, codec: record.newCodec()}
	guid, err := uuid.Parse(found.guid)
	switch {
	case found.id == 0:
		return nil, errors.New("the registry gives its schema no id")
	case p.client.config.IDIn != inHeader:
		made.prefix = wire.AppendIndexes(wire.ID{Number: found.id}.Append(nil), indexes)
	case err != nil:
		return nil, errors.New("id_in: header needs a GUID, and the registry gives its schema none (remove id_in)")
	default:
		made.header = wire.AppendIndexes(wire.ID{GUID: guid}.Append(nil), indexes)
	}

	return made, nil
}
