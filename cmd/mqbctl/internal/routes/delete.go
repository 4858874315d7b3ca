package routes

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
)

// deletion is what delete prints.
type deletion struct {
	Done  string `json:"done,omitempty"`
	Route string `json:"route"`
	api.Leftovers
	DryRun bool `json:"dry_run,omitempty"`
	purges bool
}

// DeleteCommand returns mqbctl delete.
func DeleteCommand(c *cli.App) *cobra.Command {
	var discardsOutbox, purges, dryRun bool
	cmd := &cobra.Command{
		Use:   "delete ROUTE",
		Short: "Delete a route and keep what it wrote",
		Long: `Delete a route and keep what it wrote. The command lists what stays in other systems,
such as a replication slot, a consumer group or checkpoint records.

With --purge, it stops the route first, and removes those that mqb has created and that no
other route uses. Once the route is deleted, you can only remove them by hand, so look first
with --dry-run.`,
		Args: cli.ExactArgs(1),
		RunE: c.WithClient(func(cmd *cobra.Command, args []string, cl *client.Client) (err error) {
			v := deletion{Done: "delete", Route: args[0], DryRun: dryRun, purges: purges}
			switch {
			case dryRun:
				v.Done = ""
				v.Leftovers, err = cl.Leftovers(cmd.Context(), v.Route)
			case purges:
				v.Leftovers, err = cl.Purge(cmd.Context(), v.Route, api.PurgeRequest{DiscardOutbox: discardsOutbox})
			default:
				v.Leftovers, err = cl.DeleteAndReport(cmd.Context(), v.Route, discardsOutbox)
			}

			if err != nil {
				return err
			}

			return c.Print(v, v.write)
		}),
	}
	cmd.Flags().BoolVar(&discardsOutbox, "discard-outbox", false, "also delete the messages that wait in its shared outbox")
	cmd.Flags().BoolVar(&purges, "purge", false, "also remove what mqb has created for it, such as a replication slot")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "list what would stay, and change nothing")
	return cmd
}

func (d deletion) write(w io.Writer) {
	outcome := "deleted"
	if d.DryRun {
		outcome = "would be deleted"
	}

	fmt.Fprintf(w, "%s: %s\n", cli.SafeText(d.Route), outcome)
	for _, leftover := range d.Leftovers.Leftovers {
		if d.DryRun && d.purges && leftover.Removable {
			fmt.Fprintf(w, "  would be removed, if it belongs to this route alone: %s in %s\n", cli.SafeText(leftover.What), cli.SafeText(leftover.Where))
		} else {
			writeLeftovers(w, []catalog.Leftover{leftover})
		}
	}

	cli.PrintDryRun(w, d.DryRun)
}

func writeLeftovers(w io.Writer, leftovers []catalog.Leftover) {
	for _, leftover := range leftovers {
		fate := "stays"
		if leftover.Removed {
			fate = "removed"
		}

		fmt.Fprintf(w, "  %s: %s in %s\n", fate, cli.SafeText(leftover.What), cli.SafeText(leftover.Where))
		if leftover.Kept != "" {
			fmt.Fprintf(w, "    why: %s\n", cli.SafeText(leftover.Kept))
		}

		if leftover.Advice != "" {
			fmt.Fprintf(w, "    %s\n", cli.SafeText(leftover.Advice))
		}
	}
}
