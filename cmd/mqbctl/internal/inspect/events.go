package inspect

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// EventsCommand returns mqbctl events.
func EventsCommand(c *cli.App) *cobra.Command {
	var follow bool
	var route string
	cmd := &cobra.Command{
		Use:   "events",
		Short: "List recent events of partitions and nodes",
		Long: `List recent events, for example a partition that moved, a lost lease or a node that
left. Each node keeps its last thousand events until it restarts. An error that repeats
is listed once. Nodes that don't answer are named.

With --follow and -o json, each event is one line.`,
		Args: cobra.NoArgs,
		RunE: c.WithClient(func(cmd *cobra.Command, _ []string, cl *client.Client) error {
			if follow {
				return followEvents(cmd.Context(), c, cl, route)
			}

			v, err := cl.Events(cmd.Context(), route, "")
			if err != nil {
				return err
			}

			return c.Print(v, func(w io.Writer) {
				for _, e := range v.Events {
					EventLine(w, briefEvent(c, e))
				}

				printUnreachable(c, v.Unreachable, nil)
			})
		}),
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing new events")
	cmd.Flags().StringVar(&route, "route", "", "only this `route`")
	return cmd
}

// EventLine writes one event.
func EventLine(w io.Writer, e events.Event) {
	fmt.Fprintf(w, "%s  %s  %s\n", formatTime(e.Time), cli.SafeText(e.Node), cli.SafeText(e.Summary()))
}

// printUnreachable prints the nodes that did not answer and are not in before.
func printUnreachable(c *cli.App, list []api.Unreachable, before map[string]bool) map[string]bool {
	now := map[string]bool{}
	for _, u := range list {
		now[u.Node] = true
		if !before[u.Node] {
			fmt.Fprintf(c.Err, "mqbctl: no events from %s: %s\n", cli.SafeText(u.Node), cli.SafeText(u.Error))
		}
	}

	return now
}

// followEvents polls for new events, so that it survives a restart of the node.
func followEvents(ctx context.Context, c *cli.App, cl *client.Client, route string) error {
	cursor, printed := "", map[string]bool{}
	silent := map[string]bool{}
	for range wait.Poll(ctx, cli.WatchInterval) {
		v, err := cl.Events(ctx, route, cursor)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && api.AsError(err).Code != api.CodeUnreachable:
			return err
		case err != nil:
			silent = printUnreachable(c, []api.Unreachable{{Node: "the cluster", Error: api.AsError(err).Message}}, silent)
		default:
			cursor = v.Cursor
			silent = printUnreachable(c, v.Unreachable, silent)
			for _, e := range v.Events {
				// Several nodes may report the same event.
				key := string(e.Kind) + " " + e.Subject
				if e.Subject != "" && printed[key] {
					continue
				}

				if len(printed) > 4*events.RingSize {
					clear(printed)
				}

				printed[key] = true
				if err := printEvent(c, e); err != nil {
					return err
				}
			}
		}
	}

	return nil
}

func printEvent(c *cli.App, e events.Event) error {
	switch c.Format {
	case "json":
		b, err := json.Marshal(e)
		if err == nil {
			_, err = fmt.Fprintf(c.Out, "%s\n", b)
		}

		return err
	case "yaml":
		text, err := cli.AsYAML(e)
		if err == nil {
			_, err = fmt.Fprintf(c.Out, "---\n%s", text)
		}

		return err
	}

	EventLine(c.Out, briefEvent(c, e))
	return nil
}
