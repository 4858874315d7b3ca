package connectors

import "github.com/mqbridge/mqb/internal/lib/scope"

// Scope holds what the routes of one node share and what outlives their runs, such as open ports
// and topics in memory. Each node has its own, so that several can run in one process. The zero
// value is ready for use. A nil *Scope stands for one default scope of the process.
type Scope = scope.Scope

// Scoped is a variable that has its own value in each scope. Declare it at package level:
//
//	var sessions connectors.Scoped[sessionTable]
//	table := sessions.In(site.Env.Scope)
type Scoped[T any] struct {
	// New creates the value; nil gives the zero value. It may be called twice for a scope, and then
	// one result is dropped.
	New func() *T
}

// In returns the value of a scope, which may be nil. All callers get the same value, so it must be
// safe for concurrent use.
func (s *Scoped[T]) In(node *Scope) *T { return scope.Value(node, s, s.New) }
