package positions

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/text/wording"
)

func pruneCommand(c *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "prune",
		Short: "Remove what the coordinator keeps for deleted routes",
		Long: `Remove the positions and epochs of all deleted routes from the coordinator. No route
can use them, not even a new one with the same name.

Outputs and checkpoint stores may still have positions of these routes, unless
mqbctl delete --purge has removed them. The command prints how their keys begin.`,
		Args: cli.ExactArgs(0),
		RunE: c.WithClient(func(cmd *cobra.Command, _ []string, cl *client.Client) error {
			pruned, err := cl.PruneCheckpoints(cmd.Context())
			if err != nil {
				return err
			}

			return c.Print(pruned, func(w io.Writer) {
				fmt.Fprintln(w, "pruned "+wording.Count(len(pruned.Prefixes), "deleted route"))
				for _, prefix := range pruned.Prefixes {
					fmt.Fprintln(w, cli.SafeText(prefix))
				}
			})
		}),
	}
}
