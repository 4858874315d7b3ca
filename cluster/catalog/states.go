package catalog

import (
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/route"
)

// listStates returns what the middlewares of a route keep in their stores. It doesn't connect. The list only
// informs, so it lacks those that this node can't build.
func (c *Catalog) listStates(spec *route.Spec) (states []connectors.Leftover) {
	spec, err := connectors.WithSecrets(spec)
	if err != nil {
		return nil
	}

	middlewares := slices.Clone(spec.Input.Middlewares)
	for _, leg := range spec.Outputs() {
		middlewares = append(middlewares, leg.Middlewares()...)
	}

	keepers := slices.DeleteFunc(middlewares, func(m route.Middleware) bool {
		_, isKeeper := m.Config.(route.StateKeeper)
		return !isKeeper
	})

	var built inventory
	defer built.close()

	stages, _ := c.cfg.Registry.Stages(spec, keepers, nil, c.cfg.Env)
	for _, stage := range stages {
		built.add(stage)
	}

	for _, state := range built.leftovers {
		if !hasState(states, state) { // several outputs may have one
			states = append(states, state)
		}
	}

	return states
}

func hasState(states []connectors.Leftover, wanted connectors.Leftover) bool {
	return slices.ContainsFunc(states, func(state connectors.Leftover) bool {
		return state.Kind == wanted.Kind && state.Name == wanted.Name && state.Place == wanted.Place
	})
}

// describeRecount returns a sentence for each state that a route counts into again if it starts again.
func (c *Catalog) describeRecount(spec *route.Spec) []string {
	return lists.Map(c.listStates(spec), func(state connectors.Leftover) string {
		return describeLeftover(state).What + " stay in " + state.Place + ", and records that are read again count on top of them"
	})
}

// describeLeftStates returns a sentence for each state that a change of a route leaves behind.
func (c *Catalog) describeLeftStates(old, next *route.Spec) (sentences []string) {
	before := c.listStates(old)
	if len(before) == 0 {
		return nil
	}

	after := c.listStates(next)
	for _, state := range before {
		if !hasState(after, state) {
			sentences = append(sentences, describeLeftover(state).What+" stay behind in "+state.Place+": states with another name or store start empty")
		}
	}

	return sentences
}
