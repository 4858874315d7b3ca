package run

import (
	"context"
	"slices"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/route"
)

// intakesOf returns the names of the routes that have an outbox.
func intakesOf(list []catalog.Explanation) (names []string) {
	for _, e := range list {
		if e.Spec.Outbox != nil && !e.Spec.IsDrainer() && e.Spec.Enabled {
			names = append(names, e.Spec.Name)
		}
	}

	return names
}

// summarize is SummarizeRuns that counts a message once if it passes an outbox. It is written when the
// drainer has sent it.
func (l *LocalRun) summarize(runs []actors.Run) Summary {
	s := SummarizeRuns(runs, time.Since(l.started))
	for _, name := range l.intakes {
		var stored, fetched int64
		for _, r := range runs {
			switch r.Status.Route {
			case name:
				stored, s.Bytes = stored+r.Status.Counters.Written, s.Bytes-r.Bytes
			case name + route.DrainerSuffix:
				fetched += r.Status.Counters.Read
			}
		}

		passed := min(stored, fetched)
		s.Records, s.Read = s.Records-stored, s.Read-passed
		s.Counters.Written, s.Counters.Read = s.Counters.Written-passed, s.Counters.Read-passed
		s.Rate = float64(s.Records) / s.Seconds
	}

	return s
}

// hasStoppedDrainer reports whether a drainer has stopped with an error. Its intake would wait forever.
func (l *LocalRun) hasStoppedDrainer(s *Summary) bool {
	return slices.ContainsFunc(l.intakes, func(name string) bool {
		return slices.ContainsFunc(s.stopped, func(stopped api.Lease) bool { return stopped.Route == name+route.DrainerSuffix })
	})
}

// areOutboxesDrained is for intakes that read a memory topic. All others end only when their outbox is empty.
func (l *LocalRun) areOutboxesDrained(ctx context.Context) bool {
	return !slices.ContainsFunc(l.intakes, func(name string) bool { return !l.catalog.IsDrained(ctx, name) })
}
