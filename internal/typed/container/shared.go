package container

import (
	"context"
	"sync"

	"github.com/mqbridge/mqb/internal/lib/scope"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

// Shared is what all partitions of one output have in common on a node.
type Shared struct {
	// First may be nil.
	First *FirstSchema
	// Reread passes the messages of a partition to take once more, from the first one on, until take returns
	// false. It is nil if that isn't possible.
	Reread func(ctx context.Context, partition string, take func(*message.Batch) bool) error

	history tabular.History
}

// FirstSchema is what parts without an earlier state begin with. It decides which records a part takes, so it
// must be the same after a crash.
type FirstSchema struct {
	// State is that of a tabular.Survey.
	State []byte `json:"state"`
	// Only has the ids of the surveyed partitions, if the schema could refuse good records of others.
	Only map[string]bool `json:"only,omitempty"`
}

// firstState returns the state for the first part of a partition, or nil.
func (o Options) firstState() []byte {
	first := o.Shared.First
	if first == nil || len(first.State) == 0 {
		return nil
	}

	if first.Only == nil || first.Only[o.Partition] {
		return first.State
	}

	o.Shared.history.Expect(o.Settings, first.State)

	return nil
}

type outputName struct{ route, leg string }

func offers(node *scope.Scope) *sync.Map { return scope.Value[sync.Map](node, outputName{}, nil) }

// Offer is for a program that knows the input of an output. It calls Offer before the route starts.
func (s *Shared) Offer(node *scope.Scope, route, leg string) {
	offers(node).Store(outputName{route, leg}, s)
}

// SharedOf returns what was offered for an output, or else a new value.
func SharedOf(node *scope.Scope, route, leg string) *Shared {
	if offered, ok := offers(node).Load(outputName{route, leg}); ok {
		return offered.(*Shared)
	}

	return new(Shared)
}
