package api

import (
	"fmt"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/internal/cause"
	"github.com/mqbridge/mqb/internal/wording"
)

// shortage is a long wait of a route's partitions for memory or for connections.
type shortage struct {
	cause.Cause
	node       string
	partitions int
}

// shortages returns what each route waits for. A wait for another route comes before one for the route itself.
func (s *Snapshot) shortages() map[string]shortage {
	byRoute := map[string]shortage{}
	for _, node := range slices.Sorted(maps.Keys(s.Statuses)) {
		for _, p := range s.Statuses[node].Partitions {
			if !p.Cause.IsShortage() {
				continue
			}

			known := byRoute[p.Route]
			if known.partitions == 0 || known.IsOwnShortage(p.Route) && !p.Cause.IsOwnShortage(p.Route) {
				known = shortage{Cause: p.Cause, node: node}
			}

			if known.Cause == p.Cause && known.node == node {
				known.partitions++
			}

			byRoute[p.Route] = known
		}
	}

	return byRoute
}

// describeOwn returns the sentences for a route that waits for what it holds itself.
func (s shortage) describeOwn() string {
	what, setting := "free memory", "--memory"
	if s.Kind == cause.NoConnection {
		what, setting = "a connection", "max_connections, and apply with --position keep"
	}

	return fmt.Sprintf("On %s, %s must wait for %s while the route writes what it has read. To read more at once, raise %s.",
		s.node, wording.Count(s.partitions, "partition"), what, setting)
}

// shortageChecks names the routes that wait for memory or for connections.
func (s *Snapshot) shortageChecks() (checks []Check) {
	byRoute := s.shortages()
	for _, name := range slices.Sorted(maps.Keys(byRoute)) {
		check, wait := Check{Verdict: VerdictOK, Check: checkRoute, Subject: name}, byRoute[name]
		if wait.IsOwnShortage(name) {
			check.Detail = wait.describeOwn()
		} else {
			check.Verdict = VerdictWarn
			check.Detail, check.Advice = describeCause(name, wait.Cause)
		}

		checks = append(checks, check)
	}

	return checks
}
