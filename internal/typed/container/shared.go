package container

import (
	"context"
	"sync"

	"github.com/mqbridge/mqb/internal/scope"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

// Shared is what all partitions of one output have in common on a node.
type Shared struct {
	// FirstState is the State of a tabular.Survey, or nil. Parts without an earlier state begin with it. It
	// decides which records a part takes, so it must be the same after a crash.
	FirstState []byte
	// Reread passes the messages of a partition to take once more, from the first one on, until take returns
	// false. It is nil if that isn't possible.
	Reread func(ctx context.Context, partition string, take func(*message.Batch) bool) error

	history tabular.History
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
