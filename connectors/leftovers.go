package connectors

import (
	"context"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

// LeftoverLister is a Source or a Sink whose runs leave something in its system that outlasts the route.
// Data that the route has written is not a leftover.
type LeftoverLister interface {
	// Leftovers names those things. It must not connect, since the system may be gone for good.
	Leftovers() []Leftover
}

// Leftover is something that stays in another system when a route is deleted.
type Leftover struct {
	// Kind and Name are those of the system, such as "replication slot" and "orders". Routes that
	// agree in both share the thing, unless Locate tells them apart.
	Kind, Name string
	// Place is the server, without secrets.
	Place string
	// Advice says what it costs, and how to remove it by hand.
	Advice string
	// Locate returns an identity of the server that doesn't depend on its address. It may be nil.
	Locate func(ctx context.Context) (string, error)
	// Remove removes the thing, and succeeds if it is gone already. It is called after all runs have stopped.
	// It returns a KeptError if mqb didn't create the thing, or if others use it. Remove is nil if mqb
	// never removes it.
	Remove func(ctx context.Context, route EndedRoute) error
}

// EndedRoute describes a route that will not run again.
type EndedRoute struct {
	UID string
	// HasPosition reports whether a run has stored a position, which proves that it has read the input.
	HasPosition bool
}

// KeptError says why Leftover.Remove has left something in place, such as "mqb did not create it".
type KeptError = fault.KeptError
