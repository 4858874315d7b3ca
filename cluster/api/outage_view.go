package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	member "github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/lease"
)

// Outage is the answer of GET /v1/outage. It has what the nodes themselves know, so it needs no coordinator.
type Outage struct {
	// Node has answered. Unless it lacks the coordinator, all other fields are empty.
	Node             string `json:"node"`
	LacksCoordinator bool   `json:"lacks_coordinator"`
	// Text says whether the fault is that of one node or of all, and Advice what to do.
	Text   string `json:"text,omitempty"`
	Advice string `json:"advice,omitempty"`
	// Nodes are those that Node last saw in the coordinator.
	Nodes []OutageNode `json:"nodes,omitempty"`
	// Partitions have no load, and Written starts again with each owner.
	Partitions Leases `json:"partitions,omitzero"`
}

// OutageNode is what one node says about an outage.
type OutageNode struct {
	Name    string      `json:"name"`
	Address string      `json:"address"`
	State   OutageState `json:"state"`
	// Seconds is how long the node hasn't proven its lease, and SecondsLeft how long its runs may still continue.
	Seconds     int64  `json:"seconds"`
	SecondsLeft int64  `json:"seconds_left"`
	Text        string `json:"text"`
}

// OutageState is the state of a node in an outage.
type OutageState string

const (
	// OutageConnected renews its lease.
	OutageConnected OutageState = "connected"
	// OutageContinues lacks the coordinator, but its fenced runs and listeners continue.
	OutageContinues OutageState = "continues"
	// OutageSuspended lacks the coordinator, and runs nothing.
	OutageSuspended OutageState = "suspended"
	// OutageUnknown is silent, or of an older release.
	OutageUnknown OutageState = "unknown"
)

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

	if local && !hasFullText(r.Context()) {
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
		LacksCoordinator: s.cfg.LacksCoordinator(), InDoubt: state.InDoubt, For: state.For, Left: timeLeft(state), Why: state.Why,
		Status: s.cfg.Local.Status().NodeStatus,
	}
}

// timeLeft returns how long the runs of a node may still continue without the coordinator.
func timeLeft(state outage.State) time.Duration {
	if !state.Continues {
		return 0
	}

	return max(0, outage.Limit-state.For)
}

// viewOutage asks the nodes that this one last knew, if it lacks the coordinator.
func (s *Server) viewOutage(ctx context.Context) Outage {
	view := Outage{Node: s.cfg.Node, LacksCoordinator: s.cfg.Local != nil && s.cfg.LacksCoordinator()}
	if !view.LacksCoordinator {
		return view
	}

	snap := readLastKnown(s.cfg.Local.LastKnown, s.cfg.Keys)
	for name, node := range snap.Nodes {
		node.Instance = anyInstance // a process that has started since can't register
		snap.Nodes[name] = node
	}

	// callWatched cancels ctx once it notices the outage.
	reports, failures := askNodes[outageReport](context.WithoutCancel(ctx), s, snap.Nodes, peerTimeout, "/v1/outage?local=true")
	reports[s.cfg.Node] = s.reportOutage()
	for name, report := range reports {
		snap.addStatus(name, report.Status)
		view.Nodes = append(view.Nodes, describeReport(name, snap.Nodes[name].Address, report))
	}

	for name, err := range failures {
		view.Nodes = append(view.Nodes, describeFailure(snap.Nodes[name], err))
	}

	if !hasFullText(ctx) {
		snap.redact()
	}

	slices.SortFunc(view.Nodes, func(a, b OutageNode) int { return cmp.Compare(a.Name, b.Name) })
	view.Text, view.Advice = view.diagnose(len(snap.Nodes) > 0)
	view.Partitions = snap.Leases(s.about.describeRoutes(s.cfg.Catalog, snap.Routes))
	view.explainPartitions(s.explainWaits(snap.Routes))
	return view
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

// addStatus adds what a node reports. Its runs may be newer than the last known owners.
func (s *Snapshot) addStatus(node string, status lease.NodeStatus) {
	s.Statuses[node] = status
	for _, p := range status.Partitions {
		key := partitionKey{p.Route, p.Partition}
		if p.Epoch > s.Owners[key].Epoch && (p.State == lease.StateRunning || p.State == lease.StateDone) {
			s.Owners[key] = lease.Owner{Node: node, Epoch: p.Epoch}
		}
	}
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

// diagnose tells the fault of one node from that of the coordinator.
func (o *Outage) diagnose(knowsNodes bool) (text, advice string) {
	byState := map[OutageState][]OutageNode{}
	for _, node := range o.Nodes {
		byState[node.State] = append(byState[node.State], node)
	}

	switch connected, unknown := byState[OutageConnected], byState[OutageUnknown]; {
	case len(connected) > 0:
		return fmt.Sprintf("node %s is cut off from the coordinator, but node %s reaches it", o.Node, connected[0].Name),
			fmt.Sprintf("check the network from %s to the coordinator, and ask %s instead: --server %s", o.Node, connected[0].Name, connected[0].Address)
	case !knowsNodes:
		return "node " + o.Node + " has not reached the coordinator since it started, so it knows no other nodes", "ask another node with --server, and " + outageAdvice
	case len(unknown) > 0 && len(unknown) == len(o.Nodes)-1:
		return "node " + o.Node + " lacks the coordinator, and no other node tells whether it does",
			fmt.Sprintf("%s may be cut off, so try --server %s; otherwise %s", o.Node, unknown[0].Address, outageAdvice)
	case len(byState[OutageContinues]) > 0:
		advice = "; until then, don't stop or restart a node, since that stops the runs of all nodes"
	}

	return fmt.Sprintf("%d of %d nodes report, and none of them reaches the coordinator", len(o.Nodes)-len(byState[OutageUnknown]), len(o.Nodes)), outageAdvice + advice
}

// stateUnknown is the state of a partition whose node is OutageUnknown.
const stateUnknown lease.State = "unknown"

const noRunStarts = "it has no run, and none starts without the coordinator"

// explainPartitions replaces the states and reasons that assume a coordinator, and counts the states.
func (o *Outage) explainPartitions(waits map[string]string) {
	nodes := map[string]OutageNode{}
	for _, node := range o.Nodes {
		nodes[node.Name] = node
	}

	for i := range o.Partitions.Leases {
		row := &o.Partitions.Leases[i]
		isStarting := row.State == lease.StateAcquiring || row.State == lease.StateClaiming || row.State == lease.StateOpening
		switch node := nodes[row.Owner]; {
		case node.State == OutageConnected, row.Asleep, row.State == lease.StatePaused, row.State == lease.StateScheduled:
		case node.State == OutageUnknown:
			row.State, row.Broken, row.Reason = stateUnknown, true, "its last known owner "+node.Name+" does not report"
		case row.Counters == nil, isStarting && !row.Broken: // without counters, no node reports it
			row.State, row.Broken, row.Reason = lease.StateSuspended, true, noRunStarts
		case row.State == lease.StateSuspended && row.Reason == "":
			row.Reason = cmp.Or(waits[row.Route], noRunStarts)
			if node.State == OutageSuspended {
				row.Reason = "nothing runs on its node"
			}

			// A run that is paused reports when it began.
			if began := time.Now().Add(-time.Duration(node.Seconds) * time.Second); began.After(row.Since) {
				row.Since = began
			}
		}
	}

	o.Partitions.Summary.Text = "no partition is known"
	if len(o.Partitions.Leases) > 0 {
		o.Partitions.Summary.Text = "all " + stateCounts(o.Partitions.Leases)
	}
}

// checks returns the lines of the doctor.
func (o *Outage) checks() (checks []Check) {
	for _, node := range o.Nodes {
		check := Check{VerdictFail, checkOutage, node.Name, node.Text, ""}
		switch node.State {
		case OutageConnected:
			check.Verdict = VerdictOK
		case OutageContinues:
			check.Verdict = VerdictWarn
		}

		checks = append(checks, check)
	}

	routes := map[string]bool{}
	for _, row := range o.Partitions.Leases {
		routes[row.Route] = true
	}

	for _, check := range routeChecks(o.Partitions, slices.Sorted(maps.Keys(routes)), time.Now()) {
		check.Advice = "" // it assumes a coordinator
		checks = append(checks, check)
	}

	return checks
}
