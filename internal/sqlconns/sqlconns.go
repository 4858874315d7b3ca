// Package sqlconns gives the inputs, outputs and stores of a node the connections to SQL servers that they share.
package sqlconns

import (
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/scope"
)

type serversKey struct{}

// Of returns the connections of a node.
func Of(node *scope.Scope) *pool.Servers { return scope.Value[pool.Servers](node, serversKey{}, nil) }
