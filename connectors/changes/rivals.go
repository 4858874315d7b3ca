package changes

import (
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// clusterRoutes has the routes of a cluster at one time.
type clusterRoutes struct{ writers func() *route.Writers }

var currentRoutes connectors.Scoped[atomic.Pointer[clusterRoutes]]

// SetRoutes tells the selectors of a node which routes its cluster has, also paused ones. See route.Writers.
func SetRoutes(node *connectors.Scope, specs []*route.Spec) {
	currentRoutes.In(node).Store(&clusterRoutes{sync.OnceValue(func() *route.Writers { return route.NewWriters(specs) })})
}

// rivalWatch follows the routes, because a rival may be added while a selector runs.
type rivalWatch struct {
	current *atomic.Pointer[clusterRoutes]
	checked *clusterRoutes
	problem string
}

// check returns the result of route.Writers.Rivalry.
func (w *rivalWatch) check(path *route.ChangePath) string {
	if routes := w.current.Load(); routes != w.checked {
		w.checked, w.problem = routes, routes.writers().Rivalry(path)
	}

	return w.problem
}
