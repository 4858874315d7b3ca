package view

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/api/internal/words"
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

	tuning *words.Tuning // nil if the spec can't be read
}

// Leases lists all partitions that are discovered, assigned or owned, with their reported
// state.
func (s *Snapshot) Leases(about map[string]About) wire.Leases {
	partitions := map[Key]bool{}
	for p := range s.Partitions {
		partitions[p] = true
	}

	for p := range s.Assignments {
		partitions[p] = true
	}

	// While a changed input can't be listed, the partitions of the old one are still stored.
	problems := s.routeErrors()
	maps.DeleteFunc(partitions, func(p Key, _ bool) bool {
		return problems[p.Route].Error != "" && s.Partitions[p].Generation < s.Routes[p.Route].ListedSince
	})
	for p := range s.Owners {
		partitions[p] = true
	}

	reports, unplaced, idle := s.reportsByNode(), s.unplacedReasons(), s.idleStatuses()
	out := wire.Leases{Leases: make([]wire.Lease, 0, len(partitions))}
	asleep, resting := 0, 0
	for p := range partitions {
		if row, ok := s.sleeperRow(p, about[p.Route]); ok {
			out.Leases, asleep = append(out.Leases, row), asleep+1
			continue
		}

		l := s.leaseRow(p, reports, about[p.Route])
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
			l.Position, l.Lag, l.LagSeconds = st.Position, st.Lag, LagSeconds(st)
		}

		out.Leases = append(out.Leases, l)
	}

	out.Problems = slices.SortedFunc(maps.Values(problems), func(a, b wire.Problem) int { return cmp.Compare(a.Route, b.Route) })
	slices.SortFunc(out.Leases, compareLeases)
	out.Summary = s.summarizeLeases(len(partitions), asleep, resting)
	return out
}

func compareLeases(a, b wire.Lease) int {
	return cmp.Or(cmp.Compare(a.Route, b.Route), ComparePartitions(a.Partition, b.Partition))
}

// unplacedReasons returns why the scheduler could not assign a partition to any node.
func (s *Snapshot) unplacedReasons() map[Key]string {
	out := map[Key]string{}
	for _, p := range s.Statuses[s.Leader.Node].Unplaced {
		out[Key{p.Route, p.Partition}] = p.Error
	}

	return out
}

// idleStatuses returns the measured lag of partitions that no node runs.
func (s *Snapshot) idleStatuses() map[Key]lease.PartitionStatus {
	out := map[Key]lease.PartitionStatus{}
	for _, st := range s.Statuses {
		for _, p := range st.Idle {
			out[Key{p.Route, p.Partition}] = p
		}
	}

	return out
}

// LagSeconds returns the age of the oldest waiting record; -1 is unknown.
func LagSeconds(p lease.PartitionStatus) int64 {
	switch {
	case p.Lag == 0:
		return 0
	case p.LagSince.IsZero():
		return -1
	}

	return max(0, int64(time.Since(p.LagSince).Seconds()))
}

// routeErrors returns the errors that nodes report for whole routes.
func (s *Snapshot) routeErrors() map[string]wire.Problem {
	out := map[string]wire.Problem{}
	for _, node := range slices.Sorted(maps.Keys(s.Statuses)) {
		for _, r := range s.Statuses[node].Routes {
			if _, exists := s.Routes[r.Route]; exists && (out[r.Route].Error == "" || wire.IsPartial(out[r.Route])) {
				out[r.Route] = wire.NewProblem(r.Route, node+": "+r.Error, r.Since, r.Cause.Kind == cause.Unread)
			}
		}
	}

	return out
}

// reportsByNode returns the partition statuses that each node reports.
func (s *Snapshot) reportsByNode() map[string]map[Key]lease.PartitionStatus {
	out := make(map[string]map[Key]lease.PartitionStatus, len(s.Statuses))
	for node, st := range s.Statuses {
		m := make(map[Key]lease.PartitionStatus, len(st.Partitions))
		for _, p := range st.Partitions {
			m[Key{p.Route, p.Partition}] = p
		}

		out[node] = m
	}

	return out
}

func (s *Snapshot) leaseRow(p Key, reports map[string]map[Key]lease.PartitionStatus, about About) wire.Lease {
	row := s.reportedRow(p, reports, about)
	load := s.Loads[row.Owner]
	row.Load = ShareOf(load, load.Routes[p.Route][p.Partition].CPU)

	node := cmp.Or(row.Owner, s.Assignments[p].Node)
	if row.Freshness = s.freshness(node); row.Stale {
		markStale(&row, node)
	}

	return row
}

// reportedRow describes a partition as its node has last reported it.
func (s *Snapshot) reportedRow(p Key, reports map[string]map[Key]lease.PartitionStatus, about About) wire.Lease {
	totals := s.Totals[Key{s.Routes[p.Route].UID, p.Partition}]
	row := wire.Lease{
		Route: p.Route, Partition: p.Partition, Pinned: s.Pins[p].Node, Lag: -1, LagInBytes: about.LagInBytes, LagSeconds: -1, Guarantee: about.Guarantee,
		Written: totals.Written, FailingSince: totals.FailingSince,
	}
	fill := func(node string) (lease.PartitionStatus, bool) {
		st, ok := reports[node][p]
		if !ok {
			return st, false
		}

		row.State, row.Position, row.Lag, row.LagSeconds = st.State, st.Position, st.Lag, LagSeconds(st)
		row.Since, row.Reason, row.NextTry = st.Since, st.Error, st.NextTry
		row.Broken = st.Error != "" || words.Severity(st.State) >= words.Severity(lease.StateSuspended)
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

	_, exists := s.Routes[p.Route]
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
func (s *Snapshot) unassignedReason(p Key, about About) (lease.State, string) {
	r, exists := s.Routes[p.Route]
	pin := s.Partitions[p].Node
	switch {
	case !exists:
		return lease.StateUnassigned, "the route was deleted"
	case r.Paused:
		return lease.StatePaused, "paused by an operator"
	case !about.Enabled:
		return lease.StatePaused, "enabled: false"
	case s.isResting(p.Route, about):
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
	case s.CountSchedulable() == 0:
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

// CountSchedulable counts the nodes that may get partitions.
func (s *Snapshot) CountSchedulable() (n int) {
	for name := range s.Nodes {
		if !s.Cordons[name].Drain && !s.Nodes[name].Leaving {
			n++
		}
	}

	return n
}

func (s *Snapshot) summarizeLeases(partitions, asleep, resting int) wire.Summary {
	busy := s.countOwned()
	sum := wire.Summary{Nodes: len(s.Nodes), Partitions: partitions, Owned: len(s.Owners), Asleep: asleep}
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
func (s *Snapshot) NodesView(voters map[string]bool) wire.Nodes {
	held := s.countOwned()
	// A draining node may still take a partition that is assigned to it.
	wanted := map[string]bool{}
	for _, a := range s.Assignments {
		wanted[a.Node] = true
	}

	out := wire.Nodes{Nodes: make([]wire.Node, 0, len(s.Nodes))}
	for name, n := range s.Nodes {
		v := wire.Node{
			Name: name, Address: n.Address, Version: n.Version, Instance: n.Instance,
			Labels: n.Labels, Started: n.Started, State: wire.NodeActive,
			Partitions: held[name], Scheduler: s.Leader.Node == name, Voter: voters[name],
			Settles: s.Statuses[s.Leader.Node].Settling[name], Freshness: s.freshness(name),
			CPUs: s.Loads[name].Capacity, Load: ShareOf(s.Loads[name], s.Loads[name].Used()),
		}
		switch {
		case s.Cordons[name].Drain && held[name] == 0 && !wanted[name]:
			v.State = wire.NodeDrained
		case s.Cordons[name].Drain, n.Leaving:
			v.State = wire.NodeDraining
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
			out.Nodes = append(out.Nodes, wire.Node{Name: name, State: wire.NodeGone, Partitions: held[name], Voter: voters[name]})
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

	slices.SortFunc(out.Nodes, func(a, b wire.Node) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// RoutesView lists the routes, each with the worst state of its partitions.
func (s *Snapshot) RoutesView(about map[string]About) wire.Routes {
	byRoute := map[string][]wire.Lease{}
	for _, l := range s.Leases(about).Leases {
		byRoute[l.Route] = append(byRoute[l.Route], l)
	}

	// Partitions that the input no longer has still count.
	written, letters := map[string]int64{}, map[string]int64{}
	for p, totals := range s.Totals {
		written[p.Route] += totals.Written
		letters[p.Route] += totals.DeadLettered
	}

	problems, troubles, fields := s.routeErrors(), s.newTroubleFinder(), s.FieldWarnings()
	throttled, bottlenecks := s.ThrottledRoutes(), s.newBottleneckFinder()
	out := wire.Routes{Routes: make([]wire.Route, 0, len(s.Routes))}
	for _, name := range slices.Sorted(maps.Keys(s.Routes)) {
		r, a := s.Routes[name], about[name]
		v := wire.Route{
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
			v.Written += l.Written - s.Totals[Key{r.UID, l.Partition}].Written
			v.Stale = v.Stale || l.Stale

			if !l.FailingSince.IsZero() && (v.FailingSince.IsZero() || l.FailingSince.Before(v.FailingSince)) {
				v.FailingSince = l.FailingSince
			}

			if l.Guarantee != "" {
				v.Guarantee = weakerGuarantee(v.Guarantee, l.Guarantee)
			}

			if i == 0 || words.Severity(l.State) > words.Severity(v.State) {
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
			v.Note = words.LimiterNote
		}

		v.Bottleneck = bottlenecks.find(&v, a, byRoute[name])
		out.Routes = append(out.Routes, v)
	}

	return out
}

// sleeperRow describes a partition that sleeps. ok is false if it is awake or queued, or if nothing could wake it.
func (s *Snapshot) sleeperRow(p Key, about About) (row wire.Lease, ok bool) {
	partition, route := s.Partitions[p], s.Routes[p.Route]
	_, isOwned := s.Owners[p]
	_, isAlive := s.Nodes[partition.Node]
	sleep := partition.Asleep
	if partition.NeedsOwner(isAlive) || partition.IsQueued() || isOwned || route.Paused || !about.Enabled {
		return row, false
	}

	row = wire.Lease{
		Route: p.Route, Partition: p.Partition, Pinned: s.Pins[p].Node, Epoch: sleep.Epoch, State: lease.StateDone, Asleep: true,
		Position: sleep.Position, Lag: sleep.Lag, LagInBytes: about.LagInBytes, Guarantee: about.Guarantee, Since: sleep.Since,
		Written: s.Totals[Key{route.UID, p.Partition}].Written, Waits: sleep.Waits,
	}
	if row.Lag != 0 {
		row.LagSeconds = -1
	}

	return row, true
}

// WithRetired adds the partitions that retired last, unless their names have returned.
func (s *Snapshot) WithRetired(rows []wire.Lease, retired map[string]lease.Retired, about map[string]About) []wire.Lease {
	for name, route := range s.Routes {
		for _, last := range retired[route.UID].Last {
			if _, hasReturned := s.Partitions[Key{name, last.ID}]; !hasReturned {
				rows = append(rows, wire.Lease{
					Route: name, Partition: last.ID, Epoch: last.Epoch, State: lease.StateDone, Retired: true, Position: last.Position,
					LagInBytes: about[name].LagInBytes, Guarantee: about[name].Guarantee, Since: last.Since, Written: last.Written,
				})
			}
		}
	}

	slices.SortFunc(rows, compareLeases)
	return rows
}

// StateCounts returns the number of partitions in each state.
func StateCounts(leases []wire.Lease) string {
	counts := map[lease.State]int{}
	for _, l := range leases {
		counts[l.State]++
	}

	if len(counts) == 0 {
		return "no partitions yet"
	}

	states := make([]string, 0, len(counts))
	for state, n := range counts {
		states = append(states, fmt.Sprintf("%d %s", n, state))
	}

	slices.Sort(states)
	return "partitions: " + strings.Join(states, ", ")
}

// ShareOf returns which share of a node's capacity these CPUs are, or nil if it reports no load.
func ShareOf(load lease.Load, cpus float64) *float64 {
	if load.Capacity == 0 {
		return nil
	}

	return new(min(math.Round(cpus/load.Capacity*10_000)/10_000, 1))
}

// scheduleOf returns nil for a route without a schedule.
func scheduleOf(runs lease.Runs, about About) *wire.Schedule {
	if about.Schedule == nil {
		return nil
	}

	schedule := &wire.Schedule{Times: about.Schedule.String(), Reads: "new", Next: runs.Next, Requested: runs.Requested, Succeeded: runs.Succeeded}
	if about.Schedule.ReadsAll {
		schedule.Reads = "all"
	}

	if runs.IsRunning() {
		schedule.Current = &runs.Current
	}

	if runs.Last.Number != 0 {
		schedule.Last = &runs.Last
	}

	return schedule
}

// isResting reports whether a route waits for its next run.
func (s *Snapshot) isResting(name string, about About) bool {
	route := s.Routes[name]
	return about.Schedule != nil && about.Enabled && !route.Paused && !route.Runs.IsRunning()
}
