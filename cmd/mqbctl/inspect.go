package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/internal/wording"
)

// fetchHistory fetches the last runs of a route's partitions, filtered by node.
func fetchHistory(ctx context.Context, cl *client.Client, route, partition, node string) (api.History, error) {
	if route == "" {
		return api.History{}, &api.Error{Message: "--history needs a route", Code: api.CodeUsage, Hint: "mqbctl leases --route ROUTE --history"}
	}

	v, err := cl.History(ctx, route, partition)
	if node != "" {
		v.Runs = slices.DeleteFunc(v.Runs, func(r api.Run) bool { return r.Node != node })
	}

	return v, err
}

func historyTable(w io.Writer, v api.History, now time.Time) {
	rows := make([][]string, 0, len(v.Runs))
	for _, r := range v.Runs {
		until, held, end := formatTime(r.Until), formatAge(r.From, cmp.Or(r.Until, now)), r.End
		if end == "" {
			until, end = "", "(running)"
		} else if r.Until.IsZero() {
			held = ""
		}

		if r.Refusal != nil {
			end += "; " + describeRefusal(r.Refusal)
		}

		rows = append(rows, []string{r.Route, r.Partition, fmt.Sprint(r.Epoch), r.Node, formatTime(r.From), until, held, end})
	}

	writeTable(w, "ROUTE PARTITION EPOCH NODE FROM UNTIL HELD ENDED", rows)
}

func describeRefusal(refusal *api.Refusal) string {
	text := "write refused at " + formatTime(refusal.Time)
	if refusal.Epoch > 0 {
		text += fmt.Sprintf(", fenced by epoch %d", refusal.Epoch)
	}

	return text
}

// formatTime formats a time for tables; "" if there is none.
func formatTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}

	return t.Local().Format("2006-01-02 15:04:05")
}

func (c *cli) eventsCommand() *cobra.Command {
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
		RunE: c.withClient(func(cmd *cobra.Command, _ []string, cl *client.Client) error {
			if follow {
				return c.followEvents(cmd.Context(), cl, route)
			}

			v, err := cl.Events(cmd.Context(), route, "")
			if err != nil {
				return err
			}

			return c.print(v, func(w io.Writer) {
				for _, e := range v.Events {
					eventLine(w, c.briefEvent(e))
				}

				c.printUnreachable(v.Unreachable, nil)
			})
		}),
	}
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing new events")
	cmd.Flags().StringVar(&route, "route", "", "only this `route`")
	return cmd
}

func eventLine(w io.Writer, e events.Event) {
	fmt.Fprintf(w, "%s  %s  %s\n", formatTime(e.Time), safeText(e.Node), safeText(e.Summary()))
}

// printUnreachable prints the nodes that did not answer and are not in before.
func (c *cli) printUnreachable(list []api.Unreachable, before map[string]bool) map[string]bool {
	now := map[string]bool{}
	for _, u := range list {
		now[u.Node] = true
		if !before[u.Node] {
			fmt.Fprintf(c.err, "mqbctl: no events from %s: %s\n", safeText(u.Node), safeText(u.Error))
		}
	}

	return now
}

// followEvents polls for new events, so that it survives a restart of the node.
func (c *cli) followEvents(ctx context.Context, cl *client.Client, route string) error {
	cursor, printed := "", map[string]bool{}
	silent := map[string]bool{}
	for range wait.Poll(ctx, watchInterval) {
		v, err := cl.Events(ctx, route, cursor)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil && api.AsError(err).Code != api.CodeUnreachable:
			return err
		case err != nil:
			silent = c.printUnreachable([]api.Unreachable{{Node: "the cluster", Error: api.AsError(err).Message}}, silent)
		default:
			cursor = v.Cursor
			silent = c.printUnreachable(v.Unreachable, silent)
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
				if err := c.printEvent(e); err != nil {
					return err
				}
			}
		}
	}

	return nil
}

func (c *cli) printEvent(e events.Event) error {
	switch c.format {
	case "json":
		b, err := json.Marshal(e)
		if err == nil {
			_, err = fmt.Fprintf(c.out, "%s\n", b)
		}

		return err
	case "yaml":
		text, err := asYAML(e)
		if err == nil {
			_, err = fmt.Fprintf(c.out, "---\n%s", text)
		}

		return err
	}

	eventLine(c.out, c.briefEvent(e))
	return nil
}

func (c *cli) doctorCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "doctor",
		Short: "Check the cluster and suggest fixes",
		Long: `Check the cluster and suggest fixes. The checks cover the coordinator, nodes,
leases, clocks, versions, disks, checkpoint stores and routes. Each store is tested
with a temporary record. The exit code is 1 if a check fails.`,
		Args: cobra.NoArgs,
		RunE: c.withClient(func(cmd *cobra.Command, _ []string, cl *client.Client) error {
			v, err := cl.Doctor(cmd.Context())
			if err != nil {
				return err
			}

			if err := c.print(v, func(w io.Writer) { doctorTable(w, c.briefReport(v)) }); err != nil {
				return err
			}

			if v.Failed > 0 {
				return reportedError{&api.Error{Message: wording.Count(v.Failed, "check") + " failed", Code: api.CodeFailed}}
			}

			return nil
		}),
	}
}

func doctorTable(w io.Writer, v api.Report) {
	for _, k := range v.Checks {
		what := k.Check
		if k.Subject != "" {
			what += " " + k.Subject
		}

		fmt.Fprintf(w, "%-4s  %s: %s\n", k.Verdict, safeText(what), safeText(k.Detail))
		if k.Advice != "" {
			fmt.Fprintf(w, "      %s\n", safeText(k.Advice))
		}
	}

	fmt.Fprintf(w, "\n%d ok, %s, %s\n", len(v.Checks)-v.Failed-v.Warned, wording.Count(v.Warned, "warning"), wording.Count(v.Failed, "failure"))
}
