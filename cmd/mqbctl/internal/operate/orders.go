// Package operate has the commands that give orders to a cluster, such as pause, drain and backup.
package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

// ExcludeCommand returns mqbctl exclude.
func ExcludeCommand(c *cli.App) *cobra.Command {
	cmd := exclusionCommand(c, "exclude", "Assign no more partitions to a node", (*client.Client).Exclude)
	cmd.Long = `Assign no more partitions to a node, either of all routes or of one. The node keeps
the partitions that it has, and still takes those of files on its own disk. To empty a
node, use mqbctl drain.`
	return cmd
}

// IncludeCommand returns mqbctl include.
func IncludeCommand(c *cli.App) *cobra.Command {
	return exclusionCommand(c, "include", "Assign partitions to an excluded node again", (*client.Client).Include)
}

func exclusionCommand(c *cli.App, verb, short string, do func(cl *client.Client, ctx context.Context, node, route string) error) *cobra.Command {
	var route string
	cmd := orderCommand(c, verb, "node", short, func(cl *client.Client, ctx context.Context, node string) error { return do(cl, ctx, node, route) })
	cmd.Flags().StringVar(&route, "route", "", "only this `route`")
	return cmd
}

// moveTimeout is longer than it takes to drain a partition and start it on another node.
const moveTimeout = 2 * time.Minute

// MoveCommand returns mqbctl move.
func MoveCommand(c *cli.App) *cobra.Command {
	var to string
	var release, noWait bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "move ROUTE/PARTITION (--to NODE | --release)",
		Short: "Move a partition to a node and keep it there",
		Long: `Move a partition to a node and keep it there. The scheduler may place it elsewhere
while the node is down or drains. The move ends with --release, or when the node has been
down for several minutes.`,
		Args: cli.ExactArgs(1),
		RunE: c.WithClient(func(cmd *cobra.Command, args []string, cl *client.Client) error {
			if (to == "") != release {
				return &api.Error{Message: "move needs either --to NODE or --release", Code: api.CodeUsage}
			}

			route, partition, err := findPartition(cmd.Context(), cl, args[0])
			if err != nil {
				return err
			}

			if release {
				if err := cl.Release(cmd.Context(), route, partition); err != nil {
					return err
				}

				return printDone(c, map[string]string{"partition": args[0], "done": "release"})
			}

			if err := cl.Move(cmd.Context(), route, partition, to); err != nil {
				return err
			}

			if !noWait {
				err := waitUntil(cmd.Context(), c, timeout, func(ctx context.Context) error { return checkMoved(ctx, cl, route, partition, to) })
				if err != nil {
					return err
				}
			}

			return printDone(c, map[string]string{"partition": args[0], "node": to, "done": "move"})
		}),
	}
	cmd.Flags().StringVar(&to, "to", "", "the target `node`")
	cmd.Flags().BoolVar(&release, "release", false, "let the scheduler place the partition again")
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "don't wait until the partition has moved")
	cmd.Flags().DurationVar(&timeout, "timeout", moveTimeout, "stop waiting after this long; the partition still moves")
	return cmd
}

// findPartition finds the partition that ROUTE/PARTITION names. Both parts may contain slashes.
func findPartition(ctx context.Context, cl *client.Client, what string) (route, partition string, err error) {
	v, err := cl.Leases(ctx, "")
	if err != nil {
		return "", "", err
	}

	found := 0
	for _, l := range v.Leases {
		if l.Route+"/"+l.Partition == what {
			route, partition = l.Route, l.Partition
			found++
		}
	}

	switch found {
	case 0:
		return "", "", &api.Error{Message: "no partition " + cli.SafeText(what), Code: api.CodeNotFound, Hint: "mqbctl leases lists them; write ROUTE/PARTITION"}
	case 1:
		return route, partition, nil
	}

	return "", "", &api.Error{Message: cli.SafeText(what) + " matches several partitions", Code: api.CodeUsage}
}

// checkMoved returns nil once the partition has moved, else an error with its state.
func checkMoved(ctx context.Context, cl *client.Client, route, partition, to string) error {
	v, err := cl.Leases(ctx, route)
	if err != nil {
		return err
	}

	for _, l := range v.Leases {
		if l.Partition != partition {
			continue
		}

		if l.Owner == to && (l.State == lease.StateRunning || l.State == lease.StateDone) {
			return nil
		}

		if l.State == lease.StatePaused || l.State == lease.StateScheduled || l.Asleep || l.Retired {
			return nil // the partition moves when it next runs
		}

		return fmt.Errorf("%s/%s is %s with %s: %s", cli.SafeText(route), cli.SafeText(partition), l.State, cli.SafeText(l.Owner), cli.SafeText(l.Reason))
	}

	return fmt.Errorf("partition %s no longer exists", cli.SafeText(partition))
}

// waitUntil polls what until it returns nil. After the timeout it returns the last error.
func waitUntil(ctx context.Context, c *cli.App, timeout time.Duration, what func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	last := errors.New("no answer yet")
	for range pollGently(ctx) {
		err := what(ctx)
		if err == nil {
			return nil
		}

		if ctx.Err() == nil {
			last = err
		}
	}

	return &api.Error{
		Message: fmt.Sprintf("not done after %s: %v", timeout, last), Code: api.CodeFailed,
		Hint: "it continues without this command; mqbctl leases shows what it waits for",
	}
}

// PauseCommand returns mqbctl pause.
func PauseCommand(c *cli.App) *cobra.Command {
	var noWait bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "pause ROUTE",
		Short: "Stop a route and keep its positions",
		Long: `Stop a route and keep its positions. The route first writes and commits the records
that it has read. It stays paused until mqbctl resume, even after a restart or a change
of its configuration.`,
		Args: cli.ExactArgs(1),
		RunE: c.WithClient(func(cmd *cobra.Command, args []string, cl *client.Client) error {
			if err := cl.Pause(cmd.Context(), args[0]); err != nil {
				return err
			}

			if !noWait {
				err := waitUntil(cmd.Context(), c, timeout, func(ctx context.Context) error {
					r, err := cl.Route(ctx, args[0])
					if err == nil && r.Owned > 0 {
						err = fmt.Errorf("%d of %d partitions still run", r.Owned, r.Partitions)
					}

					return err
				})
				if err != nil {
					return err
				}
			}

			return printDone(c, map[string]string{"route": args[0], "done": "pause"})
		}),
	}
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "don't wait until the route has stopped")
	cmd.Flags().DurationVar(&timeout, "timeout", moveTimeout, "stop waiting after this long; the route stays paused")
	return cmd
}

// NodesRemoveCommand returns mqbctl nodes remove.
func NodesRemoveCommand(c *cli.App) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a node that is lost for good",
		Long: `Remove a node that is lost for good, or that has lost its disk. The node leaves the
embedded raft. Its drain or exclusion, the moves to it, and the partitions of files on
its disk are deleted. Positions are kept.

A node with the same name can join again with an empty data directory.`,
		Args: cli.ExactArgs(1),
		RunE: c.WithClient(func(cmd *cobra.Command, args []string, cl *client.Client) error {
			node := args[0]
			if !yes && !c.Confirm(fmt.Sprintf("Remove node %s? It can only join again with an empty data directory.", node)) {
				return cli.NotConfirmed()
			}

			v, err := cl.RemoveNode(cmd.Context(), node)
			if err != nil {
				return err
			}

			return c.Print(v, func(w io.Writer) {
				var removed []string
				if v.Member {
					removed = append(removed, "its membership in the coordinator")
				}

				for _, k := range []struct {
					n    int
					noun string
				}{{v.Orders, "order"}, {v.Pins, "pin"}, {v.Partitions, "local partition"}} {
					if k.n > 0 {
						removed = append(removed, wording.Count(k.n, k.noun))
					}
				}

				fmt.Fprintf(w, "%s: removed, with %s\n", cli.SafeText(node), strings.Join(removed, ", "))
			})
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask for confirmation")
	return cmd
}

// ResumeCommand returns mqbctl resume.
func ResumeCommand(c *cli.App) *cobra.Command {
	return orderCommand(c, "resume", "route", "Resume a paused route", (*client.Client).Resume)
}

// orderCommand is a command for one route or node. verb describes the action in its output.
func orderCommand(c *cli.App, verb, subject, short string, do func(*client.Client, context.Context, string) error) *cobra.Command {
	return &cobra.Command{
		Use:   verb + " " + strings.ToUpper(subject),
		Short: short,
		Args:  cli.ExactArgs(1),
		RunE: c.WithClient(func(cmd *cobra.Command, args []string, cl *client.Client) error {
			if err := do(cl, cmd.Context(), args[0]); err != nil {
				return err
			}

			return printDone(c, map[string]string{subject: args[0], "done": verb})
		}),
	}
}

// printDone confirms a change.
func printDone(c *cli.App, v map[string]string) error {
	return c.Print(v, func(w io.Writer) {
		subject := cmp.Or(v["route"], v["partition"], v["node"])
		fmt.Fprintf(w, "%s: %sed\n", cli.SafeText(subject), strings.TrimSuffix(v["done"], "e"))
	})
}
