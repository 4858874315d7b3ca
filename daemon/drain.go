package daemon

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// drainCommand is for hooks that run before a stop, such as preStop of a pod, and don't
// know the node's name.
func drainCommand(began *bool) *cobra.Command {
	var server string
	var access client.Access
	var timeout time.Duration
	cmd := &cobra.Command{
		Use: "drain", Short: "Hand over all partitions of the node on this machine", Args: cobra.NoArgs,
		Long: `Hand over all partitions of the node on this machine before you stop it. The node is no
longer ready, and takes no partitions until it restarts. To keep a node empty after a
restart, use mqbctl drain NODE instead.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			*began = true
			c, err := client.New(server, access.WithUserToken(server))
			if err != nil {
				return err
			}
			defer c.Close()
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			return leaveCluster(ctx, c)
		},
	}
	ownNodeFlags(cmd.Flags(), &server, &access)
	cmd.Flags().DurationVar(&timeout, "timeout", 30*time.Second, "stop waiting after this long; the node still hands over")
	return cmd
}

// leaveInterval is how often drain checks whether the node is empty.
const leaveInterval = 100 * time.Millisecond

// leaveCluster waits until the node holds no partitions, or until no other node can take them.
func leaveCluster(ctx context.Context, c *client.Client) error {
	self, err := c.Version(ctx)
	if err != nil {
		return err
	}

	if err := c.Leave(ctx); err != nil {
		return err
	}

	for range wait.Poll(ctx, leaveInterval) {
		v, err := c.Nodes(ctx)
		if err == nil {
			left, others := 0, false
			for _, n := range v.Nodes {
				if n.Name == self.Node {
					left = n.Partitions
				} else if n.State == api.NodeActive {
					others = true
				}
			}

			if left == 0 || !others {
				return nil
			}
		}
	}

	return fmt.Errorf("node %s is not empty yet: %w", self.Node, ctx.Err())
}
