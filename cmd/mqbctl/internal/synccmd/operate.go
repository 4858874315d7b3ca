package synccmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica"
)

// syncStatus is what sync status prints.
type syncStatus struct {
	replica.Status
	// LagBytes is the source's log after the position, or -1 if that is unknown.
	LagBytes int64 `json:"lag_bytes"`
}

func syncStatusCommand(c *cli.App) *cobra.Command {
	var o syncOptions
	cmd := &cobra.Command{
		Use:   "status SOURCE TARGET",
		Short: "Show how far each table of a sync is, wherever it runs",
		Args:  cli.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withSync(cmd.Context(), c, &o, args, func(_ *cli.App, sync *replica.Sync) (err error) {
				status := syncStatus{LagBytes: -1}
				if status.Status, err = sync.Status(cmd.Context()); err != nil {
					return err
				}

				if status.Slot == "" {
					return &api.Error{Message: replica.ErrNoSync.Error() + ": " + sync.Name, Code: api.CodeNotFound, Hint: "check both URLs and --name"}
				}

				if measurer, ok := sync.Source.(db.Measurer); ok && status.Position != "" && !status.IsFinished {
					now, err := sync.Source.Now(cmd.Context())
					if err != nil {
						return err
					}

					status.LagBytes = measurer.Distance(status.Position, now)
				}

				return c.Print(status, status.write)
			})
		},
	}
	o.addFlags(cmd)
	return cmd
}

func (s syncStatus) write(w io.Writer) {
	if s.IsFinished {
		fmt.Fprintln(w, replica.ErrFinished)
		return
	}

	var rows [][]string
	for _, table := range s.Tables {
		rows = append(rows, []string{table.Name.String(), string(table.Phase), copiedText(table), table.Reason})
	}

	cli.WriteTable(w, "TABLE\tPHASE\tCOPIED\tREASON", rows)
	fmt.Fprintf(w, "\nposition %s", cli.SafeText(string(s.Position)))
	if s.LagBytes >= 0 {
		fmt.Fprintf(w, "; the source has %s of log after it, in slot %s", cli.FormatLag(s.LagBytes, true), s.Slot)
	}

	fmt.Fprintln(w)
	writeProblems(cli.SafeWriter{Writer: w}, unloggedChanges(s.Status))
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
				return &api.Error{Message: "recopy needs either tables or --all", Code: api.CodeUsage}
			}

			return withSync(cmd.Context(), c, &o, args, func(inner *cli.App, sync *replica.Sync) error {
				err := sync.Recopy(cmd.Context(), args[2:])
				if err == nil {
					fmt.Fprintln(inner.Err, "the sync will copy them again; mqbctl sync status shows how far it is")
				}

				return err
			})
		},
	}
	o.addFlags(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "copy all tables, and begin at the present end of the log")
	return cmd
}

func syncDropCommand(c *cli.App) *cobra.Command {
	var o syncOptions
	cmd := &cobra.Command{
		Use:   "drop SOURCE TARGET",
		Short: "End a sync, and remove its slot and publications",
		Long: `End a sync, and remove what it has created in SOURCE. TARGET keeps its tables as they are.
Delete the route of the sync first, if it has one.`,
		Args: cli.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withSync(cmd.Context(), c, &o, args, func(inner *cli.App, sync *replica.Sync) error {
				err := sync.End(cmd.Context(), false)
				if err == nil {
					fmt.Fprintln(inner.Err, "the sync is removed; the target keeps its tables")
				}

				return err
			})
		},
	}
	o.addFlags(cmd)
	return cmd
}
