package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/internal/wording"
	"github.com/mqbridge/mqb/lease"
)

func (c *cli) leasesCommand() *cobra.Command {
	var watch, history bool
	var route, partition, node string
	cmd := &cobra.Command{
		Use:   "leases [ROUTE]",
		Short: "Show the owner and state of each partition",
		Long: `Show the owner and state of each partition. With --history, show the last twenty owners
of each partition of a route, why they stopped, and which of them the fence refused.`,
		Args: cobra.MaximumNArgs(1),
		RunE: c.withClient(func(cmd *cobra.Command, args []string, cl *client.Client) error {
			name := cmp.Or(route, strings.Join(args, ""))
			if history {
				return showOrWatch(cmd.Context(), c, watch, func(ctx context.Context) (api.History, error) {
					return fetchHistory(ctx, cl, name, partition, node)
				}, func(w io.Writer, v api.History) { historyTable(w, c.briefHistory(v), time.Now()) })
			}

			return showOrWatch(cmd.Context(), c, watch, func(ctx context.Context) (api.Leases, error) {
				v, err := cl.Leases(ctx, name)
				v.Leases = slices.DeleteFunc(v.Leases, func(l api.Lease) bool {
					return node != "" && l.Owner != node || partition != "" && l.Partition != partition
				})
				v.Problems = slices.DeleteFunc(v.Problems, func(p api.Problem) bool { return name != "" && p.Route != name })

				return v, err
			}, func(w io.Writer, v api.Leases) {
				v.Leases, v.Problems = c.briefLeases(v.Leases), c.briefProblems(v.Problems)
				leasesTable(w, v, time.Now())
			})
		}),
	}
	cmd.Flags().StringVar(&route, "route", "", "only this `route`")
	cmd.Flags().StringVar(&partition, "partition", "", "only this `partition`")
	cmd.Flags().StringVar(&node, "node", "", "only partitions of this `node`")
	cmd.Flags().BoolVar(&history, "history", false, "show earlier owners; needs a route")
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "print every change")
	return cmd
}

func leasesTable(w io.Writer, v api.Leases, now time.Time) {
	rows := make([][]string, 0, len(v.Leases))
	for _, l := range v.Leases {
		epoch := ""
		if l.Epoch > 0 {
			epoch = fmt.Sprint(l.Epoch)
		}

		rows = append(rows, []string{
			l.Route, l.Partition, l.Owner, epoch, shownState(l.State, l.Stale), l.Position, formatLag(l.Lag, l.LagInBytes), formatDelay(l.Lag, l.LagSeconds), l.Guarantee,
			formatAge(cmp.Or(l.FailingSince, l.Since), now), formatStatusAge(l.Freshness), formatLoad(l.Load),
		})
		for _, leg := range l.Legs {
			rows = append(rows, []string{"", "→ " + leg.Name, "", "", "", leg.Position, "", "", leg.Guarantee, "", "", ""})
		}
	}

	writeTable(w, "ROUTE PARTITION OWNER EPOCH STATE POSITION LAG BEHIND GUARANTEE SINCE STATUS_AGE LOAD", rows)
	printReasons(w, v.Leases, now)
	printPins(w, v.Leases)
	for _, p := range v.Problems {
		fmt.Fprintf(w, "\n%s: %s%s\n", safeText(p.Route), safeText(p.Error), failureTimes(p.FailingSince, time.Time{}, now))
	}

	fmt.Fprintf(w, "\n%s\n", v.Summary.Text)
}

// staleState is shown for a node that has stopped reporting, and for its partitions.
const staleState = "stale"

// shownState hides a state that may no longer be true.
func shownState(state lease.State, isStale bool) string {
	if isStale {
		return staleState
	}

	return string(state)
}

func formatStatusAge(f api.Freshness) string {
	if f.StatusAge == nil {
		return ""
	}

	return (time.Duration(*f.StatusAge) * time.Second).String()
}

func formatLoad(load *float64) string {
	if load == nil {
		return ""
	}

	return wording.Percent(*load)
}

func formatCPUs(cpus float64) string {
	if cpus == 0 {
		return ""
	}

	return fmt.Sprintf("%.4g", cpus)
}

// failureTimes says how long something has failed, and when it is tried again. Each time may be zero.
func failureTimes(since, next, now time.Time) string {
	if now.IsZero() {
		return ""
	}

	var text string
	if !since.IsZero() {
		text = "; failing for " + formatAge(since, now)
	}

	if next.After(now) { // a status is not rewritten for each retry
		text += fmt.Sprintf(" (next try in %s)", next.Sub(now).Round(time.Second))
	}

	return text
}

// printPins lists the partitions that an operator moved to a node.
func printPins(w io.Writer, leases []api.Lease) {
	by := map[string][]string{}
	for _, l := range leases {
		if l.Pinned != "" {
			by[l.Pinned] = append(by[l.Pinned], safeText(l.Route)+"/"+safeText(l.Partition))
		}
	}

	if len(by) > 0 {
		fmt.Fprintln(w)
	}

	for _, node := range slices.Sorted(maps.Keys(by)) {
		fmt.Fprintf(w, "moved to %s by an operator: %s\n", safeText(node), strings.Join(by[node], ", "))
	}
}

// printReasons lists why partitions make no progress, with one line for all partitions that have the
// same reason. A zero now leaves out all times.
func printReasons(w io.Writer, leases []api.Lease, now time.Time) {
	type group struct{ route, state, reason string }
	var order []group
	members := map[group][]string{}
	since, next := map[group]time.Time{}, map[group]time.Time{}
	for _, l := range leases {
		if l.Reason == "" || !l.Broken && (l.State == lease.StateRunning || l.State == lease.StateDone) {
			continue
		}

		g := group{l.Route, shownState(l.State, l.Stale), l.Reason}
		if members[g] == nil {
			order = append(order, g)
		}

		members[g] = append(members[g], l.Partition)
		if t := l.FailingSince; !t.IsZero() && (since[g].IsZero() || t.Before(since[g])) {
			since[g] = t
		}

		if t := l.NextTry; t.After(now) && (next[g].IsZero() || t.Before(next[g])) {
			next[g] = t
		}
	}

	if len(order) > 0 {
		fmt.Fprintln(w)
	}

	for _, g := range order {
		who := strings.Join(members[g], ", ")
		if n := len(members[g]); n > 3 {
			who = fmt.Sprintf("%d partitions", n)
		}

		fmt.Fprintf(w, "%s %s %s: %s%s\n", safeText(g.route), safeText(who), g.state, safeText(g.reason), failureTimes(since[g], next[g], now))
	}
}

func (c *cli) routesCommand() *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use:   "routes [ROUTE]",
		Short: "List all routes, or show one with its configuration",
		Args:  cobra.MaximumNArgs(1),
		RunE: c.withClient(func(cmd *cobra.Command, args []string, cl *client.Client) error {
			if len(args) == 0 {
				return showOrWatch(cmd.Context(), c, watch, cl.Routes, func(w io.Writer, v api.Routes) { routesTable(w, c.briefRoutes(v.Routes...)) })
			}

			return showOrWatch(cmd.Context(), c, watch, func(ctx context.Context) (api.Route, error) {
				return cl.Route(ctx, args[0])
			}, func(w io.Writer, v api.Route) {
				routesTable(w, c.briefRoutes(v))
				fmt.Fprintf(w, "\nuid %s, series %s\n\n%s", v.UID, v.Series, v.Spec)
			})
		}),
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "print every change")
	return cmd
}

func routesTable(w io.Writer, routes []api.Route) {
	rows := make([][]string, 0, len(routes))
	for _, r := range routes {
		rows = append(rows, []string{
			r.Name, r.Input, r.Output, fmt.Sprint(r.Generation), shownState(r.State, r.Stale),
			fmt.Sprintf("%d/%d", r.Owned, r.Partitions), fmt.Sprint(r.Written), formatLag(r.Lag, r.LagInBytes), formatDelay(r.Lag, r.LagSeconds), r.Guarantee,
		})
	}

	writeTable(w, "ROUTE INPUT OUTPUT GENERATION STATE OWNED WRITTEN LAG BEHIND GUARANTEE", rows)
	if len(routes) == 0 {
		fmt.Fprintln(w, "\nno routes yet: add them with mqbctl apply FILE")
	}

	for _, r := range routes {
		printTrouble(w, r, time.Now())
	}
}

func (c *cli) nodesCommand() *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use:   "nodes",
		Short: "List the nodes",
		Args:  cobra.NoArgs,
		RunE: c.withClient(func(cmd *cobra.Command, _ []string, cl *client.Client) error {
			return showOrWatch(cmd.Context(), c, watch, cl.Nodes, func(w io.Writer, v api.Nodes) { nodesTable(w, v, time.Now()) })
		}),
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "print every change")
	cmd.AddCommand(c.nodesRemoveCommand())
	return cmd
}

func nodesTable(w io.Writer, v api.Nodes, now time.Time) {
	rows := make([][]string, 0, len(v.Nodes))
	for _, n := range v.Nodes {
		var roles []string
		if n.Voter {
			roles = append(roles, "voter")
		}

		if n.Scheduler {
			roles = append(roles, "scheduler")
		}

		var labels []string
		for _, k := range slices.Sorted(maps.Keys(n.Labels)) {
			labels = append(labels, k+"="+n.Labels[k])
		}

		rows = append(rows, []string{
			n.Name, n.Address, nodeState(n, now), fmt.Sprint(n.Partitions), strings.Join(roles, ","), n.Version, formatAge(n.Started, now), strings.Join(labels, ","),
			formatStatusAge(n.Freshness), formatCPUs(n.CPUs), formatLoad(n.Load),
		})
	}

	writeTable(w, "NODE ADDRESS STATE PARTITIONS ROLE VERSION UPTIME LABELS STATUS_AGE CPUS LOAD", rows)
	for _, n := range v.Nodes {
		if len(n.ExcludedRoutes) > 0 {
			fmt.Fprintf(w, "\n%s is excluded for %s\n", safeText(n.Name), safeText(strings.Join(n.ExcludedRoutes, ", ")))
		}
	}
}

// nodeState returns the state of a node, or why an active one gets no partitions.
func nodeState(n api.Node, now time.Time) string {
	switch {
	case n.Stale:
		return staleState
	case n.State != api.NodeActive:
		return string(n.State)
	case n.Excluded:
		return "excluded"
	case n.Settles.After(now):
		return "settling"
	}

	return string(n.State)
}
