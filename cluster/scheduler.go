package cluster

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/cluster/plan"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

const (
	// debounceTime combines the changes that one event causes, such as the death of a
	// node. In a large cluster, tables.restTime keeps the steps further apart.
	debounceTime = 5 * time.Millisecond
	// maxMirrorWait is how long the scheduler waits to see its own writes. They usually
	// arrive within milliseconds, but a write without a change never does.
	maxMirrorWait = time.Second
	// retryInterval is the pause after an error of the coordinator.
	retryInterval = 250 * time.Millisecond
	// callTimeout limits one call to the coordinator.
	callTimeout = 5 * time.Second
)

// scheduler assigns partitions to nodes while this node is the leader. It runs
// plan.Compute after every change and writes the difference. Each write compares the
// leader's key, so that the coordinator refuses writes of an old leader. All state is
// in the coordinator, so a new leader can continue after any step.
type scheduler struct {
	cfg            *Config
	keys           lease.Keys
	session        *lease.Session
	election       *election
	mirrors        *mirrors
	tables         *tables
	specs          *specCache
	tenure         *tenure
	handoffs       handoffs
	discovery      *discovery
	log            *slog.Logger
	resignRequests chan chan error
	resigned       bool // never lead again, because the process is stopping

	types        []string            // of this node, see typeNames
	missingTypes map[string][]string // those that other nodes lack, by node
	typeAnswers  map[typeQuestion]bool

	// Revisions that the mirrors must reach before the next plan.
	wroteAssignments, wrotePartitions int64
	wroteAt                           time.Time

	leaderCtx   context.Context // ends with this leadership; nil if this node is not the leader
	stopLeading context.CancelFunc
	leaderTasks sync.WaitGroup
	wedgedRuns  *wedgedRuns
	balance     *balance

	mu          sync.Mutex
	leaderSince time.Time // start of this leadership
	published   report
	changed     wait.Signal // published has changed
}

// report is the part of the status that only the leader knows.
type report struct {
	unplaced []plan.Unplaced
	// settling has the nodes that have not settled, and when they will.
	settling map[string]time.Time
	// nodesWanted is the result of plan.NodesWanted.
	nodesWanted int
}

// run runs the scheduler until ctx ends.
func (s *scheduler) run(ctx context.Context) {
	defer s.discovery.close()
	defer s.becomeFollower()
	for ctx.Err() == nil {
		changed, session := s.mirrors.Changed(), s.session.Changed()
		var hung, loaded <-chan struct{}
		leadership := s.leaderCtx
		if leadership != nil {
			_, hung = s.wedgedRuns.current()
			loaded = s.balance.changed.Changed()
		}

		wake := s.runOnce(ctx)
		if s.leaderCtx != nil && s.leaderCtx != leadership {
			continue // a new leadership has new channels
		}

		ended := time.Now()
		var timer <-chan time.Time
		if !wake.IsZero() {
			timer = time.After(max(time.Until(wake), debounceTime))
		}

		select {
		case <-changed:
			_ = wait.Sleep(ctx, max(debounceTime, time.Until(ended.Add(s.tables.restTime()))))
		case <-hung:
		case <-loaded:
		case <-session:
		case <-timer:
		case done := <-s.resignRequests:
			s.resigned = true
			s.becomeFollower()
			done <- s.election.resign(ctx)
		case <-ctx.Done():
		}
	}
}

// resignLeadership gives up leadership for good.
func (s *scheduler) resignLeadership(ctx context.Context) error {
	done := make(chan error, 1)
	if err := wait.Send(ctx, s.resignRequests, done); err != nil {
		return err
	}

	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// runOnce does one step. It returns when the next step is due without a change; zero
// means never.
func (s *scheduler) runOnce(ctx context.Context) (wake time.Time) {
	if !s.mirrors.isSynced() {
		return time.Time{}
	}

	s.tables.updateMembers()
	now := time.Now()
	here := make(map[string]int64, len(s.tables.nodes.rows))
	for name, row := range s.tables.nodes.rows {
		here[name] = int64(row.Lease)
	}

	s.tenure.observe(now, here)

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := s.updateLeadership(ctx); err != nil {
		s.log.Debug("election", "error", err)
		return now.Add(retryInterval)
	}

	if !s.election.isLeader() {
		s.becomeFollower()
		return s.tenure.nextChange(now)
	}

	s.startLeading(now)
	s.tables.update()
	s.balance.loads.update()
	if behind := s.mirrorDeadline(now); !behind.IsZero() {
		return behind
	}

	if err := s.applyPlan(ctx, now); err != nil {
		s.log.Warn("scheduling", "term", s.election.term, "error", err)
		return now.Add(retryInterval)
	}

	wake = earlierTime(s.tenure.nextChange(now), s.handoffs.nextDeadline(now))
	if s.balance == nil { // a write has found that another node leads
		return wake
	}

	return earlierTime(wake, s.balance.nextPlan(now))
}

func earlierTime(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}

	return a
}

// updateLeadership checks whether this node is the leader, and campaigns if there is
// none. A draining node does not lead if another node can. Neither does a node that lacks a type of
// a route, if another has more types.
func (s *scheduler) updateLeadership(ctx context.Context) error {
	snapshot := s.mirrors.scheduler.Snapshot()
	if s.election.checkDeposed(snapshot) {
		s.becomeFollower() // also if this node becomes the leader again below, because the guard changes
	}

	hasSuperior := s.compareTypes()
	if s.resigned || s.tables.isDraining(s.cfg.Name) && s.hasOtherNodes() || hasSuperior && s.hasUnknownTypes() {
		return s.election.resign(ctx)
	}

	if s.election.reclaim(snapshot); s.election.isLeader() {
		return nil
	}

	return s.election.campaign(ctx, snapshot)
}

func (s *scheduler) hasOtherNodes() bool {
	for name := range s.tables.nodes.rows {
		if name != s.cfg.Name && !s.tables.isDraining(name) {
			return true
		}
	}

	return false
}

// startLeading starts the tasks of the leader.
func (s *scheduler) startLeading(now time.Time) {
	if s.leaderCtx != nil {
		return
	}

	s.leaderSince = now
	s.leaderCtx, s.stopLeading = context.WithCancel(context.Background())
	s.wedgedRuns = newWedgedRuns(s.cfg.Coordinator, s.keys, s.log)
	s.balance = newBalance(s.cfg, s.keys, s.log)
	ctx, runs, balance := s.leaderCtx, s.wedgedRuns, s.balance
	s.leaderTasks.Go(func() { runs.run(ctx) })
	s.leaderTasks.Go(func() { balance.run(ctx) })
	s.handoffs = handoffs{}
	s.wroteAssignments, s.wrotePartitions = 0, 0
}

// becomeFollower stops the tasks of the leader.
func (s *scheduler) becomeFollower() {
	if s.leaderCtx == nil {
		return
	}

	s.stopLeading()
	s.discovery.stopListers()
	s.leaderTasks.Wait()
	s.leaderCtx, s.stopLeading, s.wedgedRuns, s.balance = nil, nil, nil, nil
	s.publishReport(report{})
}

// mirrorDeadline returns until when to wait for the mirrors to show this node's last
// writes; zero means that no wait is needed. A plan with old assignments would move
// partitions again. A plan without this node's own key would remove the partitions that
// it runs, and one without the loads would move the busy ones.
func (s *scheduler) mirrorDeadline(now time.Time) time.Time {
	if here, ok := s.tables.nodes.rows[s.cfg.Name]; !ok || here.Lease != s.session.Lease() || !s.balance.loads.listed {
		if until := s.leaderSince.Add(maxMirrorWait); now.Before(until) {
			return until
		}
	}

	if s.tables.assignments.revision >= s.wroteAssignments && s.tables.partitions.revision >= s.wrotePartitions {
		return time.Time{}
	}

	if until := s.wroteAt.Add(maxMirrorWait); now.Before(until) {
		return until
	}

	return time.Time{}
}

// applyPlan computes a plan and writes it.
func (s *scheduler) applyPlan(ctx context.Context, now time.Time) error {
	s.specs.retainRoutes(s.tables.routes.rows)
	s.discovery.setTargets(s.leaderCtx, s.election.guard(), s.discoveryTargets(now))
	hung, _ := s.wedgedRuns.current()
	in := s.planInput(now, hung)
	s.balance.complete(now, in)
	result := plan.Compute(in)
	s.publishReport(report{unplaced: result.Unplaced, settling: s.tenure.listSettling(now), nodesWanted: plan.NodesWanted(in)})
	if err := s.writeAssignments(ctx, result); err != nil || !s.election.isLeader() {
		return err
	}

	s.balance.tracker.Record(now, result)
	recordMoves(s.cfg.events, result.Changes)

	if err := s.removeStale(ctx, now); err != nil || !s.election.isLeader() {
		return err
	}

	return s.removeOverdueOwners(ctx, now, hung)
}

// shouldRun reports whether the partitions of a route should run. If this node cannot
// read the spec, other nodes may still run the route.
func (s *scheduler) shouldRun(name string) bool {
	row, ok := s.tables.routes.rows[name]
	if !ok || row.value.Paused {
		return false
	}

	decoded := s.specs.decodeRoute(name, row)
	return decoded.err != nil || decoded.spec.Enabled && !isResting(&row.value, decoded.spec)
}

func (s *scheduler) planInput(now time.Time, hung map[plan.Key]string) plan.Input {
	in := plan.Input{
		Assigned: make(map[plan.Key]string, len(s.tables.assignments.rows)),
		Owners:   make(map[plan.Key]string, len(s.tables.owners.rows)),
		Wedged:   hung,
		MaxMoves: s.cfg.Moves,
		Rules:    make(map[string]plan.Rule, len(s.tables.routes.rows)),
	}
	for name := range s.tables.nodes.rows {
		in.Nodes = append(in.Nodes, s.planNode(now, name))
	}

	wanted := make(map[string]bool, len(s.tables.routes.rows))
	for name := range s.tables.routes.rows {
		wanted[name] = s.shouldRun(name)
		in.Rules[name] = s.placementRule(name)
	}

	for key := range s.tables.partitions.rows {
		if partition, ok := s.tables.currentPartition(key); ok && wanted[key.Route] && s.tables.needsNode(partition.value) {
			in.Partitions = append(in.Partitions, plan.Partition{Key: key, Node: partition.value.Node, Pin: s.tables.pinnedNode(key), Weight: partition.value.Weight})
		}
	}

	for key := range s.tables.assignments.rows {
		if assignment, ok := s.tables.currentAssignment(key); ok {
			in.Assigned[key] = assignment.value.Node
		}
	}

	for key, owner := range s.tables.owners.rows {
		in.Owners[key] = owner.value.Node
	}

	return in
}

func (s *scheduler) planNode(now time.Time, name string) plan.Node {
	return plan.Node{
		Name: name, Settled: s.tenure.isSettled(now, name), Draining: s.tables.isDraining(name),
		Excluded: s.tables.cordons.rows[name].value.Exclude, Labels: s.tables.nodes.rows[name].value.Labels,
	}
}

// placementRule combines the placement of a route's spec with the nodes that an
// operator excluded for the route. It ignores a spec that it cannot read.
func (s *scheduler) placementRule(name string) plan.Rule {
	rule := plan.Rule{Unable: s.findUnableNodes(name)}
	if decoded := s.specs.decodeRoute(name, s.tables.routes.rows[name]); decoded.err == nil {
		rule.Labels, rule.Forbidden = decoded.spec.Placement.Labels, decoded.spec.Placement.Exclude
	}

	for node, cordon := range s.tables.cordons.rows {
		if len(cordon.value.Routes) > 0 && s.tables.isExcluded(node, name) {
			rule.Excluded = append(rule.Excluded, node)
		}
	}

	return rule
}

// writeAssignments writes the changes of the plan. It also deletes assignments of
// deleted routes with the same name.
func (s *scheduler) writeAssignments(ctx context.Context, result plan.Plan) error {
	ops := map[string]lease.Op{}
	for key, assignment := range s.tables.assignments.rows {
		if _, ok := s.tables.currentAssignment(key); !ok {
			ops[assignment.Key] = lease.Delete(assignment.Key)
		}
	}

	reasons := map[plan.Reason]int{}
	for _, change := range result.Changes {
		key := s.keys.Assignment(change.Route, change.Partition)
		reasons[change.Reason]++
		if change.To == "" {
			ops[key] = lease.Delete(key)
			continue
		}

		ops[key] = lease.Put(key, lease.Encode(lease.Assignment{
			Node: change.To, Term: s.election.term, Generation: s.tables.routes.rows[change.Route].value.Generation,
		}))
		s.log.Debug("assign", "route", change.Route, "partition", change.Partition, "from", change.From, "to", change.To, "reason", change.Reason)
	}

	if len(ops) == 0 {
		return nil
	}

	res, err := writeBatches(ctx, s.cfg.Coordinator, s.election.guard(), ops)
	if res.Revision != 0 {
		s.wroteAssignments, s.wroteAt = res.Revision, time.Now()
	}

	if err != nil {
		return err
	}

	if !res.Succeeded {
		return s.checkLeadership(ctx)
	}

	if len(reasons) > 0 {
		s.log.Info("assignments changed", "term", s.election.term, "reasons", reasons, "unplaced", len(result.Unplaced), "more", result.Deferred)
	}

	return nil
}

// removeStale deletes the partitions and pins of deleted routes, stray partitions of listeners, and pins
// to nodes that have been away for long.
func (s *scheduler) removeStale(ctx context.Context, now time.Time) error {
	var partitions, pins []lease.KV
	for key, partition := range s.tables.partitions.rows {
		if _, ok := s.tables.currentPartition(key); !ok {
			partitions = append(partitions, partition.KV)
		}
	}

	for key, pin := range s.tables.pins.rows {
		if s.tables.pinnedNode(key) == "" || s.tenure.isGone(now, pin.value.Node) {
			pins = append(pins, pin.KV)
		}
	}

	rev, err := s.deleteKeys(ctx, append(partitions, s.strayListeners()...))
	if rev != 0 {
		s.wrotePartitions, s.wroteAt = rev, time.Now()
	}

	if err != nil || !s.election.isLeader() {
		return err
	}

	_, err = s.deleteKeys(ctx, pins)
	return err
}

// deleteKeys deletes keys that have not changed since they were read. It returns the
// revision of the last deletion.
func (s *scheduler) deleteKeys(ctx context.Context, old []lease.KV) (last int64, err error) {
	for some := range slices.Chunk(old, maxTxnOps-1) {
		compares := make([]lease.Compare, len(some))
		ops := make([]lease.Op, len(some))
		for i, kv := range some {
			compares[i], ops[i] = lease.ModRevisionIs(kv.Key, kv.ModRevision), lease.Delete(kv.Key)
		}

		rev, err := s.guardedWrite(ctx, compares, ops)
		if err != nil || rev == 0 {
			return last, err
		}

		last = rev
	}

	return last, nil
}

// guardedWrite runs one transaction as the leader and returns its revision, or 0 if a
// comparison failed. If the guard failed, this leadership ends. Otherwise the change
// that caused it triggers the next step.
func (s *scheduler) guardedWrite(ctx context.Context, compares []lease.Compare, ops []lease.Op) (int64, error) {
	res, err := s.cfg.Coordinator.Txn(ctx, append(s.election.guard(), compares...), ops)
	if err != nil {
		return 0, err
	}

	if res.Succeeded {
		return res.Revision, nil
	}

	return 0, s.checkLeadership(ctx)
}

// checkLeadership ends this leadership if the coordinator has another leader.
func (s *scheduler) checkLeadership(ctx context.Context) error {
	kv, _, err := s.cfg.Coordinator.Get(ctx, s.keys.Scheduler())
	if err != nil {
		return err
	}

	if kv == nil || kv.ModRevision != s.election.rev {
		s.election.loseLeadership()
		s.becomeFollower()
	}

	return nil
}

// discoveryTargets returns the routes whose partitions the leader lists: all except
// those that each node lists itself.
func (s *scheduler) discoveryTargets(now time.Time) map[string]target {
	out, homes := map[string]target{}, sync.OnceValue(s.tables.findHomes)
	for name, row := range s.tables.routes.rows {
		decoded := s.specs.decodeRoute(name, row)
		if decoded.err != nil || decoded.placement == perNode || !s.shouldRun(name) {
			continue
		}

		target := target{name: name, uid: row.value.UID, generation: row.value.Generation, run: row.value.Runs.Current.Number, routeRevision: row.CreateRevision, spec: decoded.spec}
		if decoded.placement == oneNode {
			if target.pinnedNode = s.homeNode(now, name, homes()); target.pinnedNode == "" {
				continue
			}
		}

		out[name] = target
	}

	return out
}

// homeNode returns the node of a route whose output is on one node's disk. This is the
// node of its existing partitions, even if it is dead, because their output is there.
// For a new route it is the node with the fewest assignments.
func (s *scheduler) homeNode(now time.Time, name string, homes homeTable) string {
	if home := homes.byRoute[name]; home != "" {
		return home
	}

	var candidates []string
	rule := s.placementRule(name)
	for node := range s.tables.nodes.rows {
		if !s.tables.isDraining(node) && !s.tables.isExcluded(node, name) && rule.Violation(s.planNode(now, node)) == "" {
			candidates = append(candidates, node)
		}
	}

	if len(candidates) == 0 {
		return ""
	}

	return slices.MinFunc(candidates, func(a, b string) int {
		settled := func(node string) int {
			if s.tenure.isSettled(now, node) {
				return 0
			}

			return 1
		}
		return cmp.Or(cmp.Compare(settled(a), settled(b)), cmp.Compare(homes.load[a], homes.load[b]), cmp.Compare(a, b))
	})
}

// publishReport stores the report for the node's status.
func (s *scheduler) publishReport(report report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.published.nodesWanted = report.nodesWanted // it isn't part of the stored status
	if slices.Equal(report.unplaced, s.published.unplaced) && maps.Equal(report.settling, s.published.settling) {
		return
	}

	if size := len(report.unplaced); size > 0 && size != len(s.published.unplaced) {
		s.log.Warn("partitions that no node can hold", "count", size,
			"route", report.unplaced[0].Route, "partition", report.unplaced[0].Partition, "reason", report.unplaced[0].Reason)
	}

	s.published = report
	s.changed.Notify()
}

// currentReport returns the last report, which the caller must not change, and a
// channel that is closed when it changes.
func (s *scheduler) currentReport() (report, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.published, s.changed.Changed()
}
