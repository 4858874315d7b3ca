// Package routes has the commands that check and change the configuration of routes.
package routes

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

// ApplyCommand returns mqbctl apply.
func ApplyCommand(c *cli.App) *cobra.Command {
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

			f, err := readRouteFile(c, file)
			if err != nil {
				return err
			}

			if err := checkBeforeApply(cmd.Context(), c, f); err != nil {
				return err
			}

			cl, err := c.Connect()
			if err != nil {
				return err
			}
			defer cl.Close()
			res, err := cl.ApplyWith(cmd.Context(), api.ApplyRequest{File: f.File, Prune: prune, Atomic: atomic}, position, dryRun)
			if err != nil {
				return err
			}

			c.Warn(res.Warnings)
			if err := c.Print(res, func(w io.Writer) { AppliedTable(w, res) }); err != nil {
				return err
			}

			return appliedError(c, res)
		},
	}
	cmd.Flags().StringVarP(&file, "file", "f", "", "the `file` to apply; - is standard input")
	cmd.Flags().StringVar(&position, "position", "", cli.PositionUsage)
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "show the differences and what would happen, but change nothing")
	cmd.Flags().BoolVar(&prune, "prune", false, "delete all routes of the cluster that are not in the file")
	cmd.Flags().BoolVar(&atomic, "atomic", false, "make all changes, or none if a route is refused")
	return cmd
}

// checkBeforeApply decodes the file, which finds errors without a cluster, and the variables that the
// file needs. If it has types that mqbctl lacks, the node decides.
func checkBeforeApply(ctx context.Context, c *cli.App, f routeFile) error {
	decoded, err := route.Decode(f.Name, []byte(f.Text), builtin.Registry(), route.Options{Overrides: f.overrides, LookupEnv: f.lookupEnv})
	if err == nil {
		c.Warn(decoded.Warnings)
		return nil
	}

	if err = catalog.AsInvalid(err); f.needsNode(err) {
		_, err = explainOnNode(ctx, c, f, err)
	}

	return err
}

// AppliedTable writes the output of mqbctl apply.
func AppliedTable(w io.Writer, res api.ApplyResult) { writeApplied(w, res, res.DryRun) }

func writeApplied(w io.Writer, res api.ApplyResult, showsDiff bool) {
	rows := make([][]string, 0, len(res.Routes))
	for _, r := range res.Routes {
		generation := ""
		if r.Generation > 0 {
			generation = fmt.Sprint(r.Generation)
		}

		rows = append(rows, []string{r.Route, r.Outcome, generation, r.Guarantee, r.Position})
	}

	cli.WriteTable(w, "ROUTE OUTCOME GENERATION GUARANTEE POSITION", rows)
	writeApplyDetails(w, res, showsDiff)
	cli.PrintDryRun(w, res.DryRun)
}

// appliedError prints the errors of refused routes and returns the first one, which
// sets the exit code.
func appliedError(c *cli.App, res api.ApplyResult) error {
	var first *api.Error
	for _, r := range res.Routes {
		if r.Error == nil {
			continue
		}

		fmt.Fprintln(c.Err, "mqbctl:", r.Error)
		first = cmp.Or(first, r.Error)
	}

	if first == nil {
		return nil
	}

	return cli.ReportedError{Err: first}
}
