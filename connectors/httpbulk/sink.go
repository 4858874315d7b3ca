package httpbulk

import (
	"context"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/route"
)

// sink is a service that takes documents or queries.
type sink struct {
	*connection
	dialect dialect

	destinations *destination.Template // nil: the paths are fixed
	limit        *destination.Limit
}

func newSink(name string, c *Config, spec *route.Spec) (*sink, error) {
	shared, err := newConnection(name, c, spec)
	if err != nil {
		return nil, err
	}

	s := &sink{connection: shared, dialect: c.dialect}
	if s.dialect == nil {
		s.dialect = plainDialect(c)
	}

	if c.target.isTemplate() {
		if s.destinations, err = c.target.compile(); err != nil {
			return nil, err
		}

		s.limit = destination.NewLimit(c.target.most)
	}

	return s, nil
}

// Prepare implements connectors.Sink.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	return connectors.OpenFunc(s.openWriter), s.Check(ctx)
}

func (s *sink) openWriter(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	s.config.TLS.WarnInsecure(claim.Log, s.name)
	if s.config.Query != nil {
		return newAsker(s, claim)
	}

	return newWriter(s, claim)
}
