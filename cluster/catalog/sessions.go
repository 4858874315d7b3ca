package catalog

import (
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// namedSession is a session at a broker, under a name of the user's choice.
type namedSession struct {
	name string
	side route.Side
}

// sessionsOf returns those of a route. The sessions of an input with several partitions have names of their own.
func sessionsOf(registry *connectors.Registry, spec *route.Spec) []namedSession {
	if !spec.Enabled {
		return nil
	}

	var sessions []namedSession
	if input, _ := registry.Endpoint(spec.Input.Type); spec.Partitions <= 1 {
		sessions = append(sessions, namedSession{input.Source(spec.Input.Config).SessionName, route.Input})
	}

	var outputs []*route.Endpoint
	for _, leg := range spec.Outputs() {
		outputs = append(outputs, leg.Endpoint)
		if dlq := leg.DeadLetters(); dlq != nil { // each leg has its own connection to it
			outputs = append(outputs, dlq)
		}
	}

	for _, output := range outputs {
		sessions = append(sessions, namedSession{output.SinkCapabilities().SessionName, route.Output})
	}

	return slices.DeleteFunc(sessions, func(session namedSession) bool { return session.name == "" })
}

// sessionHolders maps session names to the routes that use them. Paused routes use none.
type sessionHolders map[string][]string

func (h sessionHolders) add(def definition) {
	for _, session := range def.sessions {
		h[session.name] = append(h[session.name], def.Spec.Name)
	}
}

// check refuses a route with a session that is in use, by another route or by another of its endpoints.
func (h sessionHolders) check(def definition) error {
	for i, session := range def.sessions {
		if slices.ContainsFunc(def.sessions[:i], func(earlier namedSession) bool { return earlier.name == session.name }) {
			return &Refusal{
				Route:  def.Spec.Name,
				Reason: "two of its endpoints have the same client id, so they would disconnect each other",
				Hint:   "give each its own client_id",
			}
		}

		for _, holder := range h[session.name] {
			if holder == def.Spec.Name {
				continue
			}

			reason := "its input has the client id of route " + holder + ", so they would take each other's messages"
			if session.side == route.Output {
				reason = "its output has the client id of route " + holder + ", so they would disconnect each other"
			}

			return &Refusal{Route: def.Spec.Name, Reason: reason, Hint: "give each route its own client_id, or remove the key"}
		}
	}

	return nil
}

// findAbandoningChange names a change after which the broker would keep messages for sessions that
// the route no longer reads. It returns "" if there is none.
func (c *Catalog) findAbandoningChange(old, next *route.Spec) string {
	if old.Input.Type != next.Input.Type {
		return ""
	}

	input, _ := c.cfg.Registry.Endpoint(old.Input.Type)
	oldSource, nextSource := input.Source(old.Input.Config), input.Source(next.Input.Config)
	before, after := max(1, old.Partitions), max(1, next.Partitions)

	switch {
	case !oldSource.Sessions:
		return ""
	case after < before || before == 1 && after > 1:
		return "partitions"
	case oldSource.Subscription == nextSource.Subscription && oldSource.SessionName != nextSource.SessionName:
		return "the client id"
	}

	return ""
}
