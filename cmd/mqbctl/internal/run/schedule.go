package run

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
)

// startSchedules asks for one run of each scheduled route, unless an interrupted one resumes. With --follow,
// it only says when the routes run.
func (l *LocalRun) startSchedules(ctx context.Context, list []catalog.Explanation) error {
	for _, e := range list {
		name, schedule := e.Spec.Name, e.Spec.Schedule
		if schedule == nil || !e.Spec.Enabled {
			continue
		}

		l.scheduled = append(l.scheduled, name)

		entry, err := l.catalog.Get(ctx, name)
		if err != nil {
			return err
		}

		switch runs := entry.Route.Runs; {
		case runs.IsRunning():
			fmt.Fprintf(l.Err, "note: route %s resumes its run of %s\n", name, catalog.FormatTime(runs.Current.Time))
		case l.follow && runs.Schedule == schedule.String() && runs.Next.Before(time.Now()):
			fmt.Fprintf(l.Err, "note: route %s has missed its run of %s, and runs now\n", name, catalog.FormatTime(runs.Next))
		case l.follow:
			fmt.Fprintf(l.Err, "note: route %s runs next at %s\n", name, catalog.FormatTime(schedule.Next(time.Now())))
		default:
			fmt.Fprintf(l.Err, "note: route %s runs once now (add --follow to keep to its schedule)\n", name)

			if _, err := l.catalog.Trigger(ctx, name, catalog.TriggerOptions{}); err != nil {
				return err
			}
		}
	}

	return nil
}

// endSchedules ends the runs that are complete. The others resume when the command runs again.
func (l *LocalRun) endSchedules(ctx context.Context, s Summary) error {
	for _, name := range l.scheduled {
		if slices.ContainsFunc(s.stopped, func(stopped api.Lease) bool { return stopped.Route == name }) {
			continue
		}

		if err := l.catalog.EndRun(ctx, name); err != nil {
			return err
		}
	}

	return nil
}

// keepCounts adds the counts of a partition whose scheduled run has ended to those of the earlier runs. It needs l.mu.
func (l *LocalRun) keepCounts(r actors.Run) {
	l.rested.Counters = l.rested.Counters.Add(r.Status.Counters)
	l.rested.Bytes += r.Bytes
}

// addRested adds the counts of scheduled runs that have ended.
func (l *LocalRun) addRested(s *Summary) {
	l.mu.Lock()
	defer l.mu.Unlock()

	s.Counters, s.Bytes = s.Counters.Add(l.rested.Counters), s.Bytes+l.rested.Bytes
	s.Records, s.Read = s.Records+l.rested.Counters.Written, s.Read+l.rested.Counters.Read

	if s.Seconds > 0 {
		s.Rate = float64(s.Records) / s.Seconds
	}
}
