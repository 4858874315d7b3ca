package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/wire"
	"github.com/mqbridge/mqb/message"
)

// guessLifetime is how long "not found" holds for keys that may well be plain.
const guessLifetime = time.Minute

var (
	errNoID       = errors.New("it doesn't begin with a schema id, so no registry's serializer wrote it")
	errTombstone  = cause.Blame(cause.Setup, errors.New("the record is a tombstone ("+remedy.TombstoneUnexpected("tombstones")+")"))
	errUnnamedKey = errors.New("the key of the tombstone has no fields, so its row can't be found (for a text or a number, name its field in key.fields)")
)

func removeHeader(batch *message.Batch, i int, header string) {
	batch.RemoveMeta(i, func(name []byte) bool { return string(name) == header })
}

// IsBadRecord reports whether an error of Convert refuses only its message.
func IsBadRecord(err error) bool {
	classed, ok := errors.AsType[*fault.Error](err)
	return err != nil && (!ok || classed.Class == fault.ClassData)
}

// Decoder turns messages into JSON. Only one goroutine may use it.
type Decoder struct {
	client              *Client
	log                 *slog.Logger
	keys, values        partDecoder
	keyMode, tombstones string

	began       time.Time // of the batch
	keyJSON     []byte
	keyText     []byte
	hasWarned   bool
	hasKeyTopic bool
	askedTopic  time.Time
}

// NewDecoder returns the decoder of one worker.
func (c *Client) NewDecoder(log *slog.Logger) *Decoder {
	return &Decoder{
		client: c, log: log, keyMode: c.config.keyMode(), tombstones: c.config.tombstoneMode(), keyText: []byte{},
		keys:   partDecoder{client: c, log: log, choice: &c.config.Key.Choice, role: "key", header: wire.KeyHeader, writers: newBoundedMap[wire.ID, *writerSchema]()},
		values: partDecoder{client: c, log: log, choice: &c.config.Choice, role: "value", header: wire.ValueHeader, writers: newBoundedMap[wire.ID, *writerSchema]()},
	}
}

// ExpectEvents prepares values for the step debezium. A tombstone only repeats the event before it.
func (d *Decoder) ExpectEvents() { d.values.expectsEvents, d.tombstones = true, tombstonesKeep }

// PreferTombstones keeps tombstones, unless the user has chosen what becomes of them.
func (d *Decoder) PreferTombstones() {
	if d.client.config.Tombstones == auto {
		d.tombstones = tombstonesKeep
	}
}

// Begin starts a batch.
func (d *Decoder) Begin() { d.began = time.Now() }

// SkipsTombstones reports whether the caller must remove tombstones.
func (d *Decoder) SkipsTombstones() bool { return d.tombstones == tombstonesSkip }

// Convert appends the JSON of message i, and sets its key and its table. After an error, the message is as it was.
func (d *Decoder) Convert(ctx context.Context, dst []byte, batch *message.Batch, i int) ([]byte, error) {
	hasValue := !batch.IsTombstone(i)
	if !hasValue && d.SkipsTombstones() {
		return dst, nil
	}

	key, err := d.decodeKey(ctx, batch, i)
	if err != nil {
		return dst, fmt.Errorf("key: %w", err)
	}

	var row message.Row
	switch {
	case hasValue:
		if dst, row.Table, err = d.values.decode(ctx, dst, batch, i, batch.Payload(i), d.began); err != nil {
			err = fmt.Errorf("value: %w", err)
		}
	case d.tombstones == tombstonesDelete:
		row = message.Row{Table: key.table, Op: message.OpDelete}
		dst, err = d.appendDelete(dst, key.json, batch.Key(i))
	case d.tombstones == auto:
		err = errTombstone
	}

	if err != nil {
		return dst, err
	}

	if key.json != nil {
		batch.PutKey(i, d.unquoted(key.json))
		removeHeader(batch, i, wire.KeyHeader)
	}

	removeHeader(batch, i, wire.ValueHeader)
	batch.SetRow(i, row)

	return dst, nil
}

// decodedKey is zero for a plain key.
type decodedKey struct {
	json  []byte
	table *message.Table
}

func (d *Decoder) decodeKey(ctx context.Context, batch *message.Batch, i int) (key decodedKey, err error) {
	raw := batch.Key(i)
	if raw == nil || d.keyMode == keysPlain {
		return key, nil
	}

	_, hasHeader := batch.Meta(i, wire.KeyHeader)
	isGuess, since := d.keyMode == auto && !hasHeader, d.began
	if isGuess {
		if !wire.BeginsWithID(raw) {
			return key, nil
		}

		since = since.Add(-guessLifetime)
		if isNumber, err := d.mayBeNumber(ctx, raw, since); isNumber || err != nil {
			return key, err
		}
	}

	if d.keyJSON, key.table, err = d.keys.decode(ctx, d.keyJSON[:0], batch, i, raw, since); err != nil && isGuess && IsBadRecord(err) {
		d.warnPlainKey(err.Error())
		return decodedKey{}, nil
	}

	key.json = d.keyJSON
	return key, err
}

// mayBeNumber reports whether a key may come from Kafka's LongSerializer. Its numbers from 2^24 on begin
// like a small id, and some would decode without an error. So the topic must have a subject for keys.
func (d *Decoder) mayBeNumber(ctx context.Context, key []byte, since time.Time) (_ bool, err error) {
	topic := d.client.config.topic
	if len(key) != 8 || topic == "" || d.hasKeyTopic {
		return false, nil
	}

	if d.askedTopic.Before(since) {
		if d.hasKeyTopic, err = d.client.hasKeySubject(ctx, topic, since); d.hasKeyTopic || err != nil {
			return false, err
		}

		d.askedTopic = d.began
		d.warnPlainKey("it may be a 64-bit number, and there is no subject " + topic + "-key")
	}

	return true, nil
}

func (d *Decoder) warnPlainKey(reason string) {
	if !d.hasWarned {
		d.hasWarned = true
		d.log.Warn("schema_registry: a key that begins like a schema id stays as it is (set keys: plain or keys: encoded)", logging.Surprise, "reason", reason)
	}
}

// unquoted returns the text of a JSON string, and any other value as it is.
func (d *Decoder) unquoted(value []byte) []byte {
	if value[0] != '"' {
		return value
	}

	d.keyText, _, _ = jsontext.AppendContent(d.keyText[:0], value, 0)
	return d.keyText
}

// appendDelete appends the fields of a key. decoded is nil for a plain key.
func (d *Decoder) appendDelete(dst, decoded, raw []byte) ([]byte, error) {
	if decoded == nil && isObject(raw) {
		decoded = raw
	}

	fields := d.client.config.Key.Fields
	switch {
	case isObject(decoded):
		return jsontext.AppendCompact(dst, decoded), nil
	case len(fields) == 0, raw == nil, decoded == nil && !utf8.Valid(raw):
		return dst, errUnnamedKey
	}

	dst = append(jsontext.AppendString(append(dst, '{'), []byte(fields[0])), ':')
	if decoded == nil {
		dst = jsontext.AppendString(dst, raw)
	}

	return append(append(dst, decoded...), '}'), nil
}

func isObject(text []byte) bool {
	at := jsontext.SkipSpace(text, 0)
	return at < len(text) && text[at] == '{' && jsontext.Valid(text)
}

// partDecoder decodes keys or values.
type partDecoder struct {
	client        *Client
	choice        *Choice
	role, header  string
	expectsEvents bool
	log           *slog.Logger

	writers *boundedMap[wire.ID, *writerSchema]
	last    *writerSchema
	indexes []int
	path    []byte
}

// writerSchema has the codecs of one id.
type writerSchema struct {
	*schema
	id wire.ID
	// reader is nil if records keep the form of their own schema.
	reader *schema
	// whole is for Avro and JSON Schema. messages is for Protobuf, by the encoded indexes.
	whole    resolution
	messages map[string]resolution
}

// resolution is a codec, or why there is none.
type resolution struct {
	codec typed.Codec
	err   error
}

func (p *partDecoder) decode(ctx context.Context, dst []byte, batch *message.Batch, i int, data []byte, since time.Time) ([]byte, *message.Table, error) {
	prefix, hasHeader := batch.Meta(i, p.header)
	if !hasHeader {
		prefix = data
	}

	id, rest, ok := wire.CutID(prefix)
	if !ok && hasHeader {
		return dst, nil, fmt.Errorf("the header %s is not a schema id", p.header)
	} else if !ok {
		return dst, nil, errNoID
	}

	codec, rest, err := p.findCodec(ctx, id, rest, since)
	if !hasHeader {
		data = rest
	}

	if err == nil {
		dst, err = codec.Decode(dst, data)
	}

	if err != nil {
		return dst, nil, fmt.Errorf("schema %s: %w", id.String(), err)
	}

	typed.Branches{Batch: batch, Index: i, IsKey: p.header == wire.KeyHeader, Log: p.log}.NoteFrom(codec)

	return dst, codec.Table(), nil
}

// findCodec takes the bytes after an id, and returns them without Protobuf's indexes.
func (p *partDecoder) findCodec(ctx context.Context, id wire.ID, data []byte, since time.Time) (_ typed.Codec, rest []byte, err error) {
	if p.last == nil || p.last.id != id {
		if p.last, err = p.findWriter(ctx, id, since); err != nil {
			return nil, nil, err
		}
	}

	writer := p.last
	if writer.protobuf == nil {
		return writer.whole.codec, data, writer.whole.err
	}

	if p.indexes, rest, err = wire.CutIndexes(p.indexes[:0], data); err != nil {
		return nil, nil, err
	}

	p.path = wire.AppendIndexes(p.path[:0], p.indexes)
	found, ok := writer.messages[string(p.path)]
	if !ok {
		chosen, err := writer.protobuf.MessageAt(p.indexes)
		if err != nil {
			return nil, nil, err
		}

		found = p.resolve(recordType{writer.schema, chosen}, writer.reader)
		writer.messages[string(p.path)] = found
	}

	return found.codec, rest, found.err
}

func (p *partDecoder) findWriter(ctx context.Context, id wire.ID, since time.Time) (*writerSchema, error) {
	if known, ok := p.writers.get(id); ok {
		return known, nil
	}

	found, err := p.client.byID(ctx, id, since)
	if err != nil {
		return nil, err
	}

	reader, err := p.findReader(ctx)
	if err != nil {
		return nil, err
	}

	writer := &writerSchema{schema: found.schema, id: id, reader: reader.schema, messages: map[string]resolution{}}
	if found.protobuf == nil {
		writer.whole = p.resolve(recordType{schema: found.schema}, reader.schema)
	}

	p.writers.put(id, writer, found.size)
	return writer, nil
}

// findReader returns an empty entry if the route names no reader's schema.
func (p *partDecoder) findReader(ctx context.Context) (*entry, error) {
	switch {
	case p.choice.isGiven():
		return p.client.compileGiven(ctx, p.choice, p.role)
	case p.choice.version() == "":
		return new(entry), nil
	}

	subject := p.choice.subjectOf(cmp.Or(p.choice.Subject, p.client.config.topic), p.role, p.choice.Message)
	reader, err := p.client.requireVersion(ctx, subject, p.choice.version())
	if err != nil {
		return nil, err
	}

	if _, err := reader.recordNamed(p.choice.Message); err != nil {
		return nil, fault.Permanent(fmt.Errorf("subject %q: %w", subject, err), "")
	}

	return reader, nil
}

func (p *partDecoder) resolve(record recordType, reader *schema) resolution {
	if p.expectsEvents && record.avro != nil {
		codec, err := record.avro.NewEventCodec()
		return resolution{codec, err}
	}

	if reader == nil {
		return resolution{codec: record.newCodec()}
	}

	codec, err := record.newCodecFor(reader, p.choice.Message)
	if err != nil {
		err = fmt.Errorf("it doesn't match the reader's schema: %w", err)
	}

	return resolution{codec, err}
}
