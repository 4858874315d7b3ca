// Package inspect has the commands that show the state of a cluster.
package inspect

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
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// LeasesCommand returns mqbctl leases.
func LeasesCommand(c *cli.App) *cobra.Command {
	var watch, history bool
	var route, partition, node string
	cmd := &cobra.Command{
		Use:   "leases [ROUTE]",
		Short: "Show the owner and state of each partition",
		Long: `Show the owner and state of each partition. With --history, show the last twenty owners
of each partition of a route, why they stopped, and which of them the fence refused.

If the coordinator does not answer, the table has what the nodes themselves know, and
the exit code is 4.`,
		Args: cobra.MaximumNArgs(1),
		RunE: c.WithClient(func(cmd *cobra.Command, args []string, cl *client.Client) error {
			name := cmp.Or(route, strings.Join(args, ""))
			if history {
				return cli.ShowOrWatch(cmd.Context(), c, watch, func(ctx context.Context) (api.History, error) {
					return fetchHistory(ctx, cl, name, partition, node)
				}, func(w io.Writer, v api.History) { HistoryTable(w, briefHistory(c, v), time.Now()) })
			}

			return cli.ShowOrWatch(cmd.Context(), c, watch, func(ctx context.Context) (knownLeases, error) {
				known, err := fetchLeases(ctx, c, cl, name)
				v := &known.Leases
				v.Leases = slices.DeleteFunc(v.Leases, func(l api.Lease) bool {
					return name != "" && l.Route != name || node != "" && l.Owner != node || partition != "" && l.Partition != partition
				})
				v.Problems = slices.DeleteFunc(v.Problems, func(p api.Problem) bool { return name != "" && p.Route != name })

				return known, err
			}, func(w io.Writer, known knownLeases) {
				v := known.Leases
				v.Leases, v.Problems = c.BriefLeases(v.Leases), briefProblems(c, v.Problems)
				printOutage(w, known.outage, func() { LeasesTable(w, v, time.Now()) })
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

// LeasesTable writes the output of mqbctl leases.
func LeasesTable(w io.Writer, v api.Leases, now time.Time) {
	rows := make([][]string, 0, len(v.Leases))
	for _, l := range v.Leases {
		epoch := ""
		if l.Epoch > 0 {
			epoch = fmt.Sprint(l.Epoch)
		}

		rows = append(rows, []string{
			l.Route, l.Partition, l.Owner, epoch, l.ShownState(), l.Position, cli.FormatLag(l.Lag, l.LagInBytes), cli.FormatDelay(l.Lag, l.LagSeconds), l.Guarantee,
			cli.FormatAge(cmp.Or(l.FailingSince, l.Since), now), formatStatusAge(l.Freshness), formatLoad(l.Load),
		})
		for _, leg := range l.Legs {
			rows = append(rows, []string{"", "→ " + leg.Name, "", "", "", leg.Position, "", "", leg.Guarantee, "", "", ""})
		}
	}

	cli.WriteTable(w, "ROUTE PARTITION OWNER EPOCH STATE POSITION LAG BEHIND GUARANTEE SINCE STATUS_AGE LOAD", rows)
	cli.PrintReasons(w, v.Leases, now)
	printPins(w, v.Leases)
	for _, p := range v.Problems {
		fmt.Fprintf(w, "\n%s: %s%s\n", cli.SafeText(p.Route), cli.SafeText(p.Error), cli.FailureTimes(p.FailingSince, time.Time{}, now))
	}

	if slices.ContainsFunc(v.Leases, func(l api.Lease) bool { return l.Asleep || l.Retired }) {
		fmt.Fprintln(w, "\nPartitions that are done and have no owner sleep until their input changes, or are gone.")
	}

	fmt.Fprintf(w, "\n%s\n", v.Summary.Text)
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

// printPins lists the partitions that an operator moved to a node.
func printPins(w io.Writer, leases []api.Lease) {
	by := map[string][]string{}
	for _, l := range leases {
		if l.Pinned != "" {
			by[l.Pinned] = append(by[l.Pinned], cli.SafeText(l.Route)+"/"+cli.SafeText(l.Partition))
		}
	}

	if len(by) > 0 {
		fmt.Fprintln(w)
	}

	for _, node := range slices.Sorted(maps.Keys(by)) {
		fmt.Fprintf(w, "moved to %s by an operator: %s\n", cli.SafeText(node), strings.Join(by[node], ", "))
	}
}

// RoutesCommand returns mqbctl routes.
func RoutesCommand(c *cli.App) *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use:   "routes [ROUTE]",
		Short: "List all routes, or show one with its configuration",
		Args:  cobra.MaximumNArgs(1),
		RunE: c.WithClient(func(cmd *cobra.Command, args []string, cl *client.Client) error {
			if len(args) == 0 {
				return cli.ShowOrWatch(cmd.Context(), c, watch, cl.Routes, func(w io.Writer, v api.Routes) { RoutesTable(w, briefRoutes(c, v.Routes...)) })
			}

			return cli.ShowOrWatch(cmd.Context(), c, watch, func(ctx context.Context) (api.Route, error) {
				return cl.Route(ctx, args[0])
			}, func(w io.Writer, v api.Route) {
				RoutesTable(w, briefRoutes(c, v))
				if v.InputTitle != "" {
					fmt.Fprintf(w, "\n%s → %s", cli.SafeText(v.InputTitle), cli.SafeText(v.OutputTitle))
				}

				fmt.Fprintf(w, "\nuid %s, series %s\n\n%s", v.UID, v.Series, v.Spec)
			})
		}),
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "print every change")
	return cmd
}

// RoutesTable writes the output of mqbctl routes.
func RoutesTable(w io.Writer, routes []api.Route) {
	rows := make([][]string, 0, len(routes))
	for _, r := range routes {
		rows = append(rows, []string{
			r.Name, r.Input, r.Output, fmt.Sprint(r.Generation), r.ShownState(),
			fmt.Sprintf("%d/%d", r.Owned, r.Partitions), fmt.Sprint(r.Written), cli.FormatLag(r.Lag, r.LagInBytes), cli.FormatDelay(r.Lag, r.LagSeconds), r.Guarantee,
		})
	}

	cli.WriteTable(w, "ROUTE INPUT OUTPUT GENERATION STATE OWNED WRITTEN LAG BEHIND GUARANTEE", rows)
	if len(routes) == 0 {
		fmt.Fprintln(w, "\nno routes yet: add them with mqbctl apply FILE")
	}

	printSchedules(w, routes, time.Now())
	printHeadline(w, routes)
	for _, r := range routes {
		printTrouble(w, r, time.Now())
		for _, warning := range r.Warnings() {
			fmt.Fprintf(w, "\nwarning: %s: %s\n  next:  %s\n", cli.SafeText(r.Name), cli.SafeText(warning.Cause), cli.SafeText(warning.Next))
		}
	}
}

// NodesCommand returns mqbctl nodes.
func NodesCommand(c *cli.App) *cobra.Command {
	var watch bool
	cmd := &cobra.Command{
		Use:   "nodes",
		Short: "List the nodes",
		Args:  cobra.NoArgs,
		RunE: c.WithClient(func(cmd *cobra.Command, _ []string, cl *client.Client) error {
			return cli.ShowOrWatch(cmd.Context(), c, watch, cl.Nodes, func(w io.Writer, v api.Nodes) { NodesTable(w, v, time.Now()) })
		}),
	}
	cmd.Flags().BoolVarP(&watch, "watch", "w", false, "print every change")
	return cmd
}

// NodesTable writes the output of mqbctl nodes.
func NodesTable(w io.Writer, v api.Nodes, now time.Time) {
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
			n.Name, n.Address, n.ShownState(now), fmt.Sprint(n.Partitions), strings.Join(roles, ","), n.Version, cli.FormatAge(n.Started, now), strings.Join(labels, ","),
			formatStatusAge(n.Freshness), formatCPUs(n.CPUs), formatLoad(n.Load),
		})
	}

	cli.WriteTable(w, "NODE ADDRESS STATE PARTITIONS ROLE VERSION UPTIME LABELS STATUS_AGE CPUS LOAD", rows)
	for _, n := range v.Nodes {
		if len(n.ExcludedRoutes) > 0 {
			fmt.Fprintf(w, "\n%s is excluded for %s\n", cli.SafeText(n.Name), cli.SafeText(strings.Join(n.ExcludedRoutes, ", ")))
		}
	}
}
