package doctor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/api/internal/words"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

// problemsPerRoute is the maximum number of reported problems for one route.
const problemsPerRoute = 5

// routesTimeout limits reading the state of all partitions, which takes longer the more there are.
const routesTimeout = 20 * time.Second

// checkRoutes checks whether the partitions of each route run.
func (d *Doctor) checkRoutes(ctx context.Context) []wire.Check {
	ctx, cancel := context.WithTimeout(ctx, routesTimeout)
	defer cancel()
	snap, about, err := d.Views.ReadSnapshot(ctx)
	if err != nil {
		return []wire.Check{failed(checkRoute, "", "cannot read the routes: "+err.Error(), "check the coordinator first")}
	}

	leases := snap.Leases(about)
	blocked := snap.AdviseBlocked(leases.Leases, about)
	return slices.Concat(routeChecks(leases, blocked, slices.Sorted(maps.Keys(snap.Routes)), time.Now()), slotChecks(leases, about), d.checkSyncs(ctx, about),
		d.checkKeptDefaults(snap.Routes), d.checkRetired(ctx, snap.Routes), scaleChecks(snap), fieldChecks(snap), throttleChecks(snap), shortageChecks(snap))
}

// slotBound is the size of a source's unread log at which the doctor warns.
const slotBound = 1 << 30

// slotChecks checks how much log each source keeps for its route, also for one that is paused.
func slotChecks(v wire.Leases, about map[string]view.About) (checks []wire.Check) {
	for _, l := range v.Leases {
		if !about[l.Route].HoldsLog || l.Lag < 0 {
			continue
		}

		check := passed(checkSlot, l.Route, fmt.Sprintf("the source keeps %d MiB of log for it", l.Lag>>20))
		if l.Lag >= slotBound {
			check.Verdict, check.Advice = wire.VerdictWarn, remedy.SlotGrows(l.Route)
		}

		checks = append(checks, check)
	}

	return checks
}

// routeChecks checks the partitions of each route. blocked has the advice for those that have stopped at a record.
func routeChecks(v wire.Leases, blocked map[view.Key]string, routes []string, now time.Time) []wire.Check {
	byRoute := map[string][]wire.Lease{}
	for _, l := range v.Leases {
		byRoute[l.Route] = append(byRoute[l.Route], l)
	}

	problems := map[string]wire.Problem{}
	for _, p := range v.Problems {
		problems[p.Route] = p
	}

	var out []wire.Check
	for _, name := range routes {
		var found []wire.Check
		if problem := problems[name]; wire.IsPartial(problem) {
			found = append(found, warned(checkRoute, name, problem.Error, "make it readable, or choose a pattern that leaves it out; the rest is read meanwhile"))
		} else if problem.Error != "" {
			found = append(found, failed(checkRoute, name, problem.Error, "fix the cause: the route continues by itself"))
		}

		found = append(found, brokenPartitions(name, byRoute[name], blocked, now)...)
		found = append(found, waitChecks(name, byRoute[name])...)
		if len(found) == 0 {
			found = []wire.Check{passed(checkRoute, name, view.StateCounts(byRoute[name]))}
		}

		out = append(out, found...)
	}

	return out
}

// brokenPartitions returns one check for all partitions of a route with the same error. The
// worst comes first.
func brokenPartitions(name string, leases []wire.Lease, blocked map[view.Key]string, now time.Time) []wire.Check {
	type cause struct {
		state  lease.State
		reason string
	}
	members := map[cause][]wire.Lease{}
	var causes []cause
	for _, l := range leases {
		if !l.Broken {
			continue
		}

		c := cause{l.State, l.Reason}
		if members[c] == nil {
			causes = append(causes, c)
		}

		members[c] = append(members[c], l)
	}

	slices.SortStableFunc(causes, func(a, b cause) int {
		return cmp.Or(cmp.Compare(words.Severity(b.state), words.Severity(a.state)), cmp.Compare(len(members[b]), len(members[a])))
	})

	var out []wire.Check
	for i, c := range causes {
		if i == problemsPerRoute {
			out = append(out, failed(checkRoute, name, wording.Count(len(causes)-i, "more reason"), "mqbctl leases "+name+" lists them all"))
			break
		}

		out = append(out, failed(checkRoute, name,
			fmt.Sprintf("%s %s: %s", partitionNames(members[c]), c.state, cmp.Or(c.reason, "no reason was reported")),
			nextStep(name, members[c][0], blocked, now)))
	}

	return out
}

// partitionNames lists up to three partitions, or else counts them.
func partitionNames(list []wire.Lease) string {
	if len(list) > 3 {
		return wording.Count(len(list), "partition")
	}

	names := lists.Map(list, func(l wire.Lease) string { return l.Partition })
	return strings.Join(names, ", ")
}

// nextStep returns what an operator should do about a broken partition.
func nextStep(name string, l wire.Lease, blocked map[view.Key]string, now time.Time) string {
	if l.Stale {
		return "restart or stop that node; mqbctl nodes shows how long it has been silent"
	}

	if advice := blocked[view.Key{Route: l.Route, Partition: l.Partition}]; advice != "" {
		return advice
	}

	switch l.State {
	case lease.StateQuarantined:
		if strings.Contains(l.Reason, "`mqbctl ") { // trying again doesn't help
			return "follow the advice at the end of this error"
		}

		wait := ""
		if l.NextTry.Sub(now) >= time.Second { // a status is not rewritten for each retry
			wait = " in " + l.NextTry.Sub(now).Round(time.Second).String()
		}

		return fmt.Sprintf("fix the cause: the next try is%s, or at once after mqbctl pause %s and mqbctl resume %s", cmp.Or(wait, " within a minute"), name, name)
	case lease.StateWedged:
		return fmt.Sprintf("restart node %s: the run ignores its cancellation, and another node takes over", l.Owner)
	case lease.StateSuspended:
		return "the node cannot prove its lease: look at the coordinator's lines above"
	case lease.StateUnassigned:
		return "if a node is named, start it again: only that node has the files; otherwise start any node, or undo a drain or exclusion (see mqbctl nodes)"
	}

	return "fix the cause: mqb keeps trying, and continues by itself"
}

// checkKeptDefaults lists the routes that keep defaults of the first release. Nothing is wrong with them.
func (d *Doctor) checkKeptDefaults(routes map[string]lease.Route) (checks []wire.Check) {
	for name, stored := range routes {
		if !stored.HasFirstDefaults() {
			continue
		}

		explained, err := d.Catalog.ExplainStored(catalog.Entry{Name: name, Route: stored})
		if err == nil && len(explained.Spec.KeptDefaults()) > 0 {
			detail := "keeps defaults of release ec8e20a until you set their keys: " + strings.Join(explained.Spec.KeptDefaults(), "; ")
			checks = append(checks, passed(checkDefaults, name, detail))
		}
	}

	return checks
}

// shortageChecks names the routes that wait long for memory or connections that another route holds. A wait for
// what a route holds itself is no trouble, but may be its Bottleneck.
func shortageChecks(s *view.Snapshot) (checks []wire.Check) {
	byRoute := map[string]cause.Cause{}
	for _, node := range slices.Sorted(maps.Keys(s.Statuses)) {
		for _, p := range s.Statuses[node].Partitions {
			if _, isKnown := byRoute[p.Route]; !isKnown && p.Cause.IsShortage() && !p.Cause.IsOwnShortage(p.Route) {
				byRoute[p.Route] = p.Cause
			}
		}
	}

	for _, name := range slices.Sorted(maps.Keys(byRoute)) {
		detail, advice := words.DescribeCause(name, byRoute[name])
		checks = append(checks, warned(checkRoute, name, detail, advice))
	}

	return checks
}

// fieldChecks only warn, so they don't change the exit code of doctor.
func fieldChecks(s *view.Snapshot) (checks []wire.Check) {
	for name, fields := range s.FieldWarnings() {
		for _, warning := range fields.Warnings {
			checks = append(checks, warned(checkFields, name, warning.Cause, warning.Next))
		}
	}

	return checks
}

// throttleChecks names the routes that are held back.
func throttleChecks(s *view.Snapshot) (checks []wire.Check) {
	byRoute := s.ThrottledRoutes()
	for _, name := range slices.Sorted(maps.Keys(byRoute)) {
		check := passed(checkRoute, name, "its limiter holds it back")
		if by := byRoute[name]; by != throttle.ByLimiter {
			check.Verdict = wire.VerdictWarn
			check.Detail, check.Advice = words.DescribeCause(name, by)
		}

		checks = append(checks, check)
	}

	return checks
}

// namesBound is the number of retired names in a cluster at which the doctor warns. Each takes about 1 kB.
const namesBound = 50_000

// checkRetired warns of the routes that have most of the retired names, once there are many.
func (d *Doctor) checkRetired(ctx context.Context, routes map[string]lease.Route) (checks []wire.Check) {
	retired, err := d.Views.ReadRetired(ctx)
	if err != nil {
		return []wire.Check{warned(checkNames, "", "unknown: "+err.Error(), "run mqbctl doctor again")}
	}

	var all, having int64
	for _, route := range routes {
		if names := retired[route.UID].Names; names > 0 {
			all, having = all+names, having+1
		}
	}

	for name, route := range routes {
		if names := retired[route.UID].Names; all >= namesBound && names >= all/having {
			checks = append(checks, warned(checkNames, name,
				fmt.Sprintf("it remembers %d files that are gone; those of all routes take about %s, and that keeps growing", names, wording.Size(all<<10)),
				"read the folder as object_store with a file:// URL, whose cost is flat; or start afresh (docs/operation/age.md)"))
		}
	}

	if len(checks) == 0 && all > 0 {
		checks = []wire.Check{passed(checkNames, "", "the routes remember "+wording.Count(all, "deleted file"))}
	}

	return checks
}

// waitChecks returns a warning if some partitions of a route have data that waits.
func waitChecks(route string, rows []wire.Lease) []wire.Check {
	waiting := slices.DeleteFunc(slices.Clone(rows), func(row wire.Lease) bool { return row.Waits == "" })
	if len(waiting) == 0 {
		return nil
	}

	return []wire.Check{warned(checkRoute, route, "data waits in "+partitionNames(waiting), waiting[0].Waits)}
}
