package actors

import (
	"cmp"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// StepCount has the messages that have reached a Step, those that it has passed on or written, and the bad
// records that it has refused.
type StepCount struct {
	In, Out, Refused int64
	// Returned and Covered are the lease.Counters of a write. They explain why the input has read more than it took.
	Returned, Covered int64
	// IsKnown is false for a middleware that sees no messages, such as metrics.
	IsKnown bool
}

// StepCounts returns a count for each of ListSteps, summed over the partitions that run this generation of a
// route on this node. It returns nil if there are none.
func (n *Node) StepCounts(name, uid string, generation uint64) (sums []StepCount) {
	n.mu.Lock()
	views := slices.Collect(maps.Values(n.views))
	sums = n.sums[name].stepsOf(uid, generation)
	n.mu.Unlock()

	for _, view := range views {
		counts := view.steps.Load()
		if view.key.route != name || counts == nil || counts.uid != uid || counts.generation != generation {
			continue
		}

		if sums == nil {
			sums = make([]StepCount, len(counts.steps))
		}

		if len(counts.steps) == len(sums) {
			counts.addTo(sums)
		}
	}

	return sums
}

// partitionSteps has the counts of one partition, over all its runs of one generation on this node. Only
// its atomic values change after the first run has been opened.
type partitionSteps struct {
	uid        string
	generation uint64
	steps      []countedStep
}

type countedStep struct {
	pipeline.StepCount
	title     string
	isCounted bool
	// dlq is the index of the step that takes the records that this one refuses, or -1. It is also -1 for the
	// steps before the write of a leg, because the stats of the leg include their letters.
	dlq int
	// stats belong to a write, and before is what they had counted at the start.
	stats  *pipeline.Stats
	before lease.Counters
}

func (p *partitionSteps) addTo(sums []StepCount) {
	for i := range p.steps {
		step, sum := &p.steps[i], &sums[i]
		out, refused := step.Out.Load(), step.Refused.Load()
		letters := refused
		if step.stats != nil {
			counts := step.stats.Counters()
			out, letters = counts.Written-step.before.Written, counts.DeadLettered-step.before.DeadLettered
			sum.Returned += counts.Returned - step.before.Returned
			sum.Covered += counts.Covered - step.before.Covered
		}

		sum.In, sum.Out, sum.Refused, sum.IsKnown = sum.In+step.In.Load(), sum.Out+out, sum.Refused+refused, step.isCounted
		if step.dlq >= 0 {
			sums[step.dlq].In += letters
			sums[step.dlq].Out += letters
		}
	}
}

// countSteps makes a run count the messages at each of its steps. After a restore of the coordinator, the
// number of a generation may come again with other steps.
func (v *partitionView) countSteps(rt *assembly.Runtime, run *pipeline.Config) {
	binder := stepBinder{listed: ListSteps(rt.Spec), counts: v.steps.Load()}
	if c := binder.counts; c == nil || c.uid != rt.Key.UID || c.generation != rt.Key.Generation || len(c.steps) != len(binder.listed) {
		binder.begin(rt.Key)
		v.stats.DroppedFields.Forget()
	}

	run.InputCount = binder.bindEndpoint(&rt.Spec.Input, nil)
	run.Counts.Middlewares = binder.bindStages(rt.Stages)
	if rt.Output == nil {
		run.Counts.End = binder.bindEndpoint(&rt.Spec.Output, run.Stats)
	} else {
		binder.bindBranch(&rt.Spec.Output, rt.Output, run.Output)
	}

	v.steps.Store(binder.counts)
}

// stepBinder finds the counts of the parts of a runtime. Each runtime has its own spec, but the specs of one
// generation have the same steps.
type stepBinder struct {
	listed []Step
	counts *partitionSteps
	isNew  bool // nobody else reads counts yet
}

func (b *stepBinder) begin(key assembly.Key) {
	b.counts, b.isNew = &partitionSteps{uid: key.UID, generation: key.Generation, steps: make([]countedStep, len(b.listed))}, true
	for i, step := range b.listed {
		counted := &b.counts.steps[i]
		counted.isCounted, counted.dlq = step.Kind == StepDLQ, -1
		counted.title, counted.Fields = cmp.Or(step.Title, step.Type), pipeline.NewFieldWatch(step.config())
		if step.dlq != nil && (step.leg == nil || step.leg == step.endpoint) {
			counted.dlq = slices.IndexFunc(b.listed, func(other Step) bool { return other.endpoint == step.dlq })
		}
	}
}

// bind returns the count of the first step that matches, or nil. stats is nil unless the step is a write.
func (b *stepBinder) bind(matches func(Step) bool, stats *pipeline.Stats) *pipeline.StepCount {
	at := slices.IndexFunc(b.listed, matches)
	if at < 0 {
		return nil
	}

	step := &b.counts.steps[at]
	if b.isNew {
		if step.isCounted, step.stats = true, stats; stats != nil {
			step.before = stats.Counters()
		}
	}

	return &step.StepCount
}

func (b *stepBinder) bindEndpoint(e *route.Endpoint, stats *pipeline.Stats) *pipeline.StepCount {
	return b.bind(func(step Step) bool { return step.endpoint == e }, stats)
}

func (b *stepBinder) bindStages(stages []connectors.Stage) []*pipeline.StepCount {
	counts := make([]*pipeline.StepCount, len(stages))
	for i, stage := range stages {
		if listed, ok := stage.(assembly.ListedStage); ok {
			counts[i] = b.bind(func(step Step) bool { return step.middleware == listed.Middleware }, nil)
		}
	}

	return counts
}

func (b *stepBinder) bindBranch(e *route.Endpoint, branch *assembly.Branch, opened *pipeline.Branch) {
	var stats *pipeline.Stats
	if opened.Leg != nil {
		stats = opened.Leg.Stats
	}

	opened.Entries.Counts = pipeline.StepCounts{Middlewares: b.bindStages(branch.Stages), End: b.bindEndpoint(e, stats)}
	for i, to := range branch.To {
		b.bindBranch(e.Config.(route.Composed).Branches()[i].Endpoint, to, opened.To[i])
	}
}
