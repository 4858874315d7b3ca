package cluster

import (
	"sync"

	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// placement says which node lists the partitions of a route, and which nodes may hold
// them.
type placement uint8

const (
	// anywhere: the leader lists the partitions, and any node may hold them.
	anywhere placement = iota
	// perNode: each node lists and holds the partitions on its own disk.
	perNode
	// oneNode: the leader lists the partitions, and one node holds all of them. The
	// output, the checkpoint store or the state of a middleware is on that node's disk,
	// where other nodes would not find it.
	oneNode
)

// placementOf derives the placement from the locality of input, output and store. With
// shared_storage, all nodes share their disks.
func placementOf(spec *route.Spec, types route.Types) placement {
	source, sink := sourceLocality(spec, types), route.OutputCapabilities(spec, types).Locality
	switch {
	case source == route.EveryNode, source == route.NodeLocal && !spec.SharedStorage:
		return perNode
	case sink == route.NodeLocal && !spec.SharedStorage, spec.StoreLocality() == route.NodeLocal, route.MiddlewareLocality(spec, types) == route.NodeLocal:
		return oneNode
	}

	return anywhere
}

func sourceLocality(spec *route.Spec, types route.Types) (locality route.Locality) {
	if endpoint, ok := types.Endpoint(spec.Input.Type); ok && endpoint.Source != nil {
		locality = endpoint.Source(spec.Input.Config).Locality
	}

	return locality
}

// specCache decodes each revision of a route only once. Safe for concurrent use.
type specCache struct {
	types route.Types

	mu     sync.Mutex
	routes map[string]decodedRoute
}

// decodedRoute is a route that was decoded with the connectors of this process.
type decodedRoute struct {
	revision  int64
	spec      *route.Spec
	older     map[uint64]*route.Spec // without those that cannot be decoded
	placement placement
	err       error
	runs      *lease.Runs // nil unless a schedule is active
}

func newSpecCache(types route.Types) *specCache {
	return &specCache{types: types, routes: map[string]decodedRoute{}}
}

// decodeRoute returns the decoded route, from the cache if possible.
func (s *specCache) decodeRoute(name string, row row[lease.Route]) decodedRoute {
	s.mu.Lock()
	defer s.mu.Unlock()
	if decoded, ok := s.routes[name]; ok && decoded.revision == row.ModRevision {
		return decoded
	}

	known := decodedRoute{revision: row.ModRevision, older: map[uint64]*route.Spec{}}
	if known.err = row.value.CheckFormat(name); known.err != nil {
		s.routes[name] = known
		return known
	}

	if known.spec, known.err = s.decodeSpec(name, row.value.Spec, &row.value); known.err == nil {
		known.placement = placementOf(known.spec, s.types)
		if known.spec.Schedule != nil && known.spec.Enabled && !row.value.Paused {
			known.runs = new(row.value.Runs)
		}
	}

	for generation, text := range row.value.Older {
		if old, err := s.decodeSpec(name, text, &row.value); err == nil {
			known.older[generation] = old
		}
	}

	s.routes[name] = known
	return known
}

// decodeSpec decodes a spec of a stored route, with the time of its scheduled run.
func (s *specCache) decodeSpec(name, text string, stored *lease.Route) (*route.Spec, error) {
	spec, err := route.DecodeStored(name, text, s.types, stored.HasFirstDefaults())
	if err == nil && spec.Schedule != nil && stored.Runs.IsRunning() {
		if filled := spec.Schedule.FillRun(text, stored.Runs.Current.Time); filled != text {
			spec, err = route.DecodeStored(name, filled, s.types, stored.HasFirstDefaults())
		}
	}

	if err == nil {
		spec.BindOutbox(stored.UID)
	}

	return spec, err
}

// activeSchedules returns Health.Schedules.
func (s *specCache) activeSchedules() map[string]lease.Runs {
	s.mu.Lock()
	defer s.mu.Unlock()

	schedules := map[string]lease.Runs{}
	for name, decoded := range s.routes {
		if decoded.runs != nil {
			schedules[name] = *decoded.runs
		}
	}

	return schedules
}

// retainRoutes removes all other routes from the cache.
func (s *specCache) retainRoutes(routes map[string]row[lease.Route]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name := range s.routes {
		if _, ok := routes[name]; !ok {
			delete(s.routes, name)
		}
	}
}
