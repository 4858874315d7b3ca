package api

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

// problemsPerRoute is the maximum number of reported problems for one route.
const problemsPerRoute = 5

// routesTimeout limits reading the state of all partitions, which takes longer the more there are.
const routesTimeout = 20 * time.Second

// checkRoutes checks whether the partitions of each route run.
func (s *Server) checkRoutes(ctx context.Context) []Check {
	ctx, cancel := context.WithTimeout(ctx, routesTimeout)
	defer cancel()
	snap, about, err := s.readSnapshot(ctx)
	if err != nil {
		return []Check{{VerdictFail, checkRoute, "", "cannot read the routes: " + err.Error(), "check the coordinator first"}}
	}

	leases := snap.Leases(about)
	snap.markBlocked(leases.Leases, about)
	return slices.Concat(routeChecks(leases, slices.Sorted(maps.Keys(snap.Routes)), time.Now()), slotChecks(leases, about), s.checkSyncs(ctx, about),
		s.checkKeptDefaults(snap.Routes), s.checkRetired(ctx, snap.Routes), snap.scaleChecks(), snap.fieldChecks(), snap.throttleChecks(), snap.shortageChecks())
}

// slotBound is the size of a source's unread log at which the doctor warns.
const slotBound = 1 << 30

// slotChecks checks how much log each source keeps for its route, also for one that is paused.
func slotChecks(v Leases, about map[string]About) (checks []Check) {
	for _, l := range v.Leases {
		if !about[l.Route].HoldsLog || l.Lag < 0 {
			continue
		}

		check := Check{VerdictOK, checkSlot, l.Route, fmt.Sprintf("the source keeps %d MiB of log for it", l.Lag>>20), ""}
		if l.Lag >= slotBound {
			check.Verdict, check.Advice = VerdictWarn, remedy.SlotGrows(l.Route)
		}

		checks = append(checks, check)
	}

	return checks
}

// routeChecks checks the partitions of each route.
func routeChecks(v Leases, routes []string, now time.Time) []Check {
	byRoute := map[string][]Lease{}
	for _, l := range v.Leases {
		byRoute[l.Route] = append(byRoute[l.Route], l)
	}

	problems := map[string]Problem{}
	for _, p := range v.Problems {
		problems[p.Route] = p
	}

	var out []Check
	for _, name := range routes {
		var found []Check
		if problem := problems[name]; problem.isPartial {
			found = append(found, Check{VerdictWarn, checkRoute, name, problem.Error, "make it readable, or choose a pattern that leaves it out; the rest is read meanwhile"})
		} else if problem.Error != "" {
			found = append(found, Check{VerdictFail, checkRoute, name, problem.Error, "fix the cause: the route continues by itself"})
		}

		found = append(found, brokenPartitions(name, byRoute[name], now)...)
		found = append(found, waitChecks(name, byRoute[name])...)
		if len(found) == 0 {
			found = []Check{{VerdictOK, checkRoute, name, stateCounts(byRoute[name]), ""}}
		}

		out = append(out, found...)
	}

	return out
}

// brokenPartitions returns one check for all partitions of a route with the same error. The
// worst comes first.
func brokenPartitions(name string, leases []Lease, now time.Time) []Check {
	type cause struct {
		state  lease.State
		reason string
	}
	members := map[cause][]Lease{}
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
		return cmp.Or(cmp.Compare(Severity(b.state), Severity(a.state)), cmp.Compare(len(members[b]), len(members[a])))
	})

	var out []Check
	for i, c := range causes {
		if i == problemsPerRoute {
			out = append(out, Check{VerdictFail, checkRoute, name, wording.Count(len(causes)-i, "more reason"), "mqbctl leases " + name + " lists them all"})
			break
		}

		out = append(out, Check{VerdictFail, checkRoute, name,
			fmt.Sprintf("%s %s: %s", partitionNames(members[c]), c.state, cmp.Or(c.reason, "no reason was reported")),
			nextStep(name, members[c][0], now)})
	}

	return out
}

// partitionNames lists up to three partitions, or else counts them.
func partitionNames(list []Lease) string {
	if len(list) > 3 {
		return wording.Count(len(list), "partition")
	}

	names := lists.Map(list, func(l Lease) string { return l.Partition })
	return strings.Join(names, ", ")
}

// nextStep returns what an operator should do about a broken partition.
func nextStep(name string, l Lease, now time.Time) string {
	if l.Stale {
		return "restart or stop that node; mqbctl nodes shows how long it has been silent"
	}

	if l.blockedAdvice != "" {
		return l.blockedAdvice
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

// stateCounts returns the number of partitions in each state.
func stateCounts(leases []Lease) string {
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
