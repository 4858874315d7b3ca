package operate

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// DrainCommand returns mqbctl drain.
func DrainCommand(c *cli.App) *cobra.Command {
	var noWait bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "drain NODE",
		Short: "Move all partitions off a node and keep it empty",
		Args:  cli.ExactArgs(1),
		RunE: c.WithClient(func(cmd *cobra.Command, args []string, cl *client.Client) error {
			node := args[0]
			if err := cl.Drain(cmd.Context(), node); err != nil {
				return err
			}

			if !noWait {
				ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
				defer cancel()
				if err := waitDrained(ctx, c, cl, node, timeout); err != nil {
					return err
				}
			}

			return printDone(c, map[string]string{"node": node, "done": "drain"})
		}),
	}
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "don't wait until the node is empty")
	cmd.Flags().DurationVar(&timeout, "timeout", 5*time.Minute, "stop waiting after this long; the node still drains")
	return cmd
}

// drainInterval is shorter than watchInterval, since scripts wait for the command.
const drainInterval = 100 * time.Millisecond

// pollGently runs a loop until ctx ends. With thousands of partitions each answer is costly for the node, and would
// delay the work that the command waits for. So a slow round is followed by a longer pause.
func pollGently(ctx context.Context) func(yield func() bool) {
	const pauseFactor, maxPause = 4, 3 * time.Second

	return func(yield func() bool) {
		for began := time.Now(); yield(); began = time.Now() {
			if wait.Sleep(ctx, min(max(pauseFactor*time.Since(began), drainInterval), maxPause)) != nil {
				return
			}
		}
	}
}

// waitDrained waits until the node holds no partition, and prints the progress.
func waitDrained(ctx context.Context, c *cli.App, cl *client.Client, node string, timeout time.Duration) error {
	left := -1
	for range pollGently(ctx) {
		v, err := cl.Nodes(ctx)
		if err == nil {
			held, draining := 0, false
			for _, n := range v.Nodes {
				if n.Name == node && n.State == api.NodeDraining {
					held, draining = n.Partitions, true
				}
			}

			if !draining {
				return nil
			}

			if held != left && held > 0 {
				fmt.Fprintf(c.Err, "%s: %s left\n", cli.SafeText(node), wording.Count(held, "partition"))
			}

			left = held
		}
	}

	return &api.Error{
		Message: fmt.Sprintf("node %s is not empty after %s: %s left", node, timeout, wording.Count(max(left, 0), "partition")), Code: api.CodeFailed,
		Hint: "mqbctl leases shows what the partitions wait for; the node keeps draining until mqbctl undrain",
	}
}

// UndrainCommand returns mqbctl undrain.
func UndrainCommand(c *cli.App) *cobra.Command {
	return orderCommand(c, "undrain", "node", "Let a drained node take partitions again", (*client.Client).Undrain)
}
