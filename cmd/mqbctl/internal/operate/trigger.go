package operate

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
)

// TriggerCommand returns mqbctl trigger.
func TriggerCommand(c *cli.App) *cobra.Command {
	var opts catalog.TriggerOptions

	cmd := &cobra.Command{
		Use:   "trigger ROUTE",
		Short: "Start a run of a scheduled route now",
		Long: `Start a run of a scheduled route now.

If a run is in progress, the new one begins after it. If that run is blocked, it ends
as failed. mqbctl routes shows how a run went.

The schedule stays as it is, unless you pass --set-back. Use that after you have corrected
a clock that was ahead. The times that ran too early will then run again.`,
		Args: cli.ExactArgs(1),
		RunE: c.WithClient(func(cmd *cobra.Command, args []string, cl *client.Client) error {
			v, err := cl.Trigger(cmd.Context(), args[0], opts)
			if err != nil {
				return err
			}

			return c.Print(v, func(w io.Writer) { fmt.Fprintf(w, "%s: run %d is requested\n", cli.SafeText(v.Route), v.Run) })
		}),
	}
	cmd.Flags().BoolVar(&opts.SetsBack, "set-back", false, "continue the schedule from now, even if later times have already run")

	return cmd
}
