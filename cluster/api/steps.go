package api

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/lease"
)

// Kinds of a Step.
const (
	StepInput      = string(actors.StepInput)
	StepMiddleware = string(actors.StepMiddleware)
	StepOutput     = string(actors.StepOutput)
	StepDLQ        = string(actors.StepDLQ)
)

// Step is an input, a middleware, an output or a dlq of a route. Its counts are records, summed over the
// partitions since their present owners acquired them or the route was changed. A record that is read again
// counts again. Out of an output counts only durable records. A count is -1 if it is unknown.
type Step struct {
	Kind string `json:"kind"`
	// Type is the name in the route, such as kafka or filter.
	Type string `json:"type"`
	// Title names the system of an endpoint for people, such as PostgreSQL.
	Title string `json:"title,omitempty"`
	// Label is a short text without secrets, such as a topic, a table or an expression.
	Label string `json:"label,omitempty"`
	// Branch is the condition or the name of the branch that begins at this step, if it has one.
	Branch string `json:"branch,omitempty"`
	// Depth is the number of composed outputs, such as fanout or switch, above the step.
	Depth int   `json:"depth"`
	In    int64 `json:"in"`
	Out   int64 `json:"out"`
	// Refused counts the bad records, which became dead letters or were dropped.
	Refused int64 `json:"refused"`
	// Returned counts the records that an output had not committed when a run stopped. They are read again.
	Returned int64 `json:"returned,omitempty"`
	// Covered counts the records that were read again, and skipped because the output has them.
	Covered int64 `json:"covered,omitempty"`
}

// Steps is the answer of GET /v1/routes/{route}/steps, in running order.
type Steps struct {
	Steps      []Step `json:"steps"`
	Generation uint64 `json:"generation"`
	// Unreachable lists the owners that did not answer. The counts lack their partitions.
	Unreachable []Unreachable `json:"unreachable,omitempty"`
}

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
	owners, err := s.listOwners(ctx, name)
	if err != nil {
		return nil, err
	}

	if s.cfg.StepCounts != nil && owners[s.cfg.Node] {
		out.add(s.cfg.StepCounts(name, entry.Route.UID, entry.Route.Generation))
	}

	if isLocal {
		return out, nil
	}

	nodes, err := s.listLiveNodes(ctx)
	if err != nil {
		return nil, fmt.Errorf("read nodes: %w", err)
	}

	maps.DeleteFunc(nodes, func(node string, _ lease.Node) bool { return !owners[node] })
	answers, failures := askNodes[Steps](ctx, s, nodes, peerTimeout, routePath(name)+"/steps?local=true")
	for _, answer := range answers {
		if answer.Generation == out.Generation {
			out.add(lists.Map(answer.Steps, func(step Step) actors.StepCount {
				return actors.StepCount{In: step.In, Out: step.Out, Refused: step.Refused, Returned: step.Returned, Covered: step.Covered, IsKnown: step.In >= 0}
			}))
		}
	}

	for _, node := range slices.Sorted(maps.Keys(failures)) {
		out.Unreachable = append(out.Unreachable, Unreachable{Node: node, Error: failures[node].Error()})
	}

	return out, nil
}

// add adds the counts of one node.
func (s *Steps) add(counts []actors.StepCount) {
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
