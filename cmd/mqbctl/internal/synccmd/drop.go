package synccmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/state"
	"github.com/mqbridge/mqb/internal/text/wording"
)

func syncDropCommand(c *cli.App) *cobra.Command {
	var o syncOptions
	var isTargetOnly, purges bool
	cmd := &cobra.Command{
		Use:   "drop SOURCE TARGET",
		Short: "End a sync, and remove its slot and publications",
		Long: `End a sync, and remove what it has created in SOURCE. TARGET keeps its tables as they are.
Delete the route of the sync first, if it has one.

TARGET also keeps mqb's table __mqb_sync, which remembers filters and masks, and refuses the
writes of old processes. --purge removes that table, also after an earlier drop. Use it when
no process of the sync is left.`,
		Args: cli.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withSync(cmd.Context(), c, &o, args, func(inner *cli.App, sync *replica.Sync) error {
				writeDropCost(cmd.Context(), inner, sync)
				drop := dropSync
				if isTargetOnly {
					drop = forgetSync
				}

				if err := drop(cmd.Context(), inner, sync); !purges || err != nil && !errors.Is(err, state.ErrNoSync) {
					return err
				}

				return eraseSync(cmd.Context(), inner, sync)
			})
		},
	}
	o.addFlags(cmd)
	cmd.Flags().BoolVar(&isTargetOnly, "target-only", false, "remove the sync only from TARGET, because SOURCE is gone for good")
	cmd.Flags().BoolVar(&purges, "purge", false, "also remove mqb's own table from TARGET, and the grants that its role doesn't need")
	return cmd
}

// writeDropCost leaves errors to the drop, which reads the same state.
func writeDropCost(ctx context.Context, c *cli.App, sync *replica.Sync) {
	switch status, err := sync.Status(ctx); {
	case err != nil || status.Slot == "":
	case status.IsFinished:
		fmt.Fprintln(c.Err, "dropping the finished sync", remedy.FinishedDropCost)
	default:
		fmt.Fprintf(c.Err, "dropping the sync of %s %s\n", wording.Count(len(status.Tables), "table"), remedy.DropCost)
	}
}

func dropSync(ctx context.Context, c *cli.App, sync *replica.Sync) error {
	err := sync.End(ctx, false)
	if err == nil {
		fmt.Fprintln(c.Err, "the sync is removed; the target keeps its tables")
	}

	if err == nil || errors.Is(err, state.ErrNoSync) {
		writeUnreadSlots(c.Err, findUnreadSlots(ctx, sync))
	}

	return err
}

func forgetSync(ctx context.Context, c *cli.App, sync *replica.Sync) error {
	slot, err := sync.FindSlot(ctx)
	if err != nil {
		return err
	}

	if err := sync.Forget(ctx); err != nil {
		return err
	}

	fmt.Fprintln(c.Err, "the sync is removed from the target, which keeps its tables")
	if _, hasSlots := sync.Source.(db.Retainer); hasSlots {
		_, sql := remedy.SlotUnread(slot, "", true)
		fmt.Fprintf(c.Err, "if the source returns, it keeps its log for the slot %s, which nobody needs now; run this there:\n    %s\n", slot, sql)
	}

	return nil
}

func eraseSync(ctx context.Context, c *cli.App, sync *replica.Sync) error {
	result, err := sync.Erase(ctx)
	if err != nil {
		return err
	}

	if result.HadRules {
		c.Warn([]string{"the target has forgotten the filters, masks and exclusions of this sync; a new one needs them again"})
	}

	if result.OtherSync != "" {
		fmt.Fprintf(c.Err, "the target keeps the table %s for the sync %s; it goes with the last sync that you purge\n", db.StateTable, cli.SafeText(result.OtherSync))
		return nil
	}

	fmt.Fprintf(c.Err, "the table %s is removed from the target\n", db.StateTable)
	writeProblems(cli.SafeWriter{Writer: c.Err}, result.Leftovers)
	return nil
}
