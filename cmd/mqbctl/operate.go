package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/internal/lists"
	"github.com/mqbridge/mqb/internal/wording"
)

func notConfirmed() error {
	return &api.Error{Message: "not confirmed: nothing was changed", Code: api.CodeRefused, Hint: "answer yes, or use --yes"}
}

func (c *cli) setCommand() *cobra.Command {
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
		RunE: c.withPositions(&dir, func(cmd *cobra.Command, args []string, store positionStore) error {
			req, err := newSetRequest(args[1:], time.Now())
			if err != nil {
				return err
			}

			v, err := store.SetCheckpoint(cmd.Context(), args[0], req)
			if err != nil {
				return err
			}

			if req.Partition == "" {
				c.warnBeforeReset(cmd.Context(), store, args[0])
			}

			if !dry {
				was := ""
				if len(v.Before) > 0 {
					was = v.Before[0].Position
				}

				question := fmt.Sprintf("Move %s partition %s from %s to %s? The records in between are skipped, or written again.", args[0], args[1], safeText(was), safeText(v.Position))
				if req.Partition == "" {
					question = fmt.Sprintf("Move all partitions of %s to %s? The records in between are skipped, or written again.", args[0], req.Value)
				}

				if !yes && !c.confirm(question) {
					return notConfirmed()
				}

				req.DryRun = false
				if v, err = store.SetCheckpoint(cmd.Context(), args[0], req); err != nil {
					return err
				}
			}

			return c.print(v, func(w io.Writer) {
				fmt.Fprintf(w, "position %s; earlier position:\n", safeText(v.Position))
				rows := lists.Map(v.Before, func(r api.Checkpoint) []string { return []string{r.Partition, r.Leg, r.Position, fmt.Sprint(r.Epoch)} })
				writeTable(w, "PARTITION LEG POSITION EPOCH", rows)
				printDryRun(w, v.DryRun)
			})
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask for confirmation")
	cmd.Flags().BoolVar(&dry, "dry-run", false, "show what would happen, but change nothing")
	cmd.Flags().StringVar(&dir, "data-dir", "", runDirUsage)
	return cmd
}

func (c *cli) adoptCommand() *cobra.Command {
	var yes, dry bool
	var store string
	cmd := &cobra.Command{
		Use:   "adopt ROUTE",
		Short: "Accept refused positions, or move them to another store",
		Long: `Accept positions that a route refuses as foreign or regressed, for example after the
coordinator was restored from a backup. The command shows its plan and asks first.
Before you confirm, make sure that no other cluster uses these positions, and that
writing records again does no harm.

With --store, move the positions of the route to another checkpoint_store. Then change
checkpoint_store in the route's file too, before you apply it again.`,
		Args: exactArgs(1),
		RunE: c.withClient(func(cmd *cobra.Command, args []string, cl *client.Client) error {
			req := api.AdoptRequest{Store: store, DryRun: true}
			v, err := cl.AdoptCheckpoints(cmd.Context(), args[0], req)
			if err != nil {
				return err
			}

			if !dry && (len(v.Adoptions) > 0 || store != "") {
				if !yes {
					adoptTable(c.err, v)
					if !c.confirm("Continue?") {
						return notConfirmed()
					}
				}

				req.DryRun = false
				if v, err = cl.AdoptCheckpoints(cmd.Context(), args[0], req); err != nil {
					return err
				}
			}

			return c.print(v, func(w io.Writer) {
				if len(v.Adoptions) == 0 {
					fmt.Fprintln(w, "nothing to adopt: the route refuses no positions")
					return
				}

				adoptTable(w, v)
				printDryRun(w, v.DryRun)
			})
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask for confirmation")
	cmd.Flags().BoolVar(&dry, "dry-run", false, "show what would happen, but change nothing")
	cmd.Flags().StringVar(&store, "store", "", "move the positions to the checkpoint_store with this `URL`")
	return cmd
}

func adoptTable(w io.Writer, v api.AdoptResult) {
	for _, a := range v.Adoptions {
		fmt.Fprintf(w, "%s, position %s: %s\n  → %s\n", safeText(a.Partition), safeText(a.Position), safeText(a.Finding), safeText(a.Action))
	}
}

func printDryRun(w io.Writer, dry bool) {
	if dry {
		fmt.Fprintln(w, "\nnothing was changed (dry run)")
	}
}

func (c *cli) backupCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "backup -o FILE",
		Short: "Back up the embedded coordinator to a file",
		Long: `Back up the embedded coordinator to a file. The backup has the routes, their epochs,
and the positions that are kept in the coordinator. mqbd restore creates a node from it.

The backup contains the passwords of the routes in plain text. Only its owner can read
the file.`,
		Args: cobra.NoArgs,
		RunE: c.withClient(func(cmd *cobra.Command, _ []string, cl *client.Client) error {
			if file == "-" {
				return cl.Backup(cmd.Context(), c.out)
			}

			n, err := writeFileAtomically(file, func(w io.Writer) error { return cl.Backup(cmd.Context(), w) })
			if err != nil {
				return err
			}

			fmt.Fprintf(c.err, "%s: %s\n", safeText(file), wording.Size(n))
			return nil
		}),
	}
	// This replaces the global -o, since a backup has only one format.
	cmd.Flags().StringVarP(&file, "output", "o", "", "the `file` to write; - is standard output")
	_ = cmd.MarkFlagRequired("output")
	return cmd
}

// writeFileAtomically writes a temporary file and renames it, so that path is never incomplete.
func writeFileAtomically(path string, write func(io.Writer) error) (n int64, err error) {
	fail := func(err error) (int64, error) {
		return 0, &api.Error{Message: err.Error(), Code: api.CodeFailed}
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+"-*")
	if err != nil {
		return fail(err)
	}

	defer func() { _ = os.Remove(f.Name()) }()
	defer func() { _ = f.Close() }()
	if err := write(f); err != nil {
		return 0, err
	}

	if err := f.Sync(); err != nil {
		return fail(err)
	}

	info, err := f.Stat()
	if err != nil {
		return fail(err)
	}

	if err := os.Rename(f.Name(), path); err != nil {
		return fail(err)
	}

	return info.Size(), nil
}
