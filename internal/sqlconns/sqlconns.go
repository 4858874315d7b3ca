// Package sqlconns gives the inputs, outputs and stores of a node the connections to SQL servers that they share.
package sqlconns

import (
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/pool"
)

var servers connectors.Scoped[pool.Servers]

// Of returns the connections of a node.
func Of(scope *connectors.Scope) *pool.Servers { return servers.In(scope) }
