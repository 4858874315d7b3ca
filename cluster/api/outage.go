package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	member "github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/cluster/api/internal/redact"
	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/api/internal/words"
	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// A request that takes longer than probeInterval makes the node read from the coordinator. If that takes
// view.ProbeTimeout, the request fails. Their sum is longer than an election, and under five seconds.
const probeInterval = 250 * time.Millisecond

// callWatched calls a handler, and cancels it if the coordinator stops answering. Its calls to the coordinator
// would otherwise wait for as long as the slowest request may take.
func (s *Server) callWatched(r *http.Request, handle func(*http.Request) (any, error)) (_ any, err error) {
	defer catchPanic(&err, s.cfg.Log, s.cfg.Node)

	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)

	go func() {
		for s.cfg.Coordinator != nil && wait.Sleep(ctx, probeInterval) == nil {
			began := time.Now()
			err := view.ProbeCoordinator(ctx, s.cfg.Coordinator, s.cfg.Keys, view.ProbeTimeout)
			if err != nil && time.Since(began) >= view.ProbeTimeout { // the handler sees a quick error itself
				cancel(err)
			}
		}
	}()

	answer, err := handle(r.WithContext(ctx))
	outage, ok := errors.AsType[*view.OutageError](context.Cause(ctx))
	if !ok {
		return answer, err
	}

	failure := &Error{Message: outage.Error(), Code: CodeUnreachable, Hint: words.OutageHint}
	if r.Method != http.MethodGet {
		failure.Details = []string{"the change may or may not have been made"}
	}

	if err != nil {
		return nil, failure
	}

	// An apply succeeds for some routes, and has an error for each of the others.
	if result, ok := answer.(ApplyResult); ok {
		for i, applied := range result.Routes {
			if applied.Error != nil && applied.Error.Code == CodeUnreachable {
				result.Routes[i].Error = failure
			}
		}
	}

	return answer, nil
}

// LocalNode is what a cluster.Node knows without the coordinator.
type LocalNode interface {
	Status() member.Status
	Outage() outage.State
	LastKnown(prefix string) []lease.KV
	WhyRouteWaits(name string) string
}

// outageReport is what a node tells another. It has errors of connectors, so redactAnswer must not know it.
type outageReport struct {
	LacksCoordinator bool             `json:"lacks_coordinator"`
	InDoubt          bool             `json:"in_doubt"`
	For              time.Duration    `json:"for"`
	Left             time.Duration    `json:"left"`
	Why              string           `json:"why,omitempty"`
	Status           lease.NodeStatus `json:"status"`
}

// getOutage returns an Outage. With local=true, it returns only the report of this node.
func (s *Server) getOutage(r *http.Request) (any, error) {
	local, err := parseBool(r.URL.Query(), "local")
	if err != nil {
		return nil, err
	}

	if local && !redact.HasFullText(r.Context()) {
		return nil, &Error{Message: "forbidden: local=true is for nodes", Code: CodeForbidden}
	}

	if local && s.cfg.Local != nil {
		return s.reportOutage(), nil
	}

	return s.viewOutage(r.Context()), nil
}

func (s *Server) reportOutage() outageReport {
	state := s.cfg.Local.Outage()
	return outageReport{
		LacksCoordinator: s.cfg.LacksCoordinator(), InDoubt: state.InDoubt, For: state.For, Left: view.TimeLeft(state), Why: state.Why,
		Status: s.cfg.Local.Status().NodeStatus,
	}
}

// viewOutage asks the nodes that this one last knew, if it lacks the coordinator.
func (s *Server) viewOutage(ctx context.Context) Outage {
	out := Outage{Node: s.cfg.Node, LacksCoordinator: s.cfg.Local != nil && s.cfg.LacksCoordinator()}
	if !out.LacksCoordinator {
		return out
	}

	snap := view.ReadLastKnown(s.cfg.Local.LastKnown, s.cfg.Keys)
	for name, node := range snap.Nodes {
		node.Instance = anyInstance // a process that has started since can't register
		snap.Nodes[name] = node
	}

	// callWatched cancels ctx once it notices the outage.
	reports, failures := askNodes[outageReport](context.WithoutCancel(ctx), s.peers, snap.Nodes, wire.PeerTimeout, "/v1/outage?local=true")
	reports[s.cfg.Node] = s.reportOutage()
	for name, report := range reports {
		snap.AddStatus(name, report.Status)
		out.Nodes = append(out.Nodes, describeReport(name, snap.Nodes[name].Address, report))
	}

	for name, err := range failures {
		out.Nodes = append(out.Nodes, describeFailure(snap.Nodes[name], err))
	}

	if !redact.HasFullText(ctx) {
		snap.Redact()
	}

	slices.SortFunc(out.Nodes, func(a, b OutageNode) int { return cmp.Compare(a.Name, b.Name) })
	out.Text, out.Advice = view.DiagnoseOutage(&out, len(snap.Nodes) > 0)
	out.Partitions = snap.Leases(s.views.DescribeRoutes(snap.Routes))
	view.ExplainPartitions(&out, s.explainWaits(snap.Routes))
	return out
}

// explainWaits returns a reason for each route whose runs can't continue.
func (s *Server) explainWaits(routes map[string]lease.Route) map[string]string {
	waits := map[string]string{}
	for name := range routes {
		if why := s.cfg.Local.WhyRouteWaits(name); why != "" {
			waits[name] = "it waits for the coordinator, because " + why
		}
	}

	return waits
}

func describeReport(name, address string, report outageReport) OutageNode {
	lasted, left := report.For.Truncate(time.Second), report.Left.Truncate(time.Second)
	node := OutageNode{Name: name, Address: address, State: OutageContinues, Seconds: int64(lasted.Seconds()), SecondsLeft: int64(left.Seconds())}
	switch {
	case !report.LacksCoordinator:
		node.State, node.Text = OutageConnected, "it reaches the coordinator"
	case !report.InDoubt:
		node.Text = "its keepalives fail, but its lease is still valid"
	case report.Left > 0:
		node.Text = fmt.Sprintf("without the coordinator for %s; fenced runs and listeners continue for up to %s", lasted, left)
	case report.For == 0:
		node.State, node.Text = OutageSuspended, "nothing runs: "+report.Why
	default:
		node.State, node.Text = OutageSuspended, fmt.Sprintf("without the coordinator for %s; all runs were suspended: %s", lasted, report.Why)
	}

	return node
}

func describeFailure(node lease.Node, err error) OutageNode {
	text := "no answer: " + withoutURL(err).Error()
	if AsError(err).Code == CodeNotFound {
		text = "it runs the older release " + node.Version + ", which can't tell, and runs nothing without the coordinator"
	}

	return OutageNode{Name: node.Name, Address: node.Address, State: OutageUnknown, Text: text}
}
