package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/internal/wait"
	"github.com/mqbridge/mqb/internal/wording"
	"github.com/mqbridge/mqb/route"
)

// maxFileBytes is one byte more than the longest valid file.
const maxFileBytes = route.MaxFileBytes + 1

// readFile reads a configuration; "-" is standard input.
func (c *cli) readFile(path string) (name string, text []byte, err error) {
	var r io.Reader = c.in
	name = "stdin"
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return "", nil, &api.Error{Message: err.Error(), Code: api.CodeUsage, Hint: "check the path; - reads standard input"}
		}
		defer f.Close()
		r, name = f, filepath.Base(path)
	}

	text, err = io.ReadAll(io.LimitReader(r, maxFileBytes))
	if err != nil {
		return "", nil, &api.Error{Message: err.Error(), Code: api.CodeUsage}
	}

	return name, text, nil
}

func (c *cli) applyCommand() *cobra.Command {
	var file, position string
	var dryRun, prune, atomic bool
	cmd := &cobra.Command{
		Use:   "apply FILE",
		Short: "Apply the routes of a file to the cluster",
		Long: `Apply the routes of a file to the cluster. Routes that are not in the file stay
as they are, except with --prune. Variables (${NAME}) are replaced from the environment
of this command.

Each route is applied or refused on its own. With --atomic, all changes are one transaction
of at most 128 writes: 1 for each new or changed route, and 8 for each deleted one.

A changed route continues at its position. If the position has no meaning for the
new configuration, for example after a change of the input, the route is refused
until --position says where to start. With a time, new and changed routes start at
the first record at or after it. To move an unchanged one, use mqbctl checkpoint set.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) > 0 && file != "":
				return &api.Error{Message: "two files given: " + file + " and " + args[0], Code: api.CodeUsage, Hint: "apply one file at a time"}
			case len(args) > 0:
				file = args[0]
			case file == "":
				return &api.Error{Message: "apply needs a file", Code: api.CodeUsage, Hint: "mqbctl apply FILE; - is standard input"}
			}

			f, err := c.readRouteFile(file)
			if err != nil {
				return err
			}

			if err := c.checkBeforeApply(cmd.Context(), f); err != nil {
				return err
			}

			cl, err := c.connect()
			if err != nil {
				return err
			}
			defer cl.Close()
			res, err := cl.ApplyWith(cmd.Context(), api.ApplyRequest{File: f.File, Prune: prune, Atomic: atomic}, position, dryRun)
			if err != nil {
				return err
			}

			c.warn(res.Warnings)
			if err := c.print(res, func(w io.Writer) { appliedTable(w, res) }); err != nil {
				return err
			}

			return c.appliedError(res)
		},
	}
	cmd.Flags().StringVarP(&file, "file", "f", "", "the `file` to apply; - is standard input")
	cmd.Flags().StringVar(&position, "position", "", positionUsage)
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "show the differences and what would happen, but change nothing")
	cmd.Flags().BoolVar(&prune, "prune", false, "delete all routes of the cluster that are not in the file")
	cmd.Flags().BoolVar(&atomic, "atomic", false, "make all changes, or none if a route is refused")
	return cmd
}

// checkBeforeApply decodes the file, which finds errors without a cluster, and the variables that the
// file needs. If it has types that mqbctl lacks, the node decides.
func (c *cli) checkBeforeApply(ctx context.Context, f routeFile) error {
	decoded, err := route.Decode(f.Name, []byte(f.Text), builtin.Registry(), route.Options{Overrides: f.overrides, LookupEnv: f.lookupEnv})
	if err == nil {
		c.warn(decoded.Warnings)
		return nil
	}

	if err = catalog.AsInvalid(err); f.needsNode(err) {
		_, err = c.explainOnNode(ctx, f, err)
	}

	return err
}

func appliedTable(w io.Writer, res api.ApplyResult) { writeApplied(w, res, res.DryRun) }

func writeApplied(w io.Writer, res api.ApplyResult, showsDiff bool) {
	rows := make([][]string, 0, len(res.Routes))
	for _, r := range res.Routes {
		generation := ""
		if r.Generation > 0 {
			generation = fmt.Sprint(r.Generation)
		}

		rows = append(rows, []string{r.Route, r.Outcome, generation, r.Guarantee, r.Position})
	}

	writeTable(w, "ROUTE OUTCOME GENERATION GUARANTEE POSITION", rows)
	writeApplyDetails(w, res, showsDiff)
	printDryRun(w, res.DryRun)
}

// appliedError prints the errors of refused routes and returns the first one, which
// sets the exit code.
func (c *cli) appliedError(res api.ApplyResult) error {
	var first *api.Error
	for _, r := range res.Routes {
		if r.Error == nil {
			continue
		}

		fmt.Fprintln(c.err, "mqbctl:", r.Error)
		first = cmp.Or(first, r.Error)
	}

	if first == nil {
		return nil
	}

	return reportedError{first}
}

func (c *cli) resumeCommand() *cobra.Command {
	return c.orderCommand("resume", "route", "Resume a paused route", (*client.Client).Resume)
}

// orderCommand is a command for one route or node. verb describes the action in its output.
func (c *cli) orderCommand(verb, subject, short string, do func(*client.Client, context.Context, string) error) *cobra.Command {
	return &cobra.Command{
		Use:   verb + " " + strings.ToUpper(subject),
		Short: short,
		Args:  exactArgs(1),
		RunE: c.withClient(func(cmd *cobra.Command, args []string, cl *client.Client) error {
			if err := do(cl, cmd.Context(), args[0]); err != nil {
				return err
			}

			return c.printDone(map[string]string{subject: args[0], "done": verb})
		}),
	}
}

// printDone confirms a change.
func (c *cli) printDone(v map[string]string) error {
	return c.print(v, func(w io.Writer) {
		subject := cmp.Or(v["route"], v["partition"], v["node"])
		fmt.Fprintf(w, "%s: %sed\n", safeText(subject), strings.TrimSuffix(v["done"], "e"))
	})
}

func (c *cli) drainCommand() *cobra.Command {
	var noWait bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "drain NODE",
		Short: "Move all partitions off a node and keep it empty",
		Args:  exactArgs(1),
		RunE: c.withClient(func(cmd *cobra.Command, args []string, cl *client.Client) error {
			node := args[0]
			if err := cl.Drain(cmd.Context(), node); err != nil {
				return err
			}

			if !noWait {
				ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
				defer cancel()
				if err := c.waitDrained(ctx, cl, node, timeout); err != nil {
					return err
				}
			}

			return c.printDone(map[string]string{"node": node, "done": "drain"})
		}),
	}
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "don't wait until the node is empty")
	cmd.Flags().DurationVar(&timeout, "timeout", 5*time.Minute, "stop waiting after this long; the node still drains")
	return cmd
}

// drainInterval is shorter than watchInterval, since scripts wait for the command.
const drainInterval = 100 * time.Millisecond

// waitDrained waits until the node holds no partition, and prints the progress.
func (c *cli) waitDrained(ctx context.Context, cl *client.Client, node string, timeout time.Duration) error {
	left := -1
	for range wait.Poll(ctx, drainInterval) {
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
				fmt.Fprintf(c.err, "%s: %s left\n", safeText(node), wording.Count(held, "partition"))
			}

			left = held
		}
	}

	return &api.Error{
		Message: fmt.Sprintf("node %s is not empty after %s: %s left", node, timeout, wording.Count(max(left, 0), "partition")), Code: api.CodeFailed,
		Hint: "mqbctl leases shows what the partitions wait for; the node keeps draining until mqbctl undrain",
	}
}

func (c *cli) undrainCommand() *cobra.Command {
	return c.orderCommand("undrain", "node", "Let a drained node take partitions again", (*client.Client).Undrain)
}

func (c *cli) checkpointCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "checkpoint",
		Short: "Show or change the positions of a route",
		RunE: func(*cobra.Command, []string) error {
			return &api.Error{Message: "checkpoint needs show, set, reset or adopt", Code: api.CodeUsage, Hint: "see mqbctl help checkpoint"}
		},
	}
	cmd.AddCommand(c.showCheckpointsCommand(), c.setCommand(), c.resetCommand(), c.adoptCommand())
	return cmd
}

func (c *cli) showCheckpointsCommand() *cobra.Command {
	var dir, filter string
	cmd := &cobra.Command{
		Use:   "show (ROUTE | SRC DST)",
		Short: "Show the positions of a route or of a copy",
		Long: `Show the positions of a route of the cluster. With --data-dir, show the positions
that mqbctl run keeps in that directory. The run must have ended.

With SRC and DST, show the position of an interrupted copy, or of a copy that ran
with --resume. Give the same SRC, DST and --filter, in the same directory.`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]
			if len(args) == 2 {
				name, dir = findCopy(cmp.Or(dir, defaultDataDir), args[0], args[1], filter)
				if !hasState(dir) {
					return &api.Error{
						Message: "no position of a copy with this SRC, DST and --filter in " + dir, Code: api.CodeNotFound,
						Hint: "a copy that completed without --resume keeps no position",
					}
				}
			} else if filter != "" {
				return &api.Error{Message: "--filter needs SRC and DST", Code: api.CodeUsage}
			}

			return c.withPositions(&dir, func(cmd *cobra.Command, _ []string, store positionStore) error {
				v, err := store.Checkpoints(cmd.Context(), name)
				if err != nil {
					return err
				}

				return c.print(v, func(w io.Writer) { checkpointsTable(w, v) })
			})(cmd, args)
		},
	}
	cmd.Flags().StringVar(&dir, "data-dir", "", "`directory` with the positions of mqbctl run or copy; the default for a copy is .mqb")
	cmd.Flags().StringVar(&filter, "filter", "", "the `expression` that the copy used")
	return cmd
}

func checkpointsTable(w io.Writer, v api.Checkpoints) {
	rows := make([][]string, 0, len(v.Checkpoints))
	for _, r := range v.Checkpoints {
		rows = append(rows, []string{
			r.Partition, r.Leg, r.Position, fmt.Sprint(r.Epoch), fmt.Sprint(r.Generation), r.Series,
			fmt.Sprint(r.Version), fmt.Sprint(r.Intents), r.Store,
		})
	}

	writeTable(w, "PARTITION LEG POSITION EPOCH GENERATION SERIES VERSION INTENTS STORE", rows)
	for _, r := range v.Checkpoints {
		if r.Error != "" {
			fmt.Fprintf(w, "\n%s: %s\n", safeText(r.Partition), safeText(r.Error))
		}
	}
}

func (c *cli) resetCommand() *cobra.Command {
	var yes bool
	var partition, dir string
	cmd := &cobra.Command{
		Use:   "reset ROUTE",
		Short: "Read the input of a route again from the start",
		Long: `Read the input of a route again from the start. Running partitions are stopped and
restart there.

Without --partition, all records are written again as a new series. A table keeps
its existing rows. A file or a directory of parts from an earlier series is refused,
unless the route has existing_parts: skip.`,
		Args: exactArgs(1),
		RunE: c.withPositions(&dir, func(cmd *cobra.Command, args []string, store positionStore) error {
			what := "route " + args[0]
			if partition != "" {
				what += " partition " + partition
			} else {
				c.warnBeforeReset(cmd.Context(), store, args[0])
			}

			if !yes && !c.confirm("Read "+what+" again from the start and write its records again?") {
				return notConfirmed()
			}

			v, err := store.ResetCheckpoints(cmd.Context(), args[0], partition)
			if err != nil {
				return err
			}

			return c.print(v, func(w io.Writer) {
				fmt.Fprintln(w, "reset; earlier positions:")
				rows := lists.Map(v.Checkpoints, func(r api.Checkpoint) []string { return []string{r.Partition, r.Leg, r.Position, r.Series} })
				writeTable(w, "PARTITION LEG POSITION SERIES", rows)
			})
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask for confirmation")
	cmd.Flags().StringVar(&partition, "partition", "", "only this `partition`")
	cmd.Flags().StringVar(&dir, "data-dir", "", runDirUsage)
	return cmd
}

// confirm asks on standard error, so that scripts can parse standard output.
func (c *cli) confirm(question string) bool {
	fmt.Fprintf(c.err, "%s [y/N] ", safeText(question))
	line, _ := bufio.NewReader(io.LimitReader(c.in, 100)).ReadString('\n')
	answer := strings.ToLower(strings.TrimSpace(line))
	return answer == "y" || answer == "yes"
}
