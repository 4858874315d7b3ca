package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/wire"
	"github.com/mqbridge/mqb/message"
)

var (
	errNoKey     = errors.New("the message has none (name its fields in key.fields, or set keys: plain)")
	errBinaryKey = errors.New("it is not text (name its fields in key.fields, or set keys: plain)")
	errTruncate  = errors.New("a truncate has no record to encode (remove truncates with a filter)")
)

// Encoder encodes JSON messages. Only one goroutine may use it.
type Encoder struct {
	client       *Client
	keys, values *partEncoder
	keyMode      string
	// keyedTopics says which topics have a subject for keys.
	keyedTopics *boundedMap[string, bool]
	keyShapes   *boundedMap[*message.Table, keyShape]

	key, keyJSON []byte
}

// NewEncoder returns the encoder of one worker.
func (c *Client) NewEncoder(identity message.Identity) (*Encoder, error) {
	config := c.config
	e := &Encoder{
		client: c, keyMode: config.keyMode(), key: []byte{},
		keyedTopics: newBoundedMap[string, bool](), keyShapes: newBoundedMap[*message.Table, keyShape](),
		keys:   &partEncoder{choice: &config.Key.Choice, role: "key", header: wire.KeyHeader},
		values: &partEncoder{choice: &config.Choice, role: "value", header: wire.ValueHeader},
	}
	if e.keyMode == auto && !config.sendsKeys {
		e.keyMode = keysPlain
	}

	for _, part := range []*partEncoder{e.keys, e.values} {
		topic, err := destination.Compile("subject", cmp.Or(part.choice.Subject, config.topic), destination.Rule{})
		if err != nil {
			return nil, fault.Permanent(err, "")
		}

		part.client, part.topics, part.targets = c, topic.NewNames(identity, nil), newBoundedMap[targetKey, *target]()
	}

	return e, nil
}

// SetTolerance sets the tolerance of values. Keys stay exact.
func (e *Encoder) SetTolerance(tolerance typed.Tolerance) { e.values.tolerance = tolerance }

// Begin starts a batch.
func (e *Encoder) Begin() {
	now := time.Now()
	e.keys.began, e.values.began = now, now
}

// Convert appends the encoded payload of message i, and sets its key. After an error, the message is as it was.
func (e *Encoder) Convert(ctx context.Context, dst []byte, batch *message.Batch, i int) ([]byte, error) {
	row := batch.Row(i)
	if err := CheckWholeRow(row); err != nil {
		return dst, err
	}

	e.keys.branches, e.values.branches = typed.Branches{Batch: batch, Index: i, IsKey: true}, typed.Branches{Batch: batch, Index: i}
	keyTarget, err := e.encodeKey(ctx, batch, i)
	if err != nil {
		return dst, fmt.Errorf("key: %w", err)
	}

	var valueTarget *target
	switch {
	case batch.IsTombstone(i):
	case row.Op == message.OpDelete && e.client.config.sendsKeys && (keyTarget != nil || batch.Key(i) != nil):
		batch.PutMeta(i, message.TombstoneKey, []byte("true"))
	default:
		topic, _, err := e.values.topics.Of(batch, i)
		if err == nil {
			dst, valueTarget, err = e.values.encode(ctx, dst, topic, batch.Payload(i), row)
		}

		if err != nil {
			return dst, fmt.Errorf("value: %w", err)
		}
	}

	if keyTarget != nil {
		batch.PutKey(i, e.key)
		e.keys.setHeader(batch, i, keyTarget)
	}

	e.values.setHeader(batch, i, valueTarget)
	batch.SetRow(i, message.Row{})

	return dst, nil
}

// CheckWholeRow refuses a change whose missing fields would be encoded as nulls or defaults.
func CheckWholeRow(row message.Row) error {
	if row.Op == message.OpTruncate {
		return errTruncate
	}

	for i := 0; row.HasNotes() && row.Table != nil && i < len(row.Table.Columns); i++ {
		if row.IsUnchanged(i) {
			return fmt.Errorf("the update lacks the unchanged column %q (in PostgreSQL, set REPLICA IDENTITY FULL on the table)", row.Table.Columns[i].Name)
		}
	}

	return nil
}

// encodeKey fills e.key. The target is nil if the key stays as it is.
func (e *Encoder) encodeKey(ctx context.Context, batch *message.Batch, i int) (used *target, err error) {
	if e.keyMode == keysPlain {
		return nil, nil
	}

	topic, _, err := e.keys.topics.Of(batch, i)
	if err != nil {
		return nil, err
	}

	if isEncoded, err := e.encodesKeys(ctx, topic); !isEncoded {
		return nil, err
	}

	shape, key := e.shapeOf(batch.Row(i).Table), batch.Key(i)
	e.keys.isText = false
	switch {
	case len(shape.fields) > 0 && !batch.IsTombstone(i):
		if e.keyJSON, err = appendFields(e.keyJSON[:0], batch.Payload(i), shape.fields); err != nil {
			return nil, err
		}

		key = e.keyJSON
	case key == nil:
		return nil, errNoKey
	case !utf8.Valid(key) || wire.BeginsWithID(key):
		return nil, errBinaryKey
	default:
		e.keys.isText = true
	}

	e.key, used, err = e.keys.encode(ctx, e.key[:0], topic, key, message.Row{Table: shape.table})
	return used, err
}

func (e *Encoder) encodesKeys(ctx context.Context, topic string) (isEncoded bool, err error) {
	if e.keyMode == keysEncoded {
		return true, nil
	}

	isEncoded, isKnown := e.keyedTopics.get(topic)
	if !isKnown {
		// Any earlier answer will do, so that all workers treat a key alike.
		if isEncoded, err = e.client.hasKeySubject(ctx, topic, time.Time{}); err == nil {
			e.keyedTopics.put(topic, isEncoded, len(topic))
		}
	}

	return isEncoded, err
}

// keyShape has the fields of a payload that make up its key, and their columns.
type keyShape struct {
	fields []string
	table  *message.Table
}

func (e *Encoder) shapeOf(table *message.Table) keyShape {
	shape := keyShape{fields: e.client.config.Key.Fields}
	if table == nil {
		return shape
	}

	if known, ok := e.keyShapes.get(table); ok {
		return known
	}

	if len(shape.fields) == 0 {
		shape.fields = lists.Map(table.Key, func(at int) string { return table.Columns[at].Name })
	}

	columns := lists.Map(shape.fields, func(name string) message.Field { return message.Field{Name: name, From: table.Index(name)} })
	shape.table = table.Project(slices.DeleteFunc(columns, func(column message.Field) bool { return column.From < 0 }))
	e.keyShapes.put(table, shape, 0)

	return shape
}

// appendFields appends an object with some fields of a payload.
func appendFields(dst, payload []byte, fields []string) ([]byte, error) {
	if !isObject(payload) {
		return dst, jsontext.HintAtParse(errors.New("the payload is not a JSON object"), payload)
	}

	separator := byte('{')
	for _, name := range fields {
		start, end := jsontext.FindMember(payload, name)
		if end <= start {
			return dst, fmt.Errorf("the payload has no field %q", name)
		}

		dst = append(jsontext.AppendString(append(dst, separator), []byte(name)), ':')
		dst, separator = append(dst, payload[start:end]...), ','
	}

	return append(dst, '}'), nil
}
