package synccmd

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/finish"
	"github.com/mqbridge/mqb/internal/replica/systems"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/internal/text/wording"
)

func syncFinishCommand(c *cli.App) *cobra.Command {
	o := syncOptions{inheritsScope: true}
	var isDry, onlyChecks, acceptsDifferences bool
	cmd := &cobra.Command{
		Use:   "finish SOURCE TARGET",
		Short: "End a sync for good, so that applications can move to TARGET",
		Long: `End a sync within PostgreSQL, MySQL or MongoDB, or from MySQL to PostgreSQL, for good. Stop the
applications that write to SOURCE first, and delete the route of the sync if it has one.

The command catches up, brings keys, indexes, defaults and constraints up to date, verifies all
rows, sets the sequences, and drops the slot. It lists each difference that remains between the
schemas. If a step fails, fix its cause and run the command again.

A sync with --schema full also gets views, functions, triggers and rights, if both sides are the
same system. It then ends only if the schemas are equal. With masks, SOURCE may stay in use.

Run --check first, while the applications still use SOURCE.`,
		Args: cli.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withSync(cmd.Context(), c, &o, args, func(inner *cli.App, sync *replica.Sync) error {
				if isDry {
					return printFinishingSteps(cmd.Context(), inner, sync)
				}

				if onlyChecks {
					return checkSchemas(cmd.Context(), inner, sync)
				}

				with := finish.Options{OnStep: printSteps(inner, o.isVerbose)}
				with.NeedsEqualSchemas = sync.Choices.IsFull() && systems.IsWithinSystem(o.SourceURL, o.TargetURL) && !acceptsDifferences
				return finishSync(cmd.Context(), inner, sync, verify.Options{Values: o.Values}, with)
			})
		},
	}
	o.addFlags(cmd)
	o.addScopeFlags(cmd)
	cmd.Flags().BoolVar(&isDry, "dry-run", false, "print the statements for TARGET, and change nothing")
	cmd.Flags().BoolVar(&onlyChecks, "check", false, "list the differences that would remain between the schemas, and change nothing")
	cmd.Flags().BoolVar(&acceptsDifferences, "accept-differences", false, "end a sync with --schema full even if differences remain")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "check", "accept-differences")
	return cmd
}

func printFinishingSteps(ctx context.Context, c *cli.App, sync *replica.Sync) error {
	steps, err := sync.Schema().FinishingSteps(ctx)
	if err != nil {
		return err
	}

	return c.Print(steps, func(w io.Writer) {
		for _, step := range steps {
			fmt.Fprintln(cli.SafeWriter{Writer: w}, step+";")
		}
	})
}

func finishSync(ctx context.Context, c *cli.App, sync *replica.Sync, options verify.Options, with finish.Options) error {
	with.Drain = func(ctx context.Context) (int64, error) { return followSource(ctx, c, sync, true) }
	with.Verify = func(ctx context.Context) error { return runVerify(ctx, c, sync, options) }
	with.IsDifference = func(err error) bool { return errors.As(err, new(*api.Error)) }
	mismatches, err := sync.Finisher().Finish(ctx, with)
	if err != nil {
		return explainSchemaError(c, err)
	}

	writeMismatches(c.Err, mismatches)
	if len(mismatches) == 0 {
		fmt.Fprintln(c.Err, "the sync is finished, and applications can use the target; the schemas have no differences")
	} else {
		fmt.Fprintf(c.Err, "the sync is finished, but the schemas have %s; review the list before applications move (sync finish --check compares again)\n",
			wording.Count(len(mismatches), "difference"))
	}

	writeUnreadSlots(c.Err, findUnreadSlots(ctx, sync))
	return nil
}
