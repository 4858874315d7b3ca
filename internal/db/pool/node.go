package pool

import (
	"github.com/mqbridge/mqb/internal/lib/scope"
)

type serversKey struct{}

// OfNode returns the connections that the inputs, outputs and stores of a node share.
func OfNode(node *scope.Scope) *Servers { return scope.Value[Servers](node, serversKey{}, nil) }
