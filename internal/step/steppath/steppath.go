// Package steppath lists what a message passes before and after a step, on its way to each output, and finds
// what the expressions, templates and switch keys there read from it.
package steppath

import (
	"slices"

	"github.com/mqbridge/mqb/route"
)

// Step is a middleware, an output, or the service of a request, which has CallsOut.
type Step struct {
	Config any
	route.MiddlewareCapabilities
}

// Path is the way from the input to one output. It leaves out the step that was asked for.
type Path struct{ Before, After []Step }

// Through returns the paths that pass the step with a config. They cover the whole route, even if the spec is
// one half of an outbox. The steps of a dlq are on no path.
func Through(spec *route.Spec, config any) (paths []Path) {
	first, last := spec, spec
	if spec.Outbox != nil {
		first, last = spec.Outbox.Intake, spec.Outbox.Drainer
	}

	for _, leg := range last.Outputs() {
		steps := appendMiddlewares(nil, &first.Input)
		for _, output := range slices.Concat(leg.Through, []*route.Endpoint{leg.Endpoint}) {
			steps = append(appendMiddlewares(steps, output), Step{Config: output.Config})
			if requester, ok := output.Config.(route.Requester); ok {
				service := requester.Request()
				steps = append(appendMiddlewares(steps, service), Step{service.Config, route.MiddlewareCapabilities{CallsOut: true}})
			}
		}

		if at := slices.IndexFunc(steps, func(step Step) bool { return step.Config == config }); at >= 0 {
			paths = append(paths, Path{Before: steps[:at], After: steps[at+1:]})
		}
	}

	return paths
}

// Middlewares returns the steps of the input and of the way to each output. One that several outputs share comes several times.
func Middlewares(spec *route.Spec) []route.Middleware {
	steps := slices.Clone(spec.Input.Middlewares)
	for _, leg := range spec.Outputs() {
		for _, endpoint := range append(slices.Clone(leg.Through), leg.Endpoint) {
			steps = append(steps, endpoint.Middlewares...)
		}
	}

	return steps
}

func appendMiddlewares(steps []Step, endpoint *route.Endpoint) []Step {
	for _, m := range slices.Backward(endpoint.Middlewares) {
		steps = append(steps, Step{m.Config, m.Capabilities()})
	}

	return steps
}
