// Package scope holds what the routes of one node share. The package connectors exports it, and explains it.
package scope

import (
	"cmp"
	"sync"
)

// Scope has the values of one node. A nil *Scope stands for one default scope of the process.
type Scope struct {
	values sync.Map
}

var defaultScope Scope

// Value returns the value of a key. The first call gets it from create, or takes the zero value if create is nil.
func Value[T any](scope *Scope, key any, create func() *T) *T {
	values := &cmp.Or(scope, &defaultScope).values
	value, ok := values.Load(key)
	if !ok {
		fresh := new(T)
		if create != nil {
			fresh = create()
		}

		value, _ = values.LoadOrStore(key, fresh)
	}

	return value.(*T)
}
