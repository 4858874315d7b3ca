package connectors

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/route"
)

type (
	// StateServer is a server in which a route keeps state of mqb's own. mqbctl doctor calls its Inspect
	// once for all routes with the same Key.
	StateServer = durable.Server
	// OwnState is a table, a topic or the like in a StateServer, with the data that it guards.
	OwnState = durable.State
	// StateReport is the result of StateServer.Inspect.
	StateReport = durable.Report
	// Weakness is an OwnState that is less durable than the data that it guards.
	Weakness = durable.Weakness
)

// StateServers returns the servers in which a route keeps its own state, as its types declare them. spec
// must have its secrets. It doesn't connect.
func (r *Registry) StateServers(spec *route.Spec, env Env) []StateServer {
	finder := stateFinder{site: Site{Spec: spec, Env: env, registry: r}}
	finder.addInput(&spec.Input)
	for _, leg := range spec.Outputs() {
		for _, through := range leg.Through {
			finder.addMiddlewares(through)
		}

		finder.addEndpoint(leg.Endpoint, leg.Name)
		if dlq := leg.DeadLetters(); dlq != nil {
			finder.addEndpoint(dlq, LegDeadLetters)
		}
	}

	scheme, _, _ := strings.Cut(spec.CheckpointStore, "://")
	for _, t := range r.stores {
		if t.OwnState != nil && slices.Contains(t.Schemes, scheme) {
			finder.found = append(finder.found, t.OwnState(spec.CheckpointStore, spec.Access))
		}
	}

	return finder.found
}

type stateFinder struct {
	site  Site
	found []StateServer
}

// addInput also adds the inputs inside of an input.
func (f *stateFinder) addInput(input *route.Endpoint) {
	f.addEndpoint(input, "")
	if composed, ok := input.Config.(route.InputLister); ok {
		for _, inner := range composed.Inputs() {
			f.addInput(&inner.Endpoint)
		}
	}
}

func (f *stateFinder) addEndpoint(endpoint *route.Endpoint, leg string) {
	if list := f.site.registry.endpoints[endpoint.Type].OwnState; list != nil {
		site := f.site
		site.Leg = leg
		f.found = append(f.found, list(endpoint.Config, site)...)
	}

	if wrapper, ok := endpoint.Config.(route.InputWrapper); ok {
		f.addInput(&wrapper.WrappedInput().Endpoint)
	}

	f.addMiddlewares(endpoint)
}

func (f *stateFinder) addMiddlewares(endpoint *route.Endpoint) {
	for _, m := range endpoint.Middlewares {
		if list := f.site.registry.middlewares[m.Type].OwnState; list != nil {
			f.found = append(f.found, list(m.Config, f.site)...)
		}
	}
}
