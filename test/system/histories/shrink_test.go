//go:build servers

package histories

import (
	"slices"
	"strings"
	"time"
)

// shrink removes ever smaller runs of steps for as long as the history fails in the same way.
func (s stage) shrink(failed *player, cause *failure, limit time.Duration) *player {
	if cause.target != "" {
		s.targets = filter(s.targets, func(d *database) bool { return d.system == cause.target })
		s.hasRoute = cause.target == captureRoute
	}

	s.ignoresStalls = cause.kind != stalled

	deadline := time.Now().Add(limit)
	try := func(steps []string) {
		if time.Now().After(deadline) || len(steps) == len(failed.steps) {
			return
		}

		result := s.play(replay(steps))
		if result.err == nil || result.err.Error() != cause.Error() || len(result.steps) >= len(failed.steps) {
			return
		}

		failed = result
	}

	// Most failures need only one table, and few kinds of steps.
	for _, name := range slices.Compact(slices.Sorted(slices.Values(tableName.FindAllString(list(failed.steps), -1)))) {
		try(filter(failed.steps, func(step string) bool { return tableName.FindString(step) != name }))
	}

	for _, word := range []string{"route", "UPDATE tab", "DELETE", "INDEX", pause, tick, "BEGIN"} {
		try(filter(failed.steps, func(step string) bool { return !strings.Contains(step, word) }))
	}

	for size := max(1, len(failed.steps)/4); size > 0; size /= 2 {
		for end := len(failed.steps); end > 0; end = min(end-size, len(failed.steps)) {
			try(slices.Concat(failed.steps[:max(0, end-size)], failed.steps[end:]))
		}
	}

	return failed
}
