package operate

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// GroupsCommand returns mqbctl groups.
func GroupsCommand(c *cli.App) *cobra.Command {
	var group, dir string
	var patience time.Duration
	var showsOffsets bool
	cmd := &cobra.Command{
		Use:   "groups ROUTE",
		Short: "Show the consumer groups that follow a mirror, or hand one over",
		Long: `Show the consumer groups that follow a mirror, and whether each can move now.

To move a group, stop its consumers and hand it over. If that succeeds, start them in
the target. They then read each record once, and mqb no longer changes the group.

For a route of mqbctl run, add its --data-dir, whether the run has ended or not.`,
		Args: cli.ExactArgs(1),
		RunE: withGroups(c, &dir, func(cmd *cobra.Command, args []string, cl *client.Client) error {
			if cmd.Flags().Changed("hand-over") {
				moved, err := handOver(cmd.Context(), c, cl, args[0], api.HandOverRequest{Group: group, WaitSeconds: patience.Seconds()})
				if err != nil {
					return err
				}

				return c.Print(moved, func(w io.Writer) {
					if showsOffsets {
						writeOffsets(w, moved)
					}

					fmt.Fprintf(w, "%s: handed over with %s; start its consumers in the target\n", cli.SafeText(moved.Name), wording.Count(len(moved.Partitions), "partition"))
				})
			}

			if cmd.Flags().Changed("wait") {
				return &api.Error{Message: "--wait needs --hand-over", Code: api.CodeUsage}
			}

			v, err := cl.Groups(cmd.Context(), args[0])
			if err != nil {
				return err
			}

			write := writeGroups
			if showsOffsets {
				write = writeOffsets
			}

			return c.Print(v, func(w io.Writer) { write(w, v.Groups...) })
		}),
	}
	cmd.Flags().StringVar(&group, "hand-over", "", "commit the exact offsets of this `group` in the target")
	cmd.Flags().DurationVar(&patience, "wait", time.Minute, "how long a hand-over waits for the mirror to pass the group")
	cmd.Flags().BoolVar(&showsOffsets, "offsets", false, "show the offsets in each partition")
	cmd.Flags().StringVar(&dir, "data-dir", "", "`directory` of an mqbctl run, instead of a cluster")

	return cmd
}

// withGroups is like WithClient, but asks the run in the directory of a flag if that is set. Without the flag, a run in
// the working directory answers for a route that no cluster has.
func withGroups(c *cli.App, dir *string, run func(*cobra.Command, []string, *client.Client) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		ask := func(cl *client.Client) error { return run(cmd, args, cl) }
		if *dir != "" {
			return datadir.WithGroups(*dir, ask)
		}

		cl, err := c.Connect()
		if err != nil {
			return err
		}
		defer cl.Close()

		if cmd.Flags().Changed("server") || !datadir.HasState(datadir.Default) {
			return ask(cl)
		}

		_, err = cl.Route(cmd.Context(), args[0])
		switch missing := api.AsError(err); {
		case err == nil || missing.Code != api.CodeUnreachable && missing.Code != api.CodeNotFound:
			return ask(cl)
		case !datadir.ServesGroups(datadir.Default):
			return cli.WithHint(err, strings.TrimPrefix(missing.Hint+"; for a route of mqbctl run, add --data-dir "+datadir.Default, "; "))
		}

		fmt.Fprintf(c.Err, "note: asking the run in %s, since no cluster answers for this route\n", datadir.Default)
		return datadir.WithGroups(datadir.Default, ask)
	}
}

func writeGroups(w io.Writer, groups ...connectors.Group) {
	cli.WriteTable(w, "GROUP STATE PARTITIONS SOURCE-LAG TARGET-LAG REASON", lists.Map(groups, func(g connectors.Group) []string {
		return []string{g.Name, string(g.State), fmt.Sprint(len(g.Partitions)), cli.FormatLag(g.SourceLag, false), cli.FormatLag(g.TargetLag, false), g.Reason}
	}))
}

func writeOffsets(w io.Writer, groups ...connectors.Group) {
	var rows [][]string
	for _, g := range groups {
		for _, p := range g.Partitions {
			rows = append(rows, []string{g.Name, p.Partition, fmt.Sprint(p.Source), fmt.Sprint(p.SourceEnd), cli.FormatLag(p.Target, false), fmt.Sprint(p.TargetEnd), p.Reason})
		}
	}

	cli.WriteTable(w, "GROUP PARTITION SOURCE SOURCE-END TARGET TARGET-END REASON", rows)
}
