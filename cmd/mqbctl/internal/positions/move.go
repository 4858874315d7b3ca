package positions

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/lib/lists"
)

func setCommand(c *cli.App) *cobra.Command {
	var yes, dry bool
	var dir string
	cmd := &cobra.Command{
		Use:   "set ROUTE (PARTITION VALUE | TIME)",
		Short: "Set the position of a partition, or move a route to a time",
		Long: `Set the position of a partition. VALUE is earliest, latest, a TIME, or a number as
mqbctl leases shows it, for example a Kafka offset. The partition restarts there. Moving
forward skips the records in between, moving back writes them again.

Without a partition, all partitions restart at the first record at or after TIME, as a
new series like after a reset. TIME is 2026-03-01T14:30:00+01:00, a date, or a duration
ago such as 90m or 7d. A time without a zone is in UTC.

With an output of part files, a partition can only move forward. To go back, use
mqbctl checkpoint reset.`,
		Args: cobra.RangeArgs(2, 3),
		RunE: withPositions(c, &dir, func(cmd *cobra.Command, args []string, store positionStore) error {
			req, err := newSetRequest(args[1:], time.Now())
			if err != nil {
				return err
			}

			v, err := store.SetCheckpoint(cmd.Context(), args[0], req)
			if err != nil {
				return err
			}

			if req.Partition == "" {
				warnBeforeReset(cmd.Context(), c, store, args[0])
			}

			if dry || !yes {
				fmt.Fprintln(c.Err, cli.SafeText(describeCost(cmd.Context(), store, args[0], newCostRequest(req))))
			}

			if !dry {
				if !yes && !c.Confirm(moveQuestion(args[0], req, v)) {
					return cli.NotConfirmed()
				}

				req.DryRun = false
				if v, err = store.SetCheckpoint(cmd.Context(), args[0], req); err != nil {
					return err
				}
			}

			return c.Print(v, func(w io.Writer) {
				fmt.Fprintf(w, "position %s; earlier position:\n", cli.SafeText(v.Position))
				rows := lists.Map(v.Before, func(r api.Checkpoint) []string { return []string{r.Partition, r.Leg, r.Position, fmt.Sprint(r.Epoch)} })
				cli.WriteTable(w, "PARTITION LEG POSITION EPOCH", rows)
				cli.PrintDryRun(w, v.DryRun)
			})
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask for confirmation")
	cmd.Flags().BoolVar(&dry, "dry-run", false, "show what would happen, but change nothing")
	cmd.Flags().StringVar(&dir, "data-dir", "", runDirUsage)
	return cmd
}

func newCostRequest(move api.SetRequest) api.CostRequest {
	if move.Partition == "" {
		return api.CostRequest{Value: move.Value}
	}

	return api.CostRequest{Partitions: []string{move.Partition}, Value: move.Value}
}

func moveQuestion(route string, move api.SetRequest, planned api.SetResult) string {
	if move.Partition == "" {
		return fmt.Sprintf("Move all partitions of %s to %s?", route, move.Value)
	}

	from := ""
	if len(planned.Before) > 0 && planned.Before[0].Position != "" {
		from = " from " + planned.Before[0].Position
	}

	return fmt.Sprintf("Move %s partition %s%s to %s?", route, move.Partition, from, planned.Position)
}

func adoptCommand(c *cli.App) *cobra.Command {
	var yes, dry bool
	var store, dir string
	cmd := &cobra.Command{
		Use:   "adopt ROUTE",
		Short: "Accept refused positions, or move them to another store",
		Long: `Accept positions that a route refuses as foreign or regressed, for example after the
coordinator was restored from a backup. The command shows its plan and asks first.
Before you confirm, make sure that no other cluster uses these positions, and that
writing records again does no harm.

With --store, move the positions of the route to another checkpoint_store. Then change
checkpoint_store in the route's file too, before you apply it again.`,
		Args: cli.ExactArgs(1),
		RunE: withPositions(c, &dir, func(cmd *cobra.Command, args []string, positions positionStore) error {
			req := api.AdoptRequest{Store: store, DryRun: true}
			v, err := positions.AdoptCheckpoints(cmd.Context(), args[0], req)
			if err != nil {
				return err
			}

			if !dry && (len(v.Adoptions) > 0 || store != "") {
				if !yes {
					adoptTable(c.Err, v)
					if !c.Confirm("Continue?") {
						return cli.NotConfirmed()
					}
				}

				req.DryRun = false
				if v, err = positions.AdoptCheckpoints(cmd.Context(), args[0], req); err != nil {
					return err
				}
			}

			return c.Print(v, func(w io.Writer) {
				if len(v.Adoptions) == 0 {
					fmt.Fprintln(w, "nothing to adopt: the route refuses no positions")
					return
				}

				adoptTable(w, v)
				cli.PrintDryRun(w, v.DryRun)
			})
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask for confirmation")
	cmd.Flags().BoolVar(&dry, "dry-run", false, "show what would happen, but change nothing")
	cmd.Flags().StringVar(&store, "store", "", "move the positions to the checkpoint_store with this `URL`")
	cmd.Flags().StringVar(&dir, "data-dir", "", runDirUsage)
	return cmd
}

func adoptTable(w io.Writer, v api.AdoptResult) {
	for _, a := range v.Adoptions {
		fmt.Fprintf(w, "%s, position %s: %s\n  → %s\n", cli.SafeText(a.Partition), cli.SafeText(a.Position), cli.SafeText(a.Finding), cli.SafeText(a.Action))
	}
}
