package routes

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/route"
)

// VersionsCommand returns mqbctl versions.
func VersionsCommand(c *cli.App) *cobra.Command {
	var showsDiff bool
	cmd := &cobra.Command{
		Use:   "versions ROUTE",
		Short: "Show who changed a route, when and how",
		Long: fmt.Sprintf(`Show the last %d versions of a route, the current one last. With -o yaml, each has its whole
configuration, without secrets. mqbctl rollback returns to one of them.`, catalog.MaxVersions),
		Args: cli.ExactArgs(1),
		RunE: c.WithClient(func(cmd *cobra.Command, args []string, cl *client.Client) error {
			v, err := cl.Versions(cmd.Context(), args[0])
			if err != nil {
				return err
			}

			return c.Print(v, func(w io.Writer) { versionsTable(w, v, showsDiff) })
		}),
	}
	cmd.Flags().BoolVar(&showsDiff, "diff", false, "also show the old and new values")
	return cmd
}

func versionsTable(w io.Writer, v api.RouteVersions, showsDiff bool) {
	cli.WriteTable(w, "GENERATION APPLIED BY GUARANTEE CHANGE", lists.Map(v.Versions, func(version api.RouteVersion) []string {
		applied := ""
		if !version.At.IsZero() {
			applied = version.At.Format(time.RFC3339)
		}

		return []string{fmt.Sprint(version.Generation), applied, version.By, version.Guarantee, summarizeChange(version)}
	}))

	for _, version := range v.Versions {
		if showsDiff && len(version.Diff) > 0 {
			fmt.Fprintf(w, "\ngeneration %d:\n", version.Generation)
			writeDiff(w, version.Diff)
		}
	}
}

// pathsPerVersion is how many changed settings fit into a row.
const pathsPerVersion = 3

func summarizeChange(version api.RouteVersion) string {
	if version.Generation == 1 {
		return "created"
	}

	paths := lists.Map(version.Diff, func(d route.Difference) string { return d.Path })
	if more := len(paths) - pathsPerVersion; more > 0 {
		paths = append(paths[:pathsPerVersion], fmt.Sprintf("and %d more", more))
	}

	summary := strings.Join(paths, ", ")
	if version.Note != "" {
		return strings.TrimSuffix(version.Note+": "+summary, ": ")
	}

	return summary
}

func writeDiff(w io.Writer, diff []route.Difference) {
	for _, d := range diff {
		path := cli.SafeText(d.Path)
		if d.Old == d.New {
			fmt.Fprintf(w, "  ~ %s: %s (its secret changes)\n", path, cli.SafeText(d.New))
			continue
		}

		if d.Old != "" {
			fmt.Fprintf(w, "  - %s: %s\n", path, cli.SafeText(d.Old))
		}

		if d.New != "" {
			fmt.Fprintf(w, "  + %s: %s\n", path, cli.SafeText(d.New))
		}
	}
}

// writeApplyDetails follows the table of an apply.
func writeApplyDetails(w io.Writer, res api.ApplyResult, showsDiff bool) {
	for _, r := range res.Routes {
		if !showsDiff {
			r.Diff = nil
		}

		if len(r.Diff)+len(r.Weaker)+len(r.Leftovers)+len(r.Reason) == 0 {
			continue
		}

		fmt.Fprintf(w, "\n%s:\n", cli.SafeText(r.Route))
		if r.Reason != "" {
			fmt.Fprintf(w, "  skipped: %s\n", cli.SafeText(r.Reason))
		}

		writeDiff(w, r.Diff)
		for _, weaker := range r.Weaker {
			fmt.Fprintf(w, "  ! %s\n", cli.SafeText(weaker))
		}

		writeLeftovers(w, r.Leftovers)
	}
}

// RollbackCommand returns mqbctl rollback.
func RollbackCommand(c *cli.App) *cobra.Command {
	var req api.RollbackRequest
	cmd := &cobra.Command{
		Use:   "rollback ROUTE",
		Short: "Return a route to an earlier version",
		Long: `Apply an earlier version of a route again, with the passwords that it had. By default, that
is the version before the current one. mqbctl versions lists the others.

The route continues at its position, and nothing that it wrote is undone. As with apply, a
change that may give the position another meaning is refused until --position says where to start.`,
		Args: cli.ExactArgs(1),
		RunE: c.WithClient(func(cmd *cobra.Command, args []string, cl *client.Client) error {
			res, err := cl.Rollback(cmd.Context(), args[0], req)
			if err != nil {
				return err
			}

			if err := c.Print(res, func(w io.Writer) { writeApplied(w, res, true) }); err != nil {
				return err
			}

			return appliedError(c, res)
		}),
	}
	cmd.Flags().Uint64Var(&req.To, "to", 0, "the `generation` of the version (default: the one before the current)")
	cmd.Flags().StringVar(&req.Position, "position", "", "where the route continues, as for apply")
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "show what would happen, but change nothing")
	return cmd
}
