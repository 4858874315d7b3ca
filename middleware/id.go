package middleware

import (
	"context"
	"errors"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func idType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "id",
			NewConfig: func() any { return new(IDConfig) },
			Capabilities: func(any) route.MiddlewareCapabilities {
				return route.MiddlewareCapabilities{Shape: route.ShapeMap, Edits: true, ReplaySame: true, SetsID: true, Pure: true}
			},
			Input: true, // an id that is set on the output would be too late for the route
		},
		New: func(config any, _ connectors.Site) (connectors.Stage, error) {
			template := config.(*IDConfig).template
			return connectors.StageFunc(func() connectors.Middleware { return &id{template: template} }), nil
		},
	}
}

// IDConfig configures id.
type IDConfig struct{ template *route.Template }

// Summary implements route.Summarizer.
func (*IDConfig) Summary() string {
	return "Sets the id of each message (`mqb.id` in its metadata) from a template, for example `id: \"${payload:order.id}\"`. If a field of the template is missing, the message keeps its current id."
}

// FromScalar compiles the template.
func (c *IDConfig) FromScalar(s string) error {
	t, err := route.CompileTemplate(s)
	if err != nil {
		return err
	}

	if len(t.Tokens()) == 0 {
		return errors.New("the template needs at least one ${payload:…} or ${metadata:…}: otherwise all messages have the same id")
	}

	for _, token := range t.Tokens() {
		if token.IsMessageID() {
			return errors.New("the template cannot contain ${message:id}: it sets this id")
		}
	}

	c.template = t
	return nil
}

// Validate checks the configuration.
func (c *IDConfig) Validate(route.Side) []error {
	if c.template == nil {
		return []error{&route.ConfigError{Msg: "needs a template", Hint: `id: "${payload:order.id}"`}}
	}

	return nil
}

type id struct {
	growth.Meter
	template *route.Template
	scratch  []byte
}

func (m *id) Process(_ context.Context, b *message.Batch) error {
	for i := 0; i < b.Len() && !m.Postpones(b, i, 0); i++ {
		var ok bool
		m.scratch, ok = m.template.Append(m.scratch[:0], b, i, route.RenderOptions{})
		// An id with a missing part could be shared by unrelated messages. A step that
		// removes duplicates would then drop all but one.
		if ok && len(m.scratch) > 0 {
			b.PutMeta(i, route.IDKey, m.scratch)
		}
	}

	return nil
}

func (*id) Close() error { return nil }
