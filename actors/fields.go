package actors

import (
	"maps"
	"slices"
	"time"

	"github.com/mqbridge/mqb/lease"
)

// FieldReports returns a report for each route that drops or misses fields on this node.
func (n *Node) FieldReports() map[string]lease.FieldReport {
	n.mu.Lock()
	views, routes := slices.Collect(maps.Values(n.views)), n.routes
	for _, sum := range n.sums {
		if sum.last != nil {
			views = append(views, sum.last)
		}
	}

	n.mu.Unlock()

	byRoute, now := map[string][]lease.FieldReport{}, time.Now()
	for _, view := range views {
		name, steps, read := view.key.route, view.steps.Load(), view.stats.Read.Load()
		if steps == nil || read == 0 || steps.uid != routes[name].UID || steps.generation != routes[name].Generation {
			continue
		}

		byRoute[name] = append(byRoute[name], lease.FieldReport{
			UID: steps.uid, Generation: steps.generation, Missing: steps.missingFields(), Dropped: view.stats.DroppedFields.Report(now, read),
		})
	}

	merged := map[string]lease.FieldReport{}
	for name, reports := range byRoute {
		if sum := lease.MergeFieldReports(reports); len(sum.Missing)+len(sum.Dropped) > 0 {
			merged[name] = sum
		}
	}

	return merged
}

func (p *partitionSteps) missingFields() (missing []lease.MissingField) {
	for i := range p.steps {
		for _, field := range p.steps[i].Fields.Missing() {
			field.Step, field.Type = i, p.steps[i].title
			missing = append(missing, field)
		}
	}

	return missing
}

func (s Step) config() any {
	if s.middleware != nil {
		return s.middleware.Config
	}

	if s.Kind == StepOutput {
		return s.endpoint.Config
	}

	return nil
}
