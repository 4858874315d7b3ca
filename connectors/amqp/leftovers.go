package amqp

import (
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

var _ connectors.LeftoverLister = (*source)(nil)

// Leftovers implements connectors.LeftoverLister. A queue is never removed, since publishers still send to it.
func (s *source) Leftovers() []connectors.Leftover {
	if s.config.SubscribeMode {
		return nil
	}

	return []connectors.Leftover{{
		Kind: "queue", Name: s.config.Queue, Place: route.MaskURL(s.config.URL),
		Advice: "it grows while nobody reads it; stop its publishers, and use rabbitmqctl delete_queue",
	}}
}
