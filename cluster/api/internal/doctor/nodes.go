package doctor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/api/internal/words"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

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

// checkNodes gets and checks the vitals of every node.
func (d *Doctor) checkNodes(ctx context.Context, ownVitals func() map[string]wire.Vitals) []wire.Check {
	var out []wire.Check
	live, err := d.ListNodes(ctx)
	if err != nil {
		out = append(out, failed(checkCoordinator, "", "cannot list the nodes: "+err.Error(), words.OutageAdvice))
	}

	asked := time.Now()
	vitals, failures := d.AskVitals(ctx, live, vitalsTimeout)
	answered := time.Now()
	for name, err := range failures {
		out = append(out, checkSilentNode(name, err))
	}

	var commits float64
	maps.Copy(vitals, ownVitals())
	for name, v := range vitals {
		out = append(out, checkVitals(name, v)...)
		if name != d.Node {
			out = append(out, checkSkew(name, v.Time, asked, answered))
		}

		commits += v.Commits
	}

	versions := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(live)) {
		versions[live[name].Version] = append(versions[live[name].Version], name)
	}

	out = slices.Concat(out, checkAddresses(live), d.checkWriteSizes(ctx, vitals))
	return append(out, checkVersionsOf(versions), checkCommits(commits), d.checkScheduler(ctx))
}

// checkSilentNode reports a node whose vitals are unknown.
func checkSilentNode(name string, err error) wire.Check {
	if _, ok := errors.AsType[*wire.WrongPeerError](err); ok {
		return warned(checkNode, name, "not checked: "+err.Error(),
			"it may be frozen or dead: give it an address of its own with --advertise HOST:PORT; if it was just restarted, wait a few seconds")
	}

	return failed(checkNode, name, "no answer: "+err.Error(),
		"its lease is still valid: if the node was just stopped, wait a few seconds; otherwise check the network, and whether the process hangs")
}

// checkAddresses reports the addresses that several nodes advertise.
func checkAddresses(nodes map[string]lease.Node) (checks []wire.Check) {
	byAddress := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		byAddress[nodes[name].Address] = append(byAddress[nodes[name].Address], name)
	}

	for address, names := range byAddress {
		if len(names) > 1 {
			checks = append(checks, warned(checkAddress, address, "shared by the nodes "+strings.Join(names, ", "),
				"doctor and events reach only one of them: start each with its own --advertise HOST:PORT"))
		}
	}

	return checks
}

func checkVitals(name string, v wire.Vitals) []wire.Check {
	node := passed(checkNode, name, "ready, version "+v.Version)
	if v.NotReady != "" {
		node.Verdict, node.Detail, node.Advice = wire.VerdictFail, "not ready: "+v.NotReady, "check the log of the node"
	}

	write := passed(checkWrite, name, fmt.Sprintf("a write took %s", roundDuration(v.Write)))
	switch {
	case v.WriteError != "":
		write.Verdict, write.Detail = wire.VerdictFail, v.WriteError
		write.Advice = "no partition starts or moves until the coordinator answers"
	case v.Lease.TryTimeout > 0 && v.Write > v.Lease.TryTimeout/2:
		write.Verdict = wire.VerdictWarn
		write.Advice = fmt.Sprintf("a keepalive must take less than %s: check the disks of the voters and the network", roundDuration(v.Lease.TryTimeout))
	}

	l := passed(checkLease, name, fmt.Sprintf("ttl %s, margin %s, a keepalive every %s; valid for another %s",
		v.Lease.TTL, v.Lease.Margin, v.Lease.Interval, roundDuration(v.Lease.Left)))
	switch {
	case v.Lease.Left <= 0:
		l.Verdict, l.Advice = wire.VerdictFail, "the node cannot prove its lease: check the coordinator"
	case v.Lease.Left < v.Lease.Interval:
		l.Verdict, l.Advice = wire.VerdictWarn, "keepalives are late: check the load of the machine, or set a longer --lease-ttl"
	}

	out := slices.Concat([]wire.Check{node, write, l}, routesFileChecks(name, v.RoutesFile), panicChecks(name, v.Panics))
	if v.DiskTotal > 0 {
		d := passed(checkDisk, name, fmt.Sprintf("%s: %s of %s free", v.DataDir, wording.Size(v.DiskFree), wording.Size(v.DiskTotal)))
		const advice = "free some space: the coordinator and the node stop when the disk is full"
		switch {
		case v.DiskFree < diskFail:
			d.Verdict, d.Advice = wire.VerdictFail, advice
		case v.DiskFree < diskWarn, v.DiskFree < v.DiskTotal/20:
			d.Verdict, d.Advice = wire.VerdictWarn, advice
		}

		out = append(out, d)
	}

	return out
}

// checkSkew compares the wall clock of a node with ours. The time of the request and of the
// answer limit the precision.
func checkSkew(name string, theirs, asked, answered time.Time) wire.Check {
	skew := max(theirs.Sub(answered), asked.Sub(theirs), 0)
	c := passed(checkClock, name, "its clock is correct")
	if skew > skewBound {
		c.Verdict, c.Detail = wire.VerdictWarn, fmt.Sprintf("its clock differs by at least %s", roundDuration(skew))
		c.Advice = "synchronize the clocks with NTP: the times in leases and events mislead, but mqb does not depend on them"
	}

	return c
}

func checkVersionsOf(versions map[string][]string) wire.Check {
	if len(versions) <= 1 {
		return passed(checkVersions, "", "all nodes run the same version")
	}

	var list []string
	for _, v := range slices.Sorted(maps.Keys(versions)) {
		list = append(list, v+" on "+strings.Join(versions[v], ", "))
	}

	return warned(checkVersions, "", strings.Join(list, "; "), "finish the upgrade")
}

func checkCommits(n float64) wire.Check {
	c := passed(checkLoad, "", fmt.Sprintf("%.0f commits per second in the coordinator, at most %d are recommended", n, CommitBound))
	if n > CommitBound {
		c.Verdict = wire.VerdictWarn
		//advice:none the positions only move to another store
		c.Advice = "increase checkpoint_interval or roll, or use another checkpoint store: mqbctl checkpoint adopt ROUTE --store URL"
	}

	return c
}

func (d *Doctor) checkScheduler(ctx context.Context) wire.Check {
	c := failed(checkScheduler, "", "", "no partition starts or moves until a scheduler is elected: check the logs of the nodes")
	ctx, cancel := context.WithTimeout(ctx, wire.PeerTimeout)
	defer cancel()
	kv, _, err := d.Coordinator.Get(ctx, d.Keys.Scheduler())
	switch {
	case err != nil:
		c.Detail = err.Error()
	case kv == nil:
		c.Detail = "no node is the scheduler"
	default:
		l, _ := lease.Decode[lease.Leader](kv.Value)
		return passed(checkScheduler, "", fmt.Sprintf("%s, term %d", l.Node, l.Term))
	}

	return c
}

// panicMemory is how long the doctor warns after a node's last panic.
const panicMemory = time.Hour

// panicChecks warns of a node that has recently recovered from a panic. survived is nil for an older release.
func panicChecks(node string, survived *actors.Panics) []wire.Check {
	if survived == nil || survived.Last == "" || survived.Ago > panicMemory {
		return nil
	}

	total := 0
	for _, count := range survived.Counts {
		total += int(count)
	}

	detail := fmt.Sprintf("%s since its start, the last one %s ago in %s", wording.Count(total, "panic"), survived.Ago.Round(time.Second), survived.Last)
	return []wire.Check{warned(checkPanics, node, detail, "find the stack in the log of the node, then fix your handler or report the bug")}
}

// routesFileChecks checks the file of a node, which is nil if it has none.
func routesFileChecks(node string, file *wire.RoutesFile) (checks []wire.Check) {
	if file == nil {
		return nil
	}

	if len(file.Errors) > 0 {
		checks = append(checks, failed(checkRoutesFile, node, firstFew(file.Errors),
			"fix "+file.Path+", or apply it with mqbctl; until then, the routes run as they were"))
	}

	if len(file.Skipped) > 0 {
		checks = append(checks, warned(checkRoutesFile, node, firstFew(file.Skipped),
			"update "+file.Path+"; if the file is right, apply it with mqbctl"))
	}

	if checks == nil {
		return []wire.Check{passed(checkRoutesFile, node, file.Path+" is applied")}
	}

	return checks
}

func firstFew(problems []string) string {
	if more := len(problems) - problemsPerRoute; more > 0 {
		return fmt.Sprintf("%s; and %d more", strings.Join(problems[:problemsPerRoute], "; "), more)
	}

	return strings.Join(problems, "; ")
}
