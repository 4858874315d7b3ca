package api

import (
	"maps"
	"slices"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/throttle"
)

const limiterNote = "Its limiter holds the route back. To go faster, raise messages_per_second."

// throttledRoutes returns what slows each route down. A service comes before a limiter, which is no trouble.
func (s *Snapshot) throttledRoutes() map[string]cause.Cause {
	byRoute := map[string]cause.Cause{}
	for _, node := range slices.Sorted(maps.Keys(s.Statuses)) {
		for _, p := range s.Statuses[node].Partitions {
			if known, ok := byRoute[p.Route]; p.Cause.Kind == cause.Throttled && (!ok || known == throttle.ByLimiter) {
				byRoute[p.Route] = p.Cause
			}
		}
	}

	return byRoute
}

// throttleChecks names the routes that are held back.
func (s *Snapshot) throttleChecks() (checks []Check) {
	byRoute := s.throttledRoutes()
	for _, name := range slices.Sorted(maps.Keys(byRoute)) {
		check := Check{VerdictOK, checkRoute, name, "its limiter holds it back", ""}
		if by := byRoute[name]; by != throttle.ByLimiter {
			check.Verdict = VerdictWarn
			check.Detail, check.Advice = describeCause(name, by)
		}

		checks = append(checks, check)
	}

	return checks
}
