package api

import (
	"maps"
	"slices"

	"github.com/mqbridge/mqb/internal/failure/cause"
)

// shortageChecks names the routes that wait long for memory or connections that another route holds. A wait for
// what a route holds itself is no trouble, but may be its Bottleneck.
func (s *Snapshot) shortageChecks() (checks []Check) {
	byRoute := map[string]cause.Cause{}
	for _, node := range slices.Sorted(maps.Keys(s.Statuses)) {
		for _, p := range s.Statuses[node].Partitions {
			if _, isKnown := byRoute[p.Route]; !isKnown && p.Cause.IsShortage() && !p.Cause.IsOwnShortage(p.Route) {
				byRoute[p.Route] = p.Cause
			}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(byRoute)) {
		detail, advice := describeCause(name, byRoute[name])
		checks = append(checks, Check{VerdictWarn, checkRoute, name, detail, advice})
	}

	return checks
}
