package api

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/lease"
)

// listSteps returns the counts of this node and, unless local=true, of all other owners.
func (s *Server) listSteps(r *http.Request) (any, error) {
	ctx, name := r.Context(), r.PathValue("route")
	isLocal, err := parseBool(r.URL.Query(), "local")
	if err != nil {
		return nil, err
	}

	entry, spec, err := s.cfg.Catalog.Spec(ctx, name)
	if err != nil {
		return nil, err
	}

	out := Steps{Generation: entry.Route.Generation, Steps: lists.Map(actors.ListSteps(spec), func(step actors.Step) Step {
		return Step{Kind: string(step.Kind), Type: step.Type, Title: step.Title, Label: step.Label, Branch: step.Branch, Depth: step.Depth, In: -1, Out: -1, Refused: -1}
	})}
	owners, err := s.peers.listOwners(ctx, name)
	if err != nil {
		return nil, err
	}

	if s.cfg.StepCounts != nil && owners[s.cfg.Node] {
		addCounts(&out, s.cfg.StepCounts(name, entry.Route.UID, entry.Route.Generation))
	}

	if isLocal {
		return out, nil
	}

	nodes, err := s.peers.listLiveNodes(ctx)
	if err != nil {
		return nil, fmt.Errorf("read nodes: %w", err)
	}

	maps.DeleteFunc(nodes, func(node string, _ lease.Node) bool { return !owners[node] })
	answers, failures := askNodes[Steps](ctx, s.peers, nodes, wire.PeerTimeout, routePath(name)+"/steps?local=true")
	for _, answer := range answers {
		if answer.Generation == out.Generation {
			addCounts(&out, lists.Map(answer.Steps, func(step Step) actors.StepCount {
				return actors.StepCount{In: step.In, Out: step.Out, Refused: step.Refused, Returned: step.Returned, Covered: step.Covered, IsKnown: step.In >= 0}
			}))
		}
	}

	for _, node := range slices.Sorted(maps.Keys(failures)) {
		out.Unreachable = append(out.Unreachable, Unreachable{Node: node, Error: failures[node].Error()})
	}

	return out, nil
}

// addCounts adds the counts of one node.
func addCounts(s *Steps, counts []actors.StepCount) {
	if len(counts) != len(s.Steps) {
		return
	}

	for i, count := range counts {
		if step := &s.Steps[i]; count.IsKnown {
			step.In, step.Out, step.Refused = max(0, step.In)+count.In, max(0, step.Out)+count.Out, max(0, step.Refused)+count.Refused
			step.Returned, step.Covered = step.Returned+count.Returned, step.Covered+count.Covered
		}
	}
}

func routePath(name string) string { return "/v1/routes/" + url.PathEscape(name) }
