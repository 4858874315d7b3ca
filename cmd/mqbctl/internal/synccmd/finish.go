package synccmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/verify"
)

func syncFinishCommand(c *cli.App) *cobra.Command {
	o := syncOptions{inheritsScope: true}
	var isDry bool
	cmd := &cobra.Command{
		Use:   "finish SOURCE TARGET",
		Short: "End a sync for good, so that applications can move to TARGET",
		Long: `End a sync within PostgreSQL, MySQL or MongoDB for good. Stop the applications that write to
SOURCE first, and delete the route of the sync if it has one.

The command catches up, adds defaults, missing indexes, checks and foreign keys, sets the
sequences, verifies all rows, and drops the slot. If a step fails, fix its cause and run the
command again. Views, functions, triggers, roles and rights are not copied.`,
		Args: cli.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withSync(cmd.Context(), c, &o, args, func(inner *cli.App, sync *replica.Sync) error {
				if isDry {
					return printFinishingSteps(cmd.Context(), inner, sync)
				}

				return finishSync(cmd.Context(), inner, sync, verify.Options{Values: o.Values})
			})
		},
	}
	o.addFlags(cmd)
	o.addScopeFlags(cmd)
	cmd.Flags().BoolVar(&isDry, "dry-run", false, "print the statements for TARGET, and change nothing")
	return cmd
}

func printFinishingSteps(ctx context.Context, c *cli.App, sync *replica.Sync) error {
	steps, err := sync.FinishingSteps(ctx)
	if err != nil {
		return err
	}

	return c.Print(steps, func(w io.Writer) {
		for _, step := range steps {
			fmt.Fprintln(cli.SafeWriter{Writer: w}, step+";")
		}
	})
}

func finishSync(ctx context.Context, c *cli.App, sync *replica.Sync, options verify.Options) error {
	_, err := sync.Finish(ctx, replica.Finishing{
		Drain:  func(ctx context.Context) (int64, error) { return followSource(ctx, c, sync, true) },
		Verify: func(ctx context.Context) error { return runVerify(ctx, c, sync, options) },
		OnStep: func(statement string) { fmt.Fprintln(c.Err, statement+";") },
	})
	if err == nil {
		fmt.Fprintln(c.Err, "the sync is finished, and applications can use the target; views, functions, triggers and rights were not copied")
		writeUnreadSlots(c.Err, findUnreadSlots(ctx, sync))
	}

	return err
}
