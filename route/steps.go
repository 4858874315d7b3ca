package route

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/expr"
)

// stepLister describes the way of a record through a route.
type stepLister struct {
	types      Types
	guarantees map[string]Guarantee // of the legs, by their names
}

// describeSteps sets the steps of the route, and the branches of a composed output.
func (in *Inference) describeSteps(spec *Spec, types Types) {
	lister := stepLister{types: types, guarantees: map[string]Guarantee{}}
	for _, leg := range in.Legs {
		lister.guarantees[leg.Name] = leg.Guarantee
	}

	inner, rules := lister.listMiddlewares(spec.Input.Middlewares)
	steps, branches := lister.listOutput(&spec.Output, "", rules)
	in.Steps, in.Branches = slices.Concat([]string{spec.Input.Type}, inner, steps), branches
}

// listMiddlewares returns the steps, and the rules for writes such as retry. The last one
// listed runs first.
func (l stepLister) listMiddlewares(list []Middleware) (steps, rules []string) {
	for _, m := range slices.Backward(list) {
		if t, ok := l.types.Middleware(m.Type); ok && t.Capabilities(m.Config).WriteRule {
			rules = append(rules, m.Type)
		} else {
			steps = append(steps, m.Type)
		}
	}

	return steps, rules
}

// listOutput returns the steps that end with an output. If it has several branches, there
// is a line for each of them, with the guarantee of its leg.
func (l stepLister) listOutput(e *Endpoint, name string, rules []string) (steps, lines []string) {
	steps, own := l.listMiddlewares(e.Middlewares)
	last := e.Type
	request, isRequest := e.Config.(Requester)
	if isRequest {
		to := request.Request()
		last += " " + to.Type
		inner, innerRules := l.listMiddlewares(to.Middlewares)
		steps, own = append(steps, inner...), append(own, innerRules...)
	}

	if rules = append(rules, own...); len(rules) > 0 {
		last += " (" + strings.Join(rules, ", ") + ")"
	}

	steps = append(steps, last)
	composed, ok := e.Config.(Composed)
	if !ok {
		return steps, nil
	}

	branches := composed.Branches()
	if isRequest {
		more, lines := l.listOutput(branches[0].Endpoint, joinLegName(name, branches, 0), nil)
		return append(steps, more...), lines
	}

	for i, branch := range branches {
		leg := joinLegName(name, branches, i)
		inner, more := l.listOutput(branch.Endpoint, leg, nil)
		line := strings.Join(inner, " → ")
		if branch.Condition != "" {
			line = expr.HideKeys(branch.Condition) + " → " + line
		}

		if more == nil {
			leg = appendLegs(nil, branch.Endpoint, leg, nil)[0].Name // it may come after a request
			line += ": " + string(l.guarantees[leg])
		}

		lines = append(lines, line)
		for _, sub := range more {
			lines = append(lines, "  "+sub)
		}
	}

	return steps, lines
}
