package api

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// About is the part of a route's spec that the views need.
type About struct {
	Enabled       bool
	Input, Output string
	Guarantee     string
	// LagInBytes is true if lag counts bytes, not records.
	LagInBytes bool
	// HoldsLog is true if the source keeps these bytes on its disk for the route.
	HoldsLog       bool
	HasDLQ, IsSync bool
	HasGroups      bool
	Error          string
	// Schedule is nil unless the route has one.
	Schedule *route.Schedule

	InputTitle, OutputTitle string

	tuning *tuning // nil if the spec can't be read
}

// Leases lists all partitions that are discovered, assigned or owned, with their reported
// state.
func (s *Snapshot) Leases(about map[string]About) Leases {
	partitions := map[partitionKey]bool{}
	for p := range s.Partitions {
		partitions[p] = true
	}

	for p := range s.Assignments {
		partitions[p] = true
	}

	for p := range s.Owners {
		partitions[p] = true
	}

	reports, unplaced, idle := s.reportsByNode(), s.unplacedReasons(), s.idleStatuses()
	out := Leases{Leases: make([]Lease, 0, len(partitions))}
	asleep, resting := 0, 0
	for p := range partitions {
		if row, ok := s.sleeperRow(p, about[p.route]); ok {
			out.Leases, asleep = append(out.Leases, row), asleep+1
			continue
		}

		l := s.leaseRow(p, reports, about[p.route])
		if l.State == lease.StateScheduled {
			l.FailingSince, resting = time.Time{}, resting+1
		}

		if l.State == lease.StatePaused || l.State == lease.StateRunning && !l.Broken {
			l.FailingSince = time.Time{}
		}

		if why := unplaced[p]; why != "" && l.State == lease.StateUnassigned {
			l.Reason, l.Broken = why, true
		}

		if st, ok := idle[p]; ok && l.Counters == nil {
			l.Position, l.Lag, l.LagSeconds = st.Position, st.Lag, lagSeconds(st)
		}

		out.Leases = append(out.Leases, l)
	}

	out.Problems = slices.SortedFunc(maps.Values(s.routeErrors()), func(a, b Problem) int { return cmp.Compare(a.Route, b.Route) })
	slices.SortFunc(out.Leases, compareLeases)
	out.Summary = s.summarizeLeases(len(partitions), asleep, resting)
	return out
}

func compareLeases(a, b Lease) int {
	return cmp.Or(cmp.Compare(a.Route, b.Route), comparePartitions(a.Partition, b.Partition))
}

// unplacedReasons returns why the scheduler could not assign a partition to any node.
func (s *Snapshot) unplacedReasons() map[partitionKey]string {
	out := map[partitionKey]string{}
	for _, p := range s.Statuses[s.Leader.Node].Unplaced {
		out[partitionKey{p.Route, p.Partition}] = p.Error
	}

	return out
}

// idleStatuses returns the measured lag of partitions that no node runs.
func (s *Snapshot) idleStatuses() map[partitionKey]lease.PartitionStatus {
	out := map[partitionKey]lease.PartitionStatus{}
	for _, st := range s.Statuses {
		for _, p := range st.Idle {
			out[partitionKey{p.Route, p.Partition}] = p
		}
	}

	return out
}

// lagSeconds returns the age of the oldest waiting record; -1 is unknown.
func lagSeconds(p lease.PartitionStatus) int64 {
	switch {
	case p.Lag == 0:
		return 0
	case p.LagSince.IsZero():
		return -1
	}

	return max(0, int64(time.Since(p.LagSince).Seconds()))
}

// routeErrors returns the errors that nodes report for whole routes.
func (s *Snapshot) routeErrors() map[string]Problem {
	out := map[string]Problem{}
	for _, node := range slices.Sorted(maps.Keys(s.Statuses)) {
		for _, r := range s.Statuses[node].Routes {
			if _, exists := s.Routes[r.Route]; exists && (out[r.Route].Error == "" || out[r.Route].isPartial) {
				out[r.Route] = Problem{Route: r.Route, Error: node + ": " + r.Error, FailingSince: r.Since, isPartial: r.Cause.Kind == cause.Unread}
			}
		}
	}

	return out
}

// reportsByNode returns the partition statuses that each node reports.
func (s *Snapshot) reportsByNode() map[string]map[partitionKey]lease.PartitionStatus {
	out := make(map[string]map[partitionKey]lease.PartitionStatus, len(s.Statuses))
	for node, st := range s.Statuses {
		m := make(map[partitionKey]lease.PartitionStatus, len(st.Partitions))
		for _, p := range st.Partitions {
			m[partitionKey{p.Route, p.Partition}] = p
		}

		out[node] = m
	}

	return out
}

func (s *Snapshot) leaseRow(p partitionKey, reports map[string]map[partitionKey]lease.PartitionStatus, about About) Lease {
	row := s.reportedRow(p, reports, about)
	load := s.loads[row.Owner]
	row.Load = shareOf(load, load.Routes[p.route][p.partition].CPU)

	node := cmp.Or(row.Owner, s.Assignments[p].Node)
	if row.Freshness = s.freshness(node); row.Stale {
		row.markStale(node)
	}

	return row
}

// reportedRow describes a partition as its node has last reported it.
func (s *Snapshot) reportedRow(p partitionKey, reports map[string]map[partitionKey]lease.PartitionStatus, about About) Lease {
	totals := s.totals[partitionKey{s.Routes[p.route].UID, p.partition}]
	row := Lease{
		Route: p.route, Partition: p.partition, Pinned: s.Pins[p].Node, Lag: -1, LagInBytes: about.LagInBytes, LagSeconds: -1, Guarantee: about.Guarantee,
		Written: totals.Written, FailingSince: totals.FailingSince,
	}
	fill := func(node string) (lease.PartitionStatus, bool) {
		st, ok := reports[node][p]
		if !ok {
			return st, false
		}

		row.State, row.Position, row.Lag, row.LagSeconds = st.State, st.Position, st.Lag, lagSeconds(st)
		row.Since, row.Reason, row.NextTry = st.Since, st.Error, st.NextTry
		row.Broken = st.Error != "" || Severity(st.State) >= Severity(lease.StateSuspended)
		row.Guarantee = cmp.Or(st.Guarantee, row.Guarantee)
		row.Counters, row.Legs, row.Waits = new(st.Counters), st.Legs, st.Waits
		if st.Epoch > 0 || !st.FailingSince.IsZero() { // a node learns of an earlier failure when it acquires the partition
			row.FailingSince = st.FailingSince
		}

		if s.savesNoTotals(node) {
			row.Written += st.Counters.Written
		}

		return st, true
	}
	if owner, held := s.Owners[p]; held {
		st, reported := fill(owner.Node)
		row.Owner, row.Epoch = owner.Node, owner.Epoch
		if !reported || st.Epoch < owner.Epoch {
			// The owner is newer than the last report. Its error is valid until it runs.
			row.State, row.Since, row.Broken = lease.StateAcquiring, time.Time{}, st.Error != ""
		}

		return row
	}

	a, assigned := s.Assignments[p]
	if assigned {
		if st, reported := fill(a.Node); reported {
			row.Epoch = st.Epoch
			row.Reason = cmp.Or(row.Reason, "assigned to "+a.Node)
			return row
		}

		if _, alive := s.Nodes[a.Node]; alive {
			row.State, row.Reason = lease.StateAcquiring, "assigned to "+a.Node+", which has not started it yet"
			return row
		}
	}

	_, exists := s.Routes[p.route]
	row.State, row.Reason = s.unassignedReason(p, about)
	if assigned && row.State == lease.StateUnassigned {
		row.Reason = "assigned to " + a.Node + ", which is down; " + row.Reason
	}

	// Normally, waiting for the scheduler takes milliseconds.
	row.Broken = exists && row.State == lease.StateUnassigned && row.Reason != waitingForScheduler
	return row
}

// savesNoTotals reports whether a node with a status is of an older release, which has no pulse. A pulse is
// also missing if its lease has ended during Read, but then so is the node.
func (s *Snapshot) savesNoTotals(node string) bool {
	_, hasPulse := s.pulses[node]
	_, isAlive := s.Nodes[node]
	return isAlive && !hasPulse
}

// unassignedReason returns why a partition has no owner.
func (s *Snapshot) unassignedReason(p partitionKey, about About) (lease.State, string) {
	r, exists := s.Routes[p.route]
	pin := s.Partitions[p].Node
	switch {
	case !exists:
		return lease.StateUnassigned, "the route was deleted"
	case r.Paused:
		return lease.StatePaused, "paused by an operator"
	case !about.Enabled:
		return lease.StatePaused, "enabled: false"
	case s.isResting(p.route, about):
		return lease.StateScheduled, ""
	case len(s.Nodes) == 0:
		return lease.StateUnassigned, "no live nodes"
	case pin != "":
		if _, alive := s.Nodes[pin]; !alive {
			return lease.StateUnassigned, "its data is on node " + pin + ", which is down"
		}

		if s.Cordons[pin].Drain {
			return lease.StateUnassigned, "its data is on node " + pin + ", which is drained"
		}
	case s.countSchedulable() == 0:
		return lease.StateUnassigned, "all nodes are drained"
	}

	if s.Leader.Node == "" {
		return lease.StateUnassigned, noScheduler
	}

	if partition := s.Partitions[p]; partition.IsQueued() {
		return lease.StateAcquiring, "new files start in groups, and others are first"
	}

	return lease.StateUnassigned, waitingForScheduler
}

const waitingForScheduler, noScheduler = "waiting for the scheduler", "no scheduler is elected"

func (s *Snapshot) countSchedulable() (n int) {
	for name := range s.Nodes {
		if !s.Cordons[name].Drain && !s.Nodes[name].Leaving {
			n++
		}
	}

	return n
}

func (s *Snapshot) summarizeLeases(partitions, asleep, resting int) Summary {
	busy := s.countOwned()
	sum := Summary{Nodes: len(s.Nodes), Partitions: partitions, Owned: len(s.Owners), Asleep: asleep}
	for name := range s.Nodes {
		if busy[name] == 0 {
			sum.IdleNodes++
		}
	}

	for _, pulse := range s.pulses {
		sum.ReportSeconds = max(sum.ReportSeconds, pulse.Interval.Seconds())
	}

	sum.Text = fmt.Sprintf("%s, %s", wording.Count(sum.Nodes, "node"), wording.Count(partitions, "partition"))
	if asleep > 0 {
		sum.Text += fmt.Sprintf(", %d asleep", asleep)
		partitions -= asleep
	}

	if resting > 0 {
		sum.Text += fmt.Sprintf(", %d scheduled", resting)
		partitions -= resting
	}

	switch {
	case sum.Nodes > partitions && sum.IdleNodes == 1:
		sum.Text += ": 1 node is idle"
	case sum.Nodes > partitions && sum.IdleNodes > 1:
		sum.Text += fmt.Sprintf(": %d nodes are idle", sum.IdleNodes)
	case sum.Owned < partitions:
		sum.Text += fmt.Sprintf(", %d not owned", partitions-sum.Owned)
	}

	return sum
}

// countOwned counts the owned partitions of each node.
func (s *Snapshot) countOwned() map[string]int {
	out := map[string]int{}
	for _, o := range s.Owners {
		out[o.Node]++
	}

	return out
}

// NodesView lists the live nodes. It also lists dead nodes that are drained, excluded, or
// members of the embedded raft. voters has those members and whether they vote; nil without
// the embedded raft.
func (s *Snapshot) NodesView(voters map[string]bool) Nodes {
	held := s.countOwned()
	// A draining node may still take a partition that is assigned to it.
	wanted := map[string]bool{}
	for _, a := range s.Assignments {
		wanted[a.Node] = true
	}

	out := Nodes{Nodes: make([]Node, 0, len(s.Nodes))}
	for name, n := range s.Nodes {
		v := Node{
			Name: name, Address: n.Address, Version: n.Version, Instance: n.Instance,
			Labels: n.Labels, Started: n.Started, State: NodeActive,
			Partitions: held[name], Scheduler: s.Leader.Node == name, Voter: voters[name],
			Settles: s.Statuses[s.Leader.Node].Settling[name], Freshness: s.freshness(name),
			CPUs: s.loads[name].Capacity, Load: shareOf(s.loads[name], s.loads[name].Used()),
		}
		switch {
		case s.Cordons[name].Drain && held[name] == 0 && !wanted[name]:
			v.State = NodeDrained
		case s.Cordons[name].Drain, n.Leaving:
			v.State = NodeDraining
		}

		out.Nodes = append(out.Nodes, v)
	}

	gone := map[string]bool{}
	for name := range s.Cordons {
		gone[name] = true
	}

	for name := range voters {
		gone[name] = true
	}

	for name := range gone {
		if _, alive := s.Nodes[name]; !alive {
			out.Nodes = append(out.Nodes, Node{Name: name, State: NodeGone, Partitions: held[name], Voter: voters[name]})
		}
	}

	for i := range out.Nodes {
		n := &out.Nodes[i]
		n.Excluded = s.Cordons[n.Name].Exclude
		for name, uid := range s.Cordons[n.Name].Routes {
			if s.Routes[name].UID == uid {
				n.ExcludedRoutes = append(n.ExcludedRoutes, name)
			}
		}

		slices.Sort(n.ExcludedRoutes)
	}

	slices.SortFunc(out.Nodes, func(a, b Node) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// RoutesView lists the routes, each with the worst state of its partitions.
func (s *Snapshot) RoutesView(about map[string]About) Routes {
	byRoute := map[string][]Lease{}
	for _, l := range s.Leases(about).Leases {
		byRoute[l.Route] = append(byRoute[l.Route], l)
	}

	// Partitions that the input no longer has still count.
	written, letters := map[string]int64{}, map[string]int64{}
	for p, totals := range s.totals {
		written[p.route] += totals.Written
		letters[p.route] += totals.DeadLettered
	}

	problems, troubles, fields := s.routeErrors(), s.newTroubleFinder(), s.fieldWarnings()
	throttled, bottlenecks := s.throttledRoutes(), s.newBottleneckFinder()
	out := Routes{Routes: make([]Route, 0, len(s.Routes))}
	for _, name := range slices.Sorted(maps.Keys(s.Routes)) {
		r, a := s.Routes[name], about[name]
		v := Route{
			Name: name, UID: r.UID, Series: r.Series, Generation: r.Generation,
			Input: a.Input, Output: a.Output, Guarantee: a.Guarantee, Lag: -1, LagInBytes: a.LagInBytes, LagSeconds: -1, Error: cmp.Or(a.Error, problems[name].Error),
			State: lease.StateUnassigned, Written: written[r.UID], FailingSince: problems[name].FailingSince,
			DeadLettered: letters[r.UID], HasDLQ: a.HasDLQ || s.setAside[name], IsSync: a.IsSync, HasGroups: a.HasGroups, Disabled: !a.Enabled,
			Fields: fields[name], InputTitle: a.InputTitle, OutputTitle: a.OutputTitle, Schedule: scheduleOf(r.Runs, a),
		}
		if r.Paused || !a.Enabled {
			v.State = lease.StatePaused
		}

		for i, l := range byRoute[name] {
			v.Partitions++
			if l.Owner != "" {
				v.Owned++
			} else if l.Asleep {
				v.Asleep++
			}

			if l.Lag >= 0 {
				v.Lag = max(v.Lag, 0) + l.Lag
			}

			v.LagSeconds = max(v.LagSeconds, l.LagSeconds)
			v.Written += l.Written - s.totals[partitionKey{r.UID, l.Partition}].Written
			v.Stale = v.Stale || l.Stale

			if !l.FailingSince.IsZero() && (v.FailingSince.IsZero() || l.FailingSince.Before(v.FailingSince)) {
				v.FailingSince = l.FailingSince
			}

			if l.Guarantee != "" {
				v.Guarantee = weakerGuarantee(v.Guarantee, l.Guarantee)
			}

			if i == 0 || Severity(l.State) > Severity(v.State) {
				v.State = l.State
			}

			if v.Error == "" && l.Broken || l.Stale {
				v.Error = l.Reason
			}
		}

		if s.isResting(name, a) {
			v.State = lease.StateScheduled
		}

		if v.Lag != 0 {
			v.CatchUpSeconds = -1
		}

		if v.Trouble = troubles.trouble(name, a, byRoute[name]); v.Trouble == nil && throttled[name] == throttle.ByLimiter {
			v.Note = limiterNote
		}

		v.Bottleneck = bottlenecks.find(&v, a, byRoute[name])
		out.Routes = append(out.Routes, v)
	}

	return out
}

// Severity ranks states by how urgently an operator should know about them.
func Severity(s lease.State) int { return severity[s] }

var severity = map[lease.State]int{
	lease.StateDone:        0,
	lease.StateScheduled:   0,
	lease.StateRunning:     1,
	lease.StatePaused:      2,
	lease.StateDraining:    3,
	lease.StateOpening:     4,
	lease.StateClaiming:    5,
	lease.StateAcquiring:   6,
	lease.StateUnassigned:  7,
	lease.StateSuspended:   8,
	lease.StateWedged:      9,
	lease.StateQuarantined: 10,
}
