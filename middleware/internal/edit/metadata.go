package edit

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/text/fieldpath"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// eachMessage is the middleware of a step that leaves payloads alone.
type eachMessage struct {
	worker
	edit func(b *message.Batch, i int) error
}

// Process implements connectors.Middleware.
func (m *eachMessage) Process(_ context.Context, b *message.Batch) error {
	var bad []connectors.RowError
	limit := len(b.Arena) + maxGrowth

	for i := 0; i < b.Len() && !m.Postpones(b, i, 0); i++ {
		if err := m.edit(b, i); err != nil {
			bad = m.refuse(bad, i, err)
		}

		if len(b.Arena) > limit {
			return m.growthError()
		}
	}

	return rowsError(bad)
}

// checkMetadataNames refuses the metadata by which outputs recognize a repeat.
func checkMetadataNames(names []string) error {
	for _, name := range names {
		switch {
		case name == "":
			return errors.New("a name is empty")
		case name == route.IDKey, name == route.MessageIDKey, strings.HasPrefix(name, route.SourcePrefix):
			return fmt.Errorf("%s can't be changed, because it identifies the message (to choose an id, use the step id)", name)
		}
	}

	return nil
}

type setMetadataConfig struct {
	Values route.Ordered `yaml:"values" template:"true" min:"1" short:"true" doc:"The value of each name."`

	sources []source
}

func (*setMetadataConfig) Summary() string {
	return "Sets metadata, which brokers send as headers, for example `set_metadata: {tenant: \"${payload:tenant}\"}`. " +
		"It takes the same values as `set`. A value that is missing or null removes the name, except from a tombstone."
}

func (c *setMetadataConfig) Validate() (err error) {
	if c.sources, err = compileSources(c.Values); err != nil {
		return err
	}

	return checkMetadataNames(keysOf(c.Values))
}

func (c *setMetadataConfig) capabilities() route.MiddlewareCapabilities {
	return capabilitiesOf(c.sources...)
}

// TraceKey implements route.KeyTracer.
func (c *setMetadataConfig) TraceKey(part route.KeyPart) ([]route.KeyPart, bool) {
	if k := slices.Index(keysOf(c.Values), part.Name); part.Namespace == "metadata" && k >= 0 {
		return c.sources[k].reads, !c.sources[k].varies
	}

	return []route.KeyPart{part}, part != route.KeyPart{Namespace: "metadata"} || !c.capabilities().Varies
}

func (c *setMetadataConfig) open(w worker) connectors.Middleware {
	values := newEvaluator(w, c.sources...)
	texts, isSet := make([][]byte, len(c.sources)), make([]bool, len(c.sources))

	return &eachMessage{w, func(b *message.Batch, i int) error {
		for k := range c.sources {
			text, ok, err := values.asText(&c.sources[k], b, i)
			if err != nil && b.Row(i).Op != message.OpDelete && !changes.IsPartial(w.stage.path, b, i) { // a delete may have only its key
				return fmt.Errorf("%s: %w", c.Values[k].Key, err)
			}

			texts[k], isSet[k] = append(texts[k][:0], text...), ok
		}

		for k, entry := range c.Values {
			if isSet[k] || !hasNoFields(b, i) { // a header may occur twice
				b.RemoveMeta(i, func(name []byte) bool { return string(name) == entry.Key })
			}

			if isSet[k] {
				b.PutMeta(i, entry.Key, texts[k])
			}
		}

		return nil
	}}
}

type removeMetadataConfig struct {
	Names []string `yaml:"names" required:"true" min:"1" scalar:"true" short:"true" secret:"false" doc:"The names, in any letter case. A * at the end stands for any text."`
	inPlace
}

func (*removeMetadataConfig) Summary() string {
	return "Removes metadata, for example `remove_metadata: [authorization, x-internal-*]`. A `*` leaves the id of a message, and names that begin with `mqb.`."
}

func (c *removeMetadataConfig) FromScalar(text string) error {
	c.Names = splitList(text)
	return nil
}

func (c *removeMetadataConfig) Validate() error {
	for _, name := range c.Names {
		if stem, isPattern := strings.CutSuffix(name, "*"); strings.Contains(stem, "*") || isPattern && strings.HasPrefix(stem, "mqb.") {
			return fmt.Errorf("%s would match nothing: * must be at the end, and not after mqb (write the whole name)", name)
		}
	}

	return checkMetadataNames(c.Names)
}

func (*removeMetadataConfig) capabilities() route.MiddlewareCapabilities { return capabilitiesOf() }

func (c *removeMetadataConfig) open(w worker) connectors.Middleware {
	return &eachMessage{w, func(b *message.Batch, i int) error {
		b.RemoveMeta(i, c.matches)
		return nil
	}}
}

func (c *removeMetadataConfig) matches(text []byte) bool {
	name := view(text)
	if strings.HasPrefix(name, "mqb.") || name == route.MessageIDKey {
		return slices.Contains(c.Names, name)
	}

	return slices.ContainsFunc(c.Names, func(listed string) bool {
		stem, isPattern := strings.CutSuffix(listed, "*")
		return strings.EqualFold(name, stem) || isPattern && len(name) > len(stem) && strings.EqualFold(name[:len(stem)], stem)
	})
}

type setKeyConfig struct {
	From       string `yaml:"from" template:"true" doc:"A field, or a template."`
	Expression string `yaml:"expression" template:"literal" doc:"An expression, in place of from."`

	source source
}

func (*setKeyConfig) Summary() string {
	return "Sets the key of each message, for example `set_key: customer.id` or `set_key: \"${payload:tenant}-${payload:id}\"`. " +
		"If a value is missing or null, the record is bad. A tombstone then keeps its key."
}

func (c *setKeyConfig) FromScalar(text string) error {
	c.From = text
	return nil
}

func (c *setKeyConfig) Validate() (err error) {
	switch {
	case (c.From == "") == (c.Expression == ""):
		err = &route.ConfigError{Msg: "needs either from or expression", Hint: "set_key: customer.id"}
	case c.Expression != "":
		c.source, err = compileExpression(c.Expression)
	case strings.Contains(c.From, "${"):
		c.source, err = compileTemplate(c.From)
	default:
		from, _ := fieldpath.Edit(c.From)
		c.source, err = compileTemplate("${payload:" + from.String() + "}")
	}

	return err
}

func (c *setKeyConfig) capabilities() route.MiddlewareCapabilities { return capabilitiesOf(c.source) }

// TraceKey implements route.KeyTracer.
func (c *setKeyConfig) TraceKey(part route.KeyPart) ([]route.KeyPart, bool) {
	if part == route.MessageKey() {
		return c.source.reads, !c.source.varies
	}

	return []route.KeyPart{part}, true
}

func (c *setKeyConfig) open(w worker) connectors.Middleware {
	values := newEvaluator(w, c.source)

	return &eachMessage{w, func(b *message.Batch, i int) error {
		key, ok, err := values.asText(&c.source, b, i)
		switch {
		case ok:
			b.PutKey(i, key)
		case route.IsRemoval(b, i):
			return nil
		case err == nil && !hasNoFields(b, i):
			if err = fmt.Errorf("%s is missing or null", c.From+c.Expression); capabilitiesOf(c.source).ReadsFields {
				return jsontext.HintAtParse(err, b.Payload(i))
			}
		}

		return err
	}}
}

type removeKeyConfig struct{ inPlace }

func (*removeKeyConfig) Summary() string {
	return "Removes the key of each message. Kafka then gets the message's id as its key."
}

func (*removeKeyConfig) capabilities() route.MiddlewareCapabilities { return capabilitiesOf() }

func (*removeKeyConfig) open(w worker) connectors.Middleware {
	return &eachMessage{w, func(b *message.Batch, i int) error {
		b.PutKey(i, nil)
		return nil
	}}
}
