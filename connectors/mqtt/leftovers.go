package mqtt

import (
	"cmp"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

var _ connectors.LeftoverLister = (*source)(nil)

// Leftovers implements connectors.LeftoverLister.
func (s *source) Leftovers() []connectors.Leftover {
	if !sourceCapabilities(s.config).Sessions {
		return nil
	}

	name := s.config.ClientID
	if name == "" || s.spec.Partitions > 1 {
		name = cmp.Or(name, "mqb-"+s.spec.Name) + "-*"
	}

	return []connectors.Leftover{{
		Kind: "session of client", Name: name, Place: route.MaskURL(s.config.URL),
		Advice: "the broker keeps messages for it until it expires; a connection with that client id and a clean session ends it",
	}}
}
