// Package actorhook lets a test in the same process make the actors of one node panic.
package actorhook

import (
	"reflect"

	"github.com/mqbridge/mqb/internal/lib/scope"
)

// Hook is empty in a release.
type Hook struct {
	// At is called before and after each work of an actor. It must be set before the node starts.
	At func(Point)
}

// Point is a moment in the life of an actor.
type Point struct {
	// Actor is node, route or partition.
	Actor string
	// Work is the type of a message, or the name of other work.
	Work   string
	IsDone bool
}

// Pass calls At, if it is set. work is a message, or the name of other work.
func (h Hook) Pass(actor string, work any, isDone bool) {
	if h.At == nil {
		return
	}

	name, isNamed := work.(string)
	if !isNamed {
		name = reflect.TypeOf(work).Name()
	}

	h.At(Point{actor, name, isDone})
}

type key struct{}

// Of returns the hook of a node.
func Of(node *scope.Scope) *Hook { return scope.Value[Hook](node, key{}, nil) }
