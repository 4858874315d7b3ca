package dbsync

import (
	"context"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/route"
)

var _ connectors.LeftoverLister = (*source)(nil)

// Leftovers implements connectors.LeftoverLister. Only the target knows the name of the slot.
func (s *source) Leftovers() []connectors.Leftover {
	input, output := s.spec.Input.Config.(*Config), s.spec.Output.Config.(*Config)
	leftover := connectors.Leftover{
		Kind: "state of sync", Name: s.sync.Name, Place: route.MaskURL(output.URL),
		Advice: remedy.SyncInTheWay(s.sync.Advice),
		Locate: s.sync.FindSlot,
		Remove: func(ctx context.Context, ended connectors.EndedRoute) error { return s.sync.EndRoute(ctx, ended.UID) },
	}
	if sourceCapabilities(input).HoldsLog {
		leftover.Kind = "replication slot, publications and state of sync"
		leftover.Place = route.MaskURL(input.URL) + " and " + leftover.Place
		leftover.Advice = "the source keeps its log for the slot until the disk is full; " + leftover.Advice
	}

	return []connectors.Leftover{leftover}
}
