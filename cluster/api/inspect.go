package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api/internal/doctor"
	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/lease"
)

// listEvents returns the events of this node and, unless local=true, of all other nodes.
func (s *Server) listEvents(r *http.Request) (any, error) {
	q := r.URL.Query()
	cursor, err := parseCursor(q.Get("cursor"))
	if err != nil {
		return nil, err
	}

	local, err := parseBool(q, "local")
	if err != nil {
		return nil, err
	}

	var out Events
	if s.cfg.Events != nil {
		out.Events = s.cfg.Events.After(cursor)
	}

	if local {
		return out, nil
	}

	query := url.Values{"local": {"true"}, "cursor": {q.Get("cursor")}}
	answers, unreachable := askPeers[Events](r.Context(), s.peers, wire.PeerTimeout, "/v1/events?"+query.Encode())
	out.Unreachable = unreachable
	for _, a := range answers {
		out.Events = append(out.Events, a.Events...)
	}

	cursor.See(out.Events)
	out.Cursor = formatCursor(cursor)
	slices.SortStableFunc(out.Events, func(a, b events.Event) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Seq, b.Seq))
	})
	// Several nodes may report the same event. Keep the first report.
	seen := map[string]bool{}
	route := q.Get("route")
	out.Events = slices.DeleteFunc(out.Events, func(e events.Event) bool {
		key := string(e.Kind) + " " + e.Subject
		repeated := e.Subject != "" && seen[key]
		seen[key] = true
		return repeated || route != "" && e.Route != route
	})
	if out.Events == nil {
		out.Events = []events.Event{}
	}

	return out, nil
}

// formatCursor encodes a cursor as a query string: node=instance:number.
func formatCursor(c events.Cursor) string {
	v := url.Values{}
	for node, at := range c {
		v.Set(node, at.Instance+":"+strconv.FormatUint(at.Seq, 10))
	}

	return v.Encode()
}

func parseCursor(text string) (events.Cursor, error) {
	bad := &Error{Message: "invalid cursor: use the one of an earlier answer", Code: CodeUsage}
	v, err := url.ParseQuery(text)
	if err != nil {
		return nil, bad
	}

	c := events.Cursor{}
	for node, at := range v {
		instance, number, ok := strings.Cut(at[0], ":")
		seq, err := strconv.ParseUint(number, 10, 64)
		if !ok || err != nil {
			return nil, bad
		}

		c[node] = events.Position{Instance: instance, Seq: seq}
	}

	return c, nil
}

func parseBool(q url.Values, name string) (bool, error) {
	v := q.Get(name)
	if v == "" {
		return false, nil
	}

	b, err := strconv.ParseBool(v)
	if err != nil {
		return false, &Error{Message: name + " must be true or false", Code: CodeUsage}
	}

	return b, nil
}

// runDoctor runs all checks. With local=true, it returns only the vitals of this node.
func (s *Server) runDoctor(r *http.Request) (any, error) {
	ctx := r.Context()
	local, err := parseBool(r.URL.Query(), "local")
	if err != nil {
		return nil, err
	}

	if local {
		if s.cfg.Vitals == nil {
			return Vitals{Node: s.cfg.Node, Version: s.cfg.Version, Time: time.Now()}, nil
		}

		return s.cfg.Vitals(ctx), nil
	}

	return s.doctor.Run(ctx), nil
}

// newDoctor lets a doctor ask other nodes through the server.
func (s *Server) newDoctor() *doctor.Doctor {
	return &doctor.Doctor{
		Node: s.cfg.Node, Catalog: s.cfg.Catalog, Coordinator: s.cfg.Coordinator, Keys: s.cfg.Keys, Views: s.views,
		Vitals: s.cfg.Vitals, Members: s.cfg.Members, Digests: s.cfg.Digests, Etcd: s.cfg.Etcd,
		ListNodes: s.peers.listLiveNodes, AskOutage: s.viewOutage, AskSync: s.askSync,
		AskVitals: func(ctx context.Context, nodes map[string]lease.Node, timeout time.Duration) (map[string]Vitals, map[string]error) {
			return askNodes[Vitals](ctx, s.peers, nodes, timeout, "/v1/doctor?local=true")
		},
		Verify: func(ctx context.Context, route string, req VerifyRequest) (CopyReport, error) {
			return s.verifier.verifyRoute(ctx, route, req, false)
		},
	}
}

func (s *Server) listHistory(r *http.Request) (any, error) {
	name, only := r.PathValue("route"), r.URL.Query().Get("partition")
	e, err := s.cfg.Catalog.Get(r.Context(), name)
	if err != nil {
		return nil, err
	}

	out, err := s.views.ReadHistory(r.Context(), map[string]string{e.Route.UID: name}, s.cfg.Keys.Histories(e.Route.UID), s.cfg.Keys.Owners(name))
	if err != nil || only == "" {
		return out, err
	}

	out.Runs = slices.DeleteFunc(out.Runs, func(run Run) bool { return run.Partition != only })
	if len(out.Runs) == 0 {
		return nil, fmt.Errorf("route %s: history of partition %s: %w", name, only, catalog.ErrNotFound)
	}

	return out, nil
}

// listHistories returns the history of all routes, or of those in ?routes=a,b. It ignores unknown names,
// since a route may be deleted between two calls of a client.
func (s *Server) listHistories(r *http.Request) (any, error) {
	keys := s.cfg.Keys
	routes, err := view.ListByName[lease.Route](r.Context(), s.cfg.Coordinator, keys, keys.Routes())
	if err != nil {
		return nil, fmt.Errorf("read routes: %w", err)
	}

	wanted := maps.Keys(routes)
	if filter := r.URL.Query().Get("routes"); filter != "" {
		wanted = strings.SplitSeq(filter, ",")
	}

	names := map[string]string{}
	for name := range wanted {
		if route, ok := routes[name]; ok {
			names[route.UID] = name
		}
	}

	return s.views.ReadHistory(r.Context(), names, keys.AllHistories(), keys.Owners())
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
