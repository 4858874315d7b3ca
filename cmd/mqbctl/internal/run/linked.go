package run

import (
	"context"
	"maps"
	"slices"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/memory"
	"github.com/mqbridge/mqb/route"
)

// linkedRoutes returns the routes that read what others write to the memory of this node. They
// must not end at an empty topic: its later records would be lost, or block their writer.
func linkedRoutes(scope *connectors.Scope, list []catalog.Explanation) map[string]memory.Link {
	linked := map[string]memory.Link{}
	for _, e := range list {
		if link, ok := memory.LinkIn(scope, e.Spec.Input.Config); ok && len(list) > 1 && e.Spec.Enabled && !e.Spec.ExitOnEmpty {
			linked[e.Spec.Name] = link
		}
	}

	return linked
}

func (l *LocalRun) exitsOnEmpty(spec *route.Spec) bool {
	_, isLinked := l.linked[spec.Name]
	return !l.follow && !isLinked && spec.Schedule == nil
}

// isComplete reports whether all routes have ended, and the linked ones have nothing left to write.
// It then updates the summary. A linked route that has stopped ends the run, since it blocks others.
func (l *LocalRun) isComplete(ctx context.Context, s *Summary, tree *actors.Node) bool {
	if l.hasStoppedDrainer(s) {
		return true
	}

	others := maps.Clone(l.expected)
	for name := range l.linked {
		delete(others, name)
		if slices.ContainsFunc(s.stopped, func(stopped api.Lease) bool { return stopped.Route == name }) {
			return true
		}
	}

	if complete := s.isComplete(others); !complete || len(l.linked) == 0 {
		return complete
	}

	// Messages pass from topics to outboxes and back, so look at the topics before and after.
	links := slices.Collect(maps.Values(l.linked))
	if !memory.AreSettled(links) || !l.areOutboxesDrained(ctx) || !memory.AreSettled(links) {
		return false
	}

	*s = l.summarize(tree.Runs())
	return s.Counters.InFlight() == 0
}
