package edit

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"strconv"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/step/steppath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type setTombstoneConfig struct {
	Expression string `yaml:"expression" template:"literal" required:"true" doc:"A condition, as in filter."`
	inPlace

	condition *route.Filter
}

func (*setTombstoneConfig) Summary() string {
	return "Makes a tombstone of each message for which an expression is true, for example `set_tombstone: deleted == true`. " +
		"The message loses its payload, and Kafka deletes its key from a compacted topic. Without a key, the record is bad."
}

func (c *setTombstoneConfig) FromScalar(text string) error {
	c.Expression = text
	return nil
}

func (c *setTombstoneConfig) Validate() (err error) {
	c.condition, err = route.CompileFilter(c.Expression)
	return err
}

func (c *setTombstoneConfig) capabilities() route.MiddlewareCapabilities {
	return editCapabilities(c.condition != nil && c.condition.UsesPayload(), c.condition != nil && c.condition.Varies())
}

var errKeylessTombstone = errors.New("a tombstone needs a key (put set_key first)")

func (c *setTombstoneConfig) open(w worker) connectors.Middleware {
	c.condition.WarnTo(w.log)

	return &eachMessage{w, func(b *message.Batch, i int) error {
		if b.IsTombstone(i) {
			return nil
		}

		if matches, err := c.condition.Match(b, i); !matches {
			return err
		}

		if b.Key(i) == nil {
			return errKeylessTombstone
		}

		b.SetRow(i, message.Row{})
		b.SetPayload(i, nil)
		b.PutMeta(i, message.TombstoneKey, []byte("true"))

		return nil
	}}
}

const (
	actionSkip   = "skip"
	actionKeep   = "keep"
	actionDelete = "delete"
)

type onTombstoneConfig struct {
	Action  string `yaml:"action" required:"true" enum:"skip|keep|delete" doc:"skip: leave tombstones out. keep: pass them on, without a warning. delete: delete the row with the tombstone's key."`
	Field   string `yaml:"field" doc:"With delete: the field that the key stands for. The default is the output's key if that is one field, or the fields of a key that is a JSON object."`
	KeyType string `yaml:"key_type" default:"json" enum:"json|text|binary_int" doc:"With delete: how keys are written. json: a number, a string in quotes or an object. text: any text, which becomes a string. binary_int: 4 or 8 bytes, as from Kafka's IntegerSerializer and LongSerializer."`
	inPlace
}

func (*onTombstoneConfig) Summary() string {
	//advice:none it is the reference of the step
	return "Skips tombstones with `on_tombstone: skip`, passes them on with `on_tombstone: keep`, or turns them into deletes with `on_tombstone: delete`. A delete needs an output with a key, such as a SQL table, " +
		"a MongoDB collection or a search index. See [Tombstones](../routes.md#tombstones)."
}

func (c *onTombstoneConfig) FromScalar(text string) error {
	c.Action = text
	return nil
}

func (c *onTombstoneConfig) Validate() error {
	switch {
	case c.Action != actionSkip && c.Action != actionKeep && c.Action != actionDelete:
		return &route.ConfigError{Msg: "must be skip, keep or delete"}
	case c.Action != actionDelete && (c.Field != "" || c.hasPlainKeys()):
		return &route.ConfigError{Msg: "field and key_type need action: delete", Hint: "remove them"}
	}

	return nil
}

// DecidesTombstones implements steppath.TombstoneRule.
func (*onTombstoneConfig) DecidesTombstones() {}

func (c *onTombstoneConfig) hasPlainKeys() bool {
	return c.KeyType == "text" || c.KeyType == "binary_int"
}

func (c *onTombstoneConfig) capabilities() route.MiddlewareCapabilities {
	if c.Action != actionDelete { // a step must declare Drops or Edits, and keep edits nothing
		return route.MiddlewareCapabilities{Shape: route.ShapeDrop, Drops: true, ReplaySame: true}
	}

	return route.MiddlewareCapabilities{Shape: route.ShapeMap, Edits: true, ReplaySame: true}
}

// CheckRoute implements route.RouteChecker. Other outputs would store a delete as a row with only a key.
func (c *onTombstoneConfig) CheckRoute(spec *route.Spec) []*route.ConfigError {
	switch path := spec.ChangePathAt(c, nil); {
	case c.Action != actionDelete:
	case path == nil || path.IsMixed:
		return []*route.ConfigError{{
			Msg:  "delete must lead only to outputs that delete by key",
			Hint: `make it the last step of an output with a key; a search engine also needs operation: "${metadata:operation}"`,
		}}
	case c.hasPlainKeys() && c.fieldOn(path) == "":
		return []*route.ConfigError{{Field: "key_type", Msg: "gives one value, but the output's key isn't known to be one field", Hint: "set field"}}
	}

	return nil
}

// AppliesTombstones reports whether a step of the route turns tombstones into deletes. A decoder must then keep them.
func AppliesTombstones(spec *route.Spec) bool {
	return slices.ContainsFunc(steppath.Middlewares(spec), func(m route.Middleware) bool {
		step, ok := m.Config.(*onTombstoneConfig)
		return ok && step.Action == actionDelete
	})
}

// fieldOn returns the field that a single value stands for, or "".
func (c *onTombstoneConfig) fieldOn(path *route.ChangePath) string {
	if fields := slices.Compact(slices.Clone(path.Key.Fields)); c.Field == "" && len(fields) == 1 && !path.HasUnknownKey {
		return fields[0]
	}

	return c.Field
}

func (c *onTombstoneConfig) open(w worker) connectors.Middleware {
	if c.Action != actionDelete {
		return &tombstoneSkipper{worker: w, keepsAll: c.Action == actionKeep}
	}

	var payload []byte
	path := cmp.Or(w.stage.path, new(route.ChangePath))
	field := c.fieldOn(path)

	return &eachMessage{w, func(b *message.Batch, i int) (err error) {
		if !b.IsTombstone(i) {
			return nil
		}

		if payload, err = c.appendDelete(payload[:0], field, b.Key(i)); err != nil {
			return err
		}

		b.SetRow(i, message.Row{Op: message.OpDelete})
		b.SetPayload(i, payload)
		b.RemoveMeta(i, func(name []byte) bool { return string(name) == message.TombstoneKey })
		for _, name := range path.Operations {
			b.PutMeta(i, name, []byte(actionDelete))
		}

		return nil
	}}
}

var (
	errKeyNotJSON   = errors.New("the key of the tombstone is not JSON (set key_type: text or key_type: binary_int)")
	errKeyNotText   = errors.New("the key of the tombstone is not UTF-8 text (check key_type)")
	errKeyNotInt    = errors.New("the key of the tombstone doesn't have 4 or 8 bytes (check key_type)")
	errKeyNotObject = errors.New("the key of the tombstone is not a JSON object, and the output's key isn't known to be one field (set field)")
)

// appendDelete appends the payload of a delete, which has only the fields of the key.
func (c *onTombstoneConfig) appendDelete(dst []byte, field string, key []byte) ([]byte, error) {
	switch {
	case key == nil:
		return dst, errKeylessTombstone
	case c.hasPlainKeys():
	case !jsontext.Valid(key):
		return dst, errKeyNotJSON
	case c.Field == "" && key[jsontext.SkipSpace(key, 0)] == '{':
		return jsontext.AppendCompact(dst, key), nil
	case field == "":
		return dst, errKeyNotObject
	}

	dst = append(jsontext.AppendString(append(dst, '{'), []byte(field)), ':')
	switch {
	case !c.hasPlainKeys():
		dst = jsontext.AppendCompact(dst, key)
	case c.KeyType == "text" && jsontext.InvalidUTF8(key) >= 0:
		return dst, errKeyNotText
	case c.KeyType == "text":
		dst = jsontext.AppendString(dst, key)
	case len(key) == 4:
		dst = strconv.AppendInt(dst, int64(int32(binary.BigEndian.Uint32(key))), 10)
	case len(key) == 8:
		dst = strconv.AppendInt(dst, int64(binary.BigEndian.Uint64(key)), 10)
	default:
		return dst, errKeyNotInt
	}

	return append(dst, '}'), nil
}

type tombstoneSkipper struct {
	worker
	keepsAll bool
}

// Process implements connectors.Middleware.
func (m *tombstoneSkipper) Process(_ context.Context, b *message.Batch) error {
	b.Keep(func(i int) bool { return m.keepsAll || !b.IsTombstone(i) })
	return nil
}
