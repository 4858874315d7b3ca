// Package doctor has the checks of mqbctl doctor. Each says what is wrong with a node, the coordinator, a store or a
// route, and what to do. The package also measures the vitals of a node, for which the doctor of another node asks.
//
// A new check needs a name, a place in checkOrder, and a call below runChecks.
package doctor

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/redact"
	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/api/internal/words"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/kafka/copycheck"
	"github.com/mqbridge/mqb/lease"
)

// Doctor has what the checks examine. It reaches other nodes only through its functions, so it needs no server.
type Doctor struct {
	// Node is the name of the node on which the doctor runs.
	Node        string
	Catalog     *catalog.Catalog
	Coordinator lease.Coordinator
	Keys        lease.Keys
	Views       *view.Reader

	// These are as in api.Config. If one is nil, its checks are left out.
	Vitals  func(context.Context) wire.Vitals
	Members func(context.Context) []Member
	Digests func(context.Context) (map[string]string, error)
	Etcd    view.Etcd

	// ListNodes returns the live nodes. AskVitals returns the answer or the failure of each, except of this node.
	ListNodes func(context.Context) (map[string]lease.Node, error)
	AskVitals func(ctx context.Context, nodes map[string]lease.Node, timeout time.Duration) (map[string]wire.Vitals, map[string]error)
	// AskOutage returns what the nodes know without the coordinator.
	AskOutage func(context.Context) wire.Outage
	// AskSync and Verify prefer a node that runs the route.
	AskSync func(ctx context.Context, route string) (wire.SyncProgress, error)
	Verify  func(ctx context.Context, route string, req wire.VerifyRequest) (copycheck.Report, error)
}

// Run runs all checks.
func (d *Doctor) Run(ctx context.Context) wire.Report { return newReport(d.runChecks(ctx)) }

// runChecks checks the cluster. Without the coordinator, it has only the quorum and what the nodes themselves know.
func (d *Doctor) runChecks(ctx context.Context) []wire.Check {
	var members, states, nodes, storage, stores, ownState, routes, copies []wire.Check
	var wg panics.WaitGroup // some checks run connectors
	ownVitals := sync.OnceValue(func() map[string]wire.Vitals { return d.measureSelf(ctx) })
	wg.Go(func() { ownVitals() })
	wg.Go(func() { members = d.checkMembers(ctx) })

	if err := view.ProbeCoordinator(ctx, d.Coordinator, d.Keys, view.ProbeTimeout); err != nil {
		checks := d.checkWithoutCoordinator(ctx, err)
		wg.Wait()
		for name, vitals := range ownVitals() {
			checks = append(checks, checkVitals(name, vitals)...)
		}

		return append(checks, members...)
	}

	wg.Go(func() { nodes = d.checkNodes(ctx, ownVitals) })
	wg.Go(func() { states = d.checkRaftState(ctx) })
	wg.Go(func() { storage = d.checkEtcd(ctx) })
	wg.Go(func() { stores = d.checkStores(ctx) })
	wg.Go(func() { ownState = d.checkOwnState(ctx) })
	wg.Go(func() { routes = d.checkRoutes(ctx) })
	wg.Go(func() { copies = d.checkCopies(ctx) })
	wg.Wait()

	return slices.Concat(members, states, nodes, storage, stores, ownState, routes, copies)
}

func (d *Doctor) checkWithoutCoordinator(ctx context.Context, err error) []wire.Check {
	known := d.AskOutage(ctx)
	if !known.LacksCoordinator {
		return []wire.Check{failed(checkCoordinator, "", err.Error()+"; other nodes and the routes were not checked", words.OutageAdvice)}
	}

	return append(outageChecks(known),
		failed(checkCoordinator, "", err.Error(), known.Advice),
		failed(checkOutage, "", known.Text+"; the following is what the nodes themselves know", ""))
}

// measureSelf returns the vitals of this node by its name, or nothing if they are turned off.
func (d *Doctor) measureSelf(ctx context.Context) map[string]wire.Vitals {
	if d.Vitals == nil {
		return nil
	}

	return map[string]wire.Vitals{d.Node: d.Vitals(ctx)}
}

func passed(check, subject, detail string) wire.Check { return advised(check, subject, detail, "") }

// advised returns a check that has passed, but still has advice.
func advised(check, subject, detail, advice string) wire.Check {
	return wire.Check{Verdict: wire.VerdictOK, Check: check, Subject: subject, Detail: detail, Advice: advice}
}

func warned(check, subject, detail, advice string) wire.Check {
	return wire.Check{Verdict: wire.VerdictWarn, Check: check, Subject: subject, Detail: detail, Advice: advice}
}

func failed(check, subject, detail, advice string) wire.Check {
	return wire.Check{Verdict: wire.VerdictFail, Check: check, Subject: subject, Detail: detail, Advice: advice}
}

func newReport(checks []wire.Check) wire.Report {
	report := wire.Report{Checks: checks}
	slices.SortStableFunc(report.Checks, func(a, b wire.Check) int {
		return cmp.Or(cmp.Compare(slices.Index(checkOrder, a.Check), slices.Index(checkOrder, b.Check)), cmp.Compare(a.Subject, b.Subject))
	})
	for _, c := range report.Checks {
		switch c.Verdict {
		case wire.VerdictFail:
			report.Failed++
		case wire.VerdictWarn:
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
	checkPanics      = "panics"
	checkLoad        = "checkpoint-load"
	checkStore       = "checkpoint-store"
	checkDurability  = "durability"
	checkRoutesFile  = "routes-file"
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

func roundDuration(d time.Duration) time.Duration {
	if d >= time.Second {
		return d.Round(10 * time.Millisecond)
	}

	return d.Round(10 * time.Microsecond)
}

// outageChecks checks the nodes and the routes without the coordinator.
func outageChecks(o wire.Outage) (checks []wire.Check) {
	for _, node := range o.Nodes {
		check := failed(checkOutage, node.Name, node.Text, "")
		switch node.State {
		case wire.OutageConnected:
			check.Verdict = wire.VerdictOK
		case wire.OutageContinues:
			check.Verdict = wire.VerdictWarn
		}

		checks = append(checks, check)
	}

	routes := map[string]bool{}
	for _, row := range o.Partitions.Leases {
		routes[row.Route] = true
	}

	for _, check := range routeChecks(o.Partitions, nil, slices.Sorted(maps.Keys(routes)), time.Now()) {
		check.Advice = "" // it assumes a coordinator
		checks = append(checks, check)
	}

	return checks
}

// plainChecks have no text of a connector. Those about routes use a redacted Snapshot, and checkSync redacts its own.
var plainChecks = []string{
	checkQuorum, checkCoordinator, checkOutage, checkSize, checkAlarm, checkCompaction, checkWrite, checkScheduler, checkNode, checkAddress,
	checkLease, checkClock, checkVersions, checkDisk, checkLoad, checkRoute, checkFields, checkSlot, checkTables, checkDefaults, checkScale,
}

// Redact prepares a check for the role read. It keeps the advice, so a check must put errors only into its detail.
func Redact(c wire.Check) wire.Check {
	if c.Verdict != wire.VerdictOK && !slices.Contains(plainChecks, c.Check) {
		c.Detail = redact.ReplaceError(c.Detail, "the check has found a problem")
	}

	return c
}
