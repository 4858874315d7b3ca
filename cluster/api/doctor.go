package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

// Verdict is the result of a check.
type Verdict string

const (
	VerdictOK   Verdict = "ok"
	VerdictWarn Verdict = "warn"
	VerdictFail Verdict = "fail"
)

// Check is the result of one check.
type Check struct {
	Verdict Verdict `json:"verdict"`
	// Check is the name of the check. Names are stable.
	Check string `json:"check"`
	// Subject is the node, route or store, "" for the cluster.
	Subject string `json:"subject,omitempty"`
	Detail  string `json:"detail"`
	// Advice says what to do; "" if nothing is wrong.
	Advice string `json:"advice,omitempty"`
}

// Report is the answer of GET /v1/doctor.
type Report struct {
	Checks []Check `json:"checks"`
	// Failed and Warned are the numbers of checks with that verdict.
	Failed int `json:"failed"`
	Warned int `json:"warned"`
}

// Vitals are measurements that a node takes of itself.
type Vitals struct {
	Node    string    `json:"node"`
	Version string    `json:"version"`
	Time    time.Time `json:"time"` // by its wall clock
	// NotReady is why the node is not ready; "" if it is.
	NotReady string        `json:"not_ready,omitempty"`
	Lease    lease.Margins `json:"lease"`
	// Write is how long a small write to the coordinator took. If it failed, WriteError is
	// set instead.
	Write      time.Duration `json:"write"`
	WriteError string        `json:"write_error,omitempty"`
	// Commits is how many commits per second the node's partitions make in the coordinator.
	Commits float64 `json:"commits"`
	// Writes has the routes whose partitions keep writing on the node. It may be nil, and is a pointer so that
	// Vitals stays comparable.
	Writes *map[string]WriteRates `json:"writes,omitempty"`
	// DiskFree and DiskTotal are bytes of the file system of DataDir; 0 if unknown.
	DataDir   string `json:"data_dir"`
	DiskFree  uint64 `json:"disk_free"`
	DiskTotal uint64 `json:"disk_total"`
	// RoutesFile is nil without --routes.
	RoutesFile *RoutesFile `json:"routes_file,omitempty"`
	// Panics is nil if the node doesn't count them.
	Panics *actors.Panics `json:"panics,omitempty"`
}

// Member is one node of the embedded raft.
type Member struct {
	Node, Address            string
	Voter, Leader, Reachable bool
}

// Limits for warnings and failures.
const (
	// CommitBound is the recommended maximum of checkpoint commits per second in the
	// coordinator. With more, keepalives of leases could come too late.
	CommitBound = 500
	// skewBound is how far wall clocks may differ before displayed times mislead. Nothing
	// else depends on them (invariant 7).
	skewBound = 2 * time.Second

	diskWarn, diskFail = 1 << 30, 100 << 20
)

// vitalsTimeout is longer than a node needs if its coordinator does not answer.
const vitalsTimeout = 5 * time.Second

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

	return newReport(s.runChecks(ctx)), nil
}

// runChecks checks the cluster. Without the coordinator, it has only the quorum and what the nodes themselves know.
func (s *Server) runChecks(ctx context.Context) []Check {
	var members, states, nodes, storage, stores, ownState, routes, copies []Check
	var wg panics.WaitGroup // some checks run connectors
	ownVitals := sync.OnceValue(func() map[string]Vitals { return s.measureSelf(ctx) })
	wg.Go(func() { ownVitals() })
	wg.Go(func() { members = s.checkMembers(ctx) })

	if err := probeCoordinator(ctx, s.cfg.Coordinator, s.cfg.Keys, probeTimeout); err != nil {
		checks := s.checkWithoutCoordinator(ctx, err)
		wg.Wait()
		for name, vitals := range ownVitals() {
			checks = append(checks, checkVitals(name, vitals)...)
		}

		return append(checks, members...)
	}

	wg.Go(func() { nodes = s.checkNodes(ctx, ownVitals) })
	wg.Go(func() { states = s.checkRaftState(ctx) })
	wg.Go(func() { storage = s.checkEtcd(ctx) })
	wg.Go(func() { stores = s.checkStores(ctx) })
	wg.Go(func() { ownState = s.checkOwnState(ctx) })
	wg.Go(func() { routes = s.checkRoutes(ctx) })
	wg.Go(func() { copies = s.checkCopies(ctx) })
	wg.Wait()

	return slices.Concat(members, states, nodes, storage, stores, ownState, routes, copies)
}

func (s *Server) checkWithoutCoordinator(ctx context.Context, err error) []Check {
	view := s.viewOutage(ctx)
	if !view.LacksCoordinator {
		return []Check{{VerdictFail, checkCoordinator, "", err.Error() + "; other nodes and the routes were not checked", outageAdvice}}
	}

	return append(view.checks(),
		Check{VerdictFail, checkCoordinator, "", err.Error(), view.Advice},
		Check{VerdictFail, checkOutage, "", view.Text + "; the following is what the nodes themselves know", ""})
}

// measureSelf returns the vitals of this node by its name, or nothing if they are turned off.
func (s *Server) measureSelf(ctx context.Context) map[string]Vitals {
	if s.cfg.Vitals == nil {
		return nil
	}

	return map[string]Vitals{s.cfg.Node: s.cfg.Vitals(ctx)}
}

func newReport(checks []Check) Report {
	report := Report{Checks: checks}
	slices.SortStableFunc(report.Checks, func(a, b Check) int {
		return cmp.Or(cmp.Compare(slices.Index(checkOrder, a.Check), slices.Index(checkOrder, b.Check)), cmp.Compare(a.Subject, b.Subject))
	})
	for _, c := range report.Checks {
		switch c.Verdict {
		case VerdictFail:
			report.Failed++
		case VerdictWarn:
			report.Warned++
		}
	}

	return report
}

// The names of the checks, in the order of the report.
const (
	checkQuorum      = "quorum"
	checkCoordinator = "coordinator"
	checkOutage      = "outage"
	checkSize        = "etcd-size"
	checkAlarm       = "etcd-alarm"
	checkCompaction  = "etcd-compaction"
	checkWrite       = "coordinator-write"
	checkScheduler   = "scheduler"
	checkNode        = "node"
	checkAddress     = "address"
	checkLease       = "lease"
	checkClock       = "clock"
	checkVersions    = "versions"
	checkDisk        = "disk"
	checkLoad        = "checkpoint-load"
	checkStore       = "checkpoint-store"
	checkDurability  = "durability"
	checkRoute       = "route"
	checkCopy        = "copy"
	checkFields      = "fields"
	checkTinyWrites  = "tiny-writes"
	checkSlot        = "slot"
	checkTables      = "tables"
	checkDefaults    = "defaults"
	checkScale       = "scale"
	checkNames       = "file-names"
)

var checkOrder = []string{
	checkQuorum, checkState, checkCoordinator, checkOutage, checkSize, checkAlarm, checkCompaction, checkWrite, checkScheduler, checkNode, checkAddress,
	checkLease, checkClock, checkVersions, checkDisk, checkPanics, checkLoad, checkStore, checkDurability, checkRoutesFile, checkRoute, checkCopy, checkFields, checkSlot,
	checkTinyWrites, checkTables, checkDefaults, checkNames, checkScale,
}

// checkMembers checks the quorum of the embedded raft.
func (s *Server) checkMembers(ctx context.Context) []Check {
	if s.cfg.Members == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	var leader string
	var voters, live int
	var unreachable []string
	for _, m := range s.cfg.Members(ctx) {
		if m.Leader {
			leader = m.Node
		}

		if m.Voter {
			voters++
			if m.Reachable {
				live++
			}
		}

		if !m.Reachable {
			unreachable = append(unreachable, m.Node+" at "+m.Address)
		}
	}

	c := Check{Verdict: VerdictOK, Check: checkQuorum,
		Detail: fmt.Sprintf("%d of %d voters reachable, leader %s", live, voters, cmp.Or(leader, "none"))}
	if len(unreachable) > 0 {
		c.Verdict = VerdictWarn
		c.Detail += "; not reachable: " + strings.Join(unreachable, ", ")
		c.Advice = "start each of them again; if a node is lost for good, run mqbctl nodes remove"
	}

	switch {
	case live <= voters/2:
		c.Verdict = VerdictFail
		c.Advice = "more than half of the voters must run: start them again, or restore a backup with mqbd restore"
	case leader == "":
		c.Verdict = VerdictFail
		c.Advice = "wait for an election; if none succeeds, check the network between the voters"
	case voters == 2 && c.Verdict == VerdictOK:
		c.Verdict = VerdictWarn
		c.Advice = "with two voters, losing one stops the cluster: join a third node"
	}

	return []Check{c}
}

// checkNodes gets and checks the vitals of every node.
func (s *Server) checkNodes(ctx context.Context, ownVitals func() map[string]Vitals) []Check {
	var out []Check
	live, err := s.listLiveNodes(ctx)
	if err != nil {
		out = append(out, Check{VerdictFail, checkCoordinator, "", "cannot list the nodes: " + err.Error(), outageAdvice})
	}

	asked := time.Now()
	vitals, failures := askNodes[Vitals](ctx, s, live, vitalsTimeout, "/v1/doctor?local=true")
	answered := time.Now()
	for name, err := range failures {
		out = append(out, checkSilentNode(name, err))
	}

	var commits float64
	maps.Copy(vitals, ownVitals())
	for name, v := range vitals {
		out = append(out, checkVitals(name, v)...)
		if name != s.cfg.Node {
			out = append(out, checkSkew(name, v.Time, asked, answered))
		}

		commits += v.Commits
	}

	versions := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(live)) {
		versions[live[name].Version] = append(versions[live[name].Version], name)
	}

	out = slices.Concat(out, checkAddresses(live), s.checkWriteSizes(ctx, vitals))
	return append(out, checkVersionsOf(versions), checkCommits(commits), s.checkScheduler(ctx))
}

// checkSilentNode reports a node whose vitals are unknown.
func checkSilentNode(name string, err error) Check {
	if _, ok := errors.AsType[*wrongPeerError](err); ok {
		return Check{VerdictWarn, checkNode, name, "not checked: " + err.Error(),
			"it may be frozen or dead: give it an address of its own with --advertise HOST:PORT; if it was just restarted, wait a few seconds"}
	}

	return Check{VerdictFail, checkNode, name, "no answer: " + err.Error(),
		"its lease is still valid: if the node was just stopped, wait a few seconds; otherwise check the network, and whether the process hangs"}
}

// checkAddresses reports the addresses that several nodes advertise.
func checkAddresses(nodes map[string]lease.Node) (checks []Check) {
	byAddress := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		byAddress[nodes[name].Address] = append(byAddress[nodes[name].Address], name)
	}

	for address, names := range byAddress {
		if len(names) > 1 {
			checks = append(checks, Check{VerdictWarn, checkAddress, address, "shared by the nodes " + strings.Join(names, ", "),
				"doctor and events reach only one of them: start each with its own --advertise HOST:PORT"})
		}
	}

	return checks
}

func checkVitals(name string, v Vitals) []Check {
	node := Check{VerdictOK, checkNode, name, "ready, version " + v.Version, ""}
	if v.NotReady != "" {
		node.Verdict, node.Detail, node.Advice = VerdictFail, "not ready: "+v.NotReady, "check the log of the node"
	}

	write := Check{VerdictOK, checkWrite, name, fmt.Sprintf("a write took %s", roundDuration(v.Write)), ""}
	switch {
	case v.WriteError != "":
		write.Verdict, write.Detail = VerdictFail, v.WriteError
		write.Advice = "no partition starts or moves until the coordinator answers"
	case v.Lease.TryTimeout > 0 && v.Write > v.Lease.TryTimeout/2:
		write.Verdict = VerdictWarn
		write.Advice = fmt.Sprintf("a keepalive must take less than %s: check the disks of the voters and the network", roundDuration(v.Lease.TryTimeout))
	}

	l := Check{VerdictOK, checkLease, name, fmt.Sprintf("ttl %s, margin %s, a keepalive every %s; valid for another %s",
		v.Lease.TTL, v.Lease.Margin, v.Lease.Interval, roundDuration(v.Lease.Left)), ""}
	switch {
	case v.Lease.Left <= 0:
		l.Verdict, l.Advice = VerdictFail, "the node cannot prove its lease: check the coordinator"
	case v.Lease.Left < v.Lease.Interval:
		l.Verdict, l.Advice = VerdictWarn, "keepalives are late: check the load of the machine, or set a longer --lease-ttl"
	}

	out := slices.Concat([]Check{node, write, l}, routesFileChecks(name, v.RoutesFile), panicChecks(name, v.Panics))
	if v.DiskTotal > 0 {
		d := Check{VerdictOK, checkDisk, name, fmt.Sprintf("%s: %s of %s free", v.DataDir, wording.Size(v.DiskFree), wording.Size(v.DiskTotal)), ""}
		const advice = "free some space: the coordinator and the node stop when the disk is full"
		switch {
		case v.DiskFree < diskFail:
			d.Verdict, d.Advice = VerdictFail, advice
		case v.DiskFree < diskWarn, v.DiskFree < v.DiskTotal/20:
			d.Verdict, d.Advice = VerdictWarn, advice
		}

		out = append(out, d)
	}

	return out
}

// checkSkew compares the wall clock of a node with ours. The time of the request and of the
// answer limit the precision.
func checkSkew(name string, theirs, asked, answered time.Time) Check {
	skew := max(theirs.Sub(answered), asked.Sub(theirs), 0)
	c := Check{VerdictOK, checkClock, name, "its clock is correct", ""}
	if skew > skewBound {
		c.Verdict, c.Detail = VerdictWarn, fmt.Sprintf("its clock differs by at least %s", roundDuration(skew))
		c.Advice = "synchronize the clocks with NTP: the times in leases and events mislead, but mqb does not depend on them"
	}

	return c
}

func checkVersionsOf(versions map[string][]string) Check {
	if len(versions) <= 1 {
		return Check{VerdictOK, checkVersions, "", "all nodes run the same version", ""}
	}

	var list []string
	for _, v := range slices.Sorted(maps.Keys(versions)) {
		list = append(list, v+" on "+strings.Join(versions[v], ", "))
	}

	return Check{VerdictWarn, checkVersions, "", strings.Join(list, "; "), "finish the upgrade"}
}

func checkCommits(n float64) Check {
	c := Check{VerdictOK, checkLoad, "", fmt.Sprintf("%.0f commits per second in the coordinator, at most %d are recommended", n, CommitBound), ""}
	if n > CommitBound {
		c.Verdict = VerdictWarn
		//advice:none the positions only move to another store
		c.Advice = "increase checkpoint_interval or roll, or use another checkpoint store: mqbctl checkpoint adopt ROUTE --store URL"
	}

	return c
}

func (s *Server) checkScheduler(ctx context.Context) Check {
	c := Check{VerdictFail, checkScheduler, "", "", "no partition starts or moves until a scheduler is elected: check the logs of the nodes"}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	kv, _, err := s.cfg.Coordinator.Get(ctx, s.cfg.Keys.Scheduler())
	switch {
	case err != nil:
		c.Detail = err.Error()
	case kv == nil:
		c.Detail = "no node is the scheduler"
	default:
		l, _ := lease.Decode[lease.Leader](kv.Value)
		return Check{VerdictOK, checkScheduler, "", fmt.Sprintf("%s, term %d", l.Node, l.Term), ""}
	}

	return c
}

func roundDuration(d time.Duration) time.Duration {
	if d >= time.Second {
		return d.Round(10 * time.Millisecond)
	}

	return d.Round(10 * time.Microsecond)
}
