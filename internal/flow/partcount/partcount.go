// Package partcount counts the parts that the routes of a node create, for the doctor.
package partcount

import (
	"sync"

	"github.com/mqbridge/mqb/internal/lib/scope"
)

// Count is a number of parts, and their size as they are stored.
type Count struct{ Parts, Bytes int64 }

// Counter is safe for concurrent use.
type Counter struct {
	mu     sync.Mutex
	routes map[string]Count
}

type scopeKey struct{}

// Of returns the counter of a node.
func Of(node *scope.Scope) *Counter { return scope.Value[Counter](node, scopeKey{}, nil) }

// Add counts one part of a route.
func (c *Counter) Add(route string, size int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.routes == nil {
		c.routes = map[string]Count{}
	}

	c.routes[route] = Count{c.routes[route].Parts + 1, c.routes[route].Bytes + size}
}

// Take returns the counts since its last call, by route.
func (c *Counter) Take() map[string]Count {
	c.mu.Lock()
	defer c.mu.Unlock()

	routes := c.routes
	c.routes = nil
	return routes
}
