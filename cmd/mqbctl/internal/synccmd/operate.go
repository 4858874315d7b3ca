package synccmd

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// syncStatus is what sync status prints.
type syncStatus struct {
	replica.Status
	replica.Health
	// Problem is the text of the Obstacle.
	Problem     string          `json:"problem,omitempty"`
	UnreadSlots []db.UnreadSlot `json:"unread_slots,omitempty"`
	Fences      []db.Problem    `json:"fences,omitempty"`
}

func syncStatusCommand(c *cli.App) *cobra.Command {
	var o syncOptions
	cmd := &cobra.Command{
		Use:   "status SOURCE TARGET",
		Short: "Show how far each table of a sync is, wherever it runs",
		Long: `Show how far each table of a sync is, whether the sync is running, and how far it is behind.
The exit code is 1 if SOURCE has lost changes that the sync needs, or is another database.
It is 4 if a side is unreachable.`,
		Args: cli.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withSync(cmd.Context(), c, &o, args, func(_ *cli.App, sync *replica.Sync) error { return printStatus(cmd.Context(), c, sync) })
		},
	}
	o.addFlags(cmd)
	return cmd
}

func printStatus(ctx context.Context, c *cli.App, sync *replica.Sync) (err error) {
	var status syncStatus
	if status.Status, err = sync.Status(ctx); err != nil {
		return err
	}

	if status.Slot == "" {
		writeUnreadSlots(cli.SafeWriter{Writer: c.Err}, findUnreadSlots(ctx, sync))
		return &api.Error{Message: state.ErrNoSync.Error() + ": " + sync.Name, Code: api.CodeNotFound, Hint: "check both URLs, their order, and --name"}
	}

	if status.Health, err = sync.Health(ctx); err != nil {
		return err
	}

	if status.Fences, err = sync.Fences().Warnings(ctx); err != nil {
		return err
	}

	switch class := fault.Classify(status.Obstacle); {
	case status.Obstacle == nil:
		status.UnreadSlots = findUnreadSlots(ctx, sync)
	case class == fault.ClassGap || class == fault.ClassForeign:
		status.Problem, status.UnreadSlots = "the sync can't continue with this source: "+status.Obstacle.Error(), findUnreadSlots(ctx, sync)
	default:
		status.Problem = "the source was not checked: " + status.Obstacle.Error()
	}

	if err := c.Print(status, status.write); err != nil || status.Problem == "" {
		return err
	}

	code := api.CodeFailed
	if fault.Classify(status.Obstacle) == fault.ClassConnection {
		code = api.CodeUnreachable
	}

	return cli.ReportedError{Err: &api.Error{Message: status.Problem, Code: code}}
}

func (s syncStatus) write(w io.Writer) {
	defer writeUnreadSlots(cli.SafeWriter{Writer: w}, s.UnreadSlots)
	defer writeProblems(cli.SafeWriter{Writer: w}, s.Fences)

	if s.IsFinished {
		fmt.Fprintln(w, state.ErrFinished)
		return
	}

	var rows [][]string
	for _, table := range s.Tables {
		rows = append(rows, []string{table.Name.String(), string(table.Phase), copiedText(table), table.Reason})
	}

	cli.WriteTable(w, "TABLE\tPHASE\tCOPIED\tREASON", rows)
	fmt.Fprintf(w, "\nposition %s", cli.SafeText(string(s.Position)))
	if s.LagBytes >= 0 && !s.StartsOver {
		fmt.Fprintf(w, "; the source has %s of log after it, in slot %s", cli.FormatLag(s.LagBytes, true), s.Slot)
	} else if s.Behind != "" {
		fmt.Fprintf(w, "; the source's log has %s after it", s.Behind)
	}

	fmt.Fprintln(w)
	if len(s.Rules) > 0 {
		fmt.Fprintln(w, "the sync applies", cli.SafeText(strings.Join(s.Rules, ", ")))
	}

	s.writeHealth(cli.SafeWriter{Writer: w})
	writeProblems(cli.SafeWriter{Writer: w}, unloggedChanges(s.Status))
	writeAudits(w, s.Tables)
}

func (s syncStatus) writeHealth(w io.Writer) {
	switch {
	case s.IsRunning == nil:
		fmt.Fprintln(w, "the sync has committed nothing just now, and the servers don't show whether it is running")
	case *s.IsRunning:
		fmt.Fprintln(w, "the sync is running")
	default:
		fmt.Fprintln(w, "the sync is not running, or waits to retry, so the target gets no changes")
	}

	if s.StartsOver {
		fmt.Fprintln(w, "it was asked to copy all tables again")
	}

	if s.Problem != "" {
		fmt.Fprintln(w, "problem:", s.Problem)
	}
}

func syncRecopyCommand(c *cli.App) *cobra.Command {
	var o syncOptions
	var all bool
	cmd := &cobra.Command{
		Use:   "recopy SOURCE TARGET [TABLE…]",
		Short: "Have a sync copy tables again",
		Long: `Ask the sync to copy tables again, wherever it runs. If it doesn't run, it does so at its
next start. The tables follow SOURCE meanwhile, and their rows are replaced in one transaction.

With --all, the sync also gives up its position. Use that after SOURCE has lost changes.`,
		Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if all == (len(args) > 2) {
				//advice:none it explains the usage
				return &api.Error{Message: "recopy needs either tables or --all", Code: api.CodeUsage}
			}

			return withSync(cmd.Context(), c, &o, args, func(inner *cli.App, sync *replica.Sync) error {
				cost, err := sync.RecopyCost(cmd.Context(), args[2:])
				if err != nil {
					return err
				}

				if err = sync.Recopy(cmd.Context(), args[2:]); err == nil {
					fmt.Fprintf(inner.Err, "the sync %s; mqbctl sync status shows how far it is\n", cli.SafeText(cost))
				}

				return err
			})
		},
	}
	o.addFlags(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "copy all tables, and begin at the present end of the log")
	return cmd
}
