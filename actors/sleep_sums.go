package actors

import (
	"maps"
	"slices"

	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/lease"
)

// sleepSum has what the partitions of a route had counted when they began to sleep on this node. Node.mu
// guards it. Its values are replaced and never changed, so they may be handed out.
type sleepSum struct {
	run   Run
	steps []StepCount
	// last is the latest of the partitions that had read records. It has the generation of steps, and
	// stands for all in the reports about fields.
	last *partitionView
}

// addSleeper moves the counters of a partition into the sum of its route. It needs n.mu.
func (n *Node) addSleeper(view *partitionView, run Run) {
	name := view.key.route
	if _, runs := n.routes[name]; !runs && !n.stopped {
		return
	}

	sum := n.sums[name]
	sum.run = addRuns(sum.run, run)
	if counts := view.steps.Load(); counts != nil && run.Status.Counters.Read > 0 {
		earlier := sum.stepsOf(counts.uid, counts.generation)
		sum.steps, sum.last = make([]StepCount, len(counts.steps)), view
		copy(sum.steps, earlier)
		counts.addTo(sum.steps)
	}

	n.sums[name] = sum
}

// stepsOf returns a copy of the counts of a generation, or nil.
func (s sleepSum) stepsOf(uid string, generation uint64) []StepCount {
	if s.last == nil {
		return nil
	}

	if counts := s.last.steps.Load(); counts.uid != uid || counts.generation != generation {
		return nil
	}

	return slices.Clone(s.steps)
}

func addRuns(sum, run Run) Run {
	legs := slices.Clone(sum.Status.Legs)
	for _, leg := range run.Status.Legs {
		at := slices.IndexFunc(legs, func(other lease.LegStatus) bool { return other.Name == leg.Name })
		if at < 0 {
			at, legs = len(legs), append(legs, lease.LegStatus{Name: leg.Name})
		}

		legs[at].Counters = legs[at].Counters.Add(leg.Counters)
	}

	return Run{
		Status: lease.PartitionStatus{
			Route: run.Status.Route, State: lease.StateDone, Lag: -1, Counters: sum.Status.Counters.Add(run.Status.Counters), Legs: legs,
		},
		Sleeps: sum.Sleeps + run.Sleeps, Bytes: sum.Bytes + run.Bytes, Commits: sum.Commits + run.Commits,
		FenceWait: sum.FenceWait + run.FenceWait, RunTime: sum.RunTime + run.RunTime, FilterRemovals: sum.FilterRemovals + run.FilterRemovals,
		Input: addCalls(sum.Input, run.Input), Output: addCalls(sum.Output, run.Output),
		DroppedFields: addByName(sum.DroppedFields, run.DroppedFields), RoundedValues: addByName(sum.RoundedValues, run.RoundedValues),
	}
}

func addCalls(sum, calls *pipeline.CallCounts) *pipeline.CallCounts {
	if calls == nil {
		return sum
	} else if sum == nil {
		return calls
	}

	within := maps.Clone(sum.Within)
	for bound, n := range calls.Within {
		within[bound] += n
	}

	return &pipeline.CallCounts{
		Messages: sum.Messages + calls.Messages, Failed: sum.Failed + calls.Failed, Errors: sum.Errors + calls.Errors,
		Calls: sum.Calls + calls.Calls, Took: sum.Took + calls.Took, Within: within,
	}
}

// Each file may have other columns, and each name is a series. So a sum counts further ones under otherNames.
const maxSummedNames, otherNames = 256, "(others)"

func addByName(sum, counts map[string]int64) map[string]int64 {
	if len(counts) == 0 {
		return sum
	}

	added := map[string]int64{}
	maps.Copy(added, sum)
	for name, n := range counts {
		if _, isKnown := added[name]; !isKnown && len(added) >= maxSummedNames {
			name = otherNames
		}

		added[name] += n
	}

	return added
}

// forgetSleepers drops what the node keeps for routes that are about to stop or change. It needs n.mu.
func (n *Node) forgetSleepers(next map[string]Route) {
	maps.DeleteFunc(n.sums, func(name string, _ sleepSum) bool { return next[name].UID != n.routes[name].UID })
	for name := range n.heldRuntimes {
		if next[name].UID != n.routes[name].UID || next[name].Generation != n.routes[name].Generation {
			n.dropRuntime(name)
		}
	}
}
