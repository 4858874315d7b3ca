package actors

import (
	"slices"

	"github.com/mqbridge/mqb/route"
)

// StepKind is the role of a Step.
type StepKind string

// The kinds of steps.
const (
	StepInput      StepKind = "input"
	StepMiddleware StepKind = "middleware"
	StepOutput     StepKind = "output"
	StepDLQ        StepKind = "dlq"
)

// Step is a place that records pass on their way through a route.
type Step struct {
	Kind        StepKind
	Type, Label string
	// Title is what people call the system of an endpoint. A middleware has none.
	Title string
	// Branch is the condition or the name of the branch that begins at this step, or "".
	Branch string
	// Depth is the number of composed outputs above the step.
	Depth int

	// One of middleware and endpoint is set.
	middleware *route.Middleware
	endpoint   *route.Endpoint
	// dlq takes the records that the step refuses. It may be nil.
	dlq *route.Endpoint
	// leg is the output that the step belongs to, or nil if the step comes before several.
	leg *route.Endpoint
}

// ListSteps returns the steps of a route in running order. A dlq follows the output that has it, after all
// of its branches. Rules for writes, such as retry, are not steps.
func ListSteps(spec *route.Spec) []Step {
	place := Step{dlq: spec.DeadLetters()}
	if _, isComposed := spec.Output.Config.(route.Composed); !isComposed {
		place.leg = &spec.Output
	}

	steps := appendMiddlewares([]Step{place.atEndpoint(StepInput, &spec.Input)}, spec.Input.Middlewares, place)
	return appendOutput(steps, &spec.Output, nil)
}

func (s Step) atEndpoint(kind StepKind, e *route.Endpoint) Step {
	s.Kind, s.Type, s.Title, s.Label, s.endpoint = kind, e.Type, e.Title(), e.Label(), e
	return s
}

func appendMiddlewares(steps []Step, list []route.Middleware, place Step) []Step {
	for i, m := range slices.Backward(list) {
		if _, isDLQ := m.Config.(route.DeadLetterer); !isDLQ && !m.Capabilities().WriteRule {
			place.Kind, place.Type, place.Label, place.middleware = StepMiddleware, m.Type, m.Label(), &list[i]
			steps = append(steps, place)
		}
	}

	return steps
}

// appendOutput appends an output with its middlewares, branches and dlq. through lists the outputs above it.
func appendOutput(steps []Step, e *route.Endpoint, through []*route.Endpoint) []Step {
	place := Step{Depth: len(through), dlq: route.OutputLeg{Endpoint: e, Through: through}.DeadLetters()}
	composed, isComposed := e.Config.(route.Composed)
	if !isComposed {
		place.leg = e
	}

	steps, through = appendMiddlewares(steps, e.Middlewares, place), append(slices.Clip(through), e)
	if request, ok := e.Config.(route.Requester); ok {
		service := request.Request()
		place.dlq = route.OutputLeg{Endpoint: service, Through: through}.DeadLetters()
		step := place.atEndpoint(StepOutput, e)
		step.Label = service.Label()
		steps = appendDLQ(append(appendMiddlewares(steps, service.Middlewares, place), step), service, place.Depth)
	} else {
		steps = append(steps, place.atEndpoint(StepOutput, e))
	}

	if isComposed {
		for _, branch := range composed.Branches() {
			first := len(steps)
			steps = appendOutput(steps, branch.Endpoint, through)
			steps[first].Branch = branch.Label()
		}
	}

	return appendDLQ(steps, e, place.Depth)
}

func appendDLQ(steps []Step, e *route.Endpoint, depth int) []Step {
	if dlq := (route.OutputLeg{Endpoint: e}).DeadLetters(); dlq != nil {
		return append(steps, Step{Depth: depth}.atEndpoint(StepDLQ, dlq))
	}

	return steps
}
