// Package positions is the command mqbctl checkpoint.
package positions

import (
	"cmp"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/internal/lists"
)

// Command returns mqbctl checkpoint.
func Command(c *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "checkpoint",
		Short: "Show or change the positions of a route",
		RunE: func(*cobra.Command, []string) error {
			return &api.Error{Message: "checkpoint needs show, set, reset or adopt", Code: api.CodeUsage, Hint: "see mqbctl help checkpoint"}
		},
	}
	cmd.AddCommand(showCheckpointsCommand(c), setCommand(c), resetCommand(c), adoptCommand(c), pruneCommand(c))
	return cmd
}

func showCheckpointsCommand(c *cli.App) *cobra.Command {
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
				name, dir = datadir.FindCopy(cmp.Or(dir, datadir.Default), args[0], args[1], filter)
				if !datadir.HasState(dir) {
					return &api.Error{
						Message: "no position of a copy with this SRC, DST and --filter in " + dir, Code: api.CodeNotFound,
						Hint: "a copy that completed without --resume keeps no position",
					}
				}
			} else if filter != "" {
				return &api.Error{Message: "--filter needs SRC and DST", Code: api.CodeUsage}
			}

			return withPositions(c, &dir, func(cmd *cobra.Command, _ []string, store positionStore) error {
				v, err := store.Checkpoints(cmd.Context(), name)
				if err != nil {
					return err
				}

				return c.Print(v, func(w io.Writer) { CheckpointsTable(w, v) })
			})(cmd, args)
		},
	}
	cmd.Flags().StringVar(&dir, "data-dir", "", "`directory` with the positions of mqbctl run or copy; the default for a copy is .mqb")
	cmd.Flags().StringVar(&filter, "filter", "", "the `expression` that the copy used")
	return cmd
}

// CheckpointsTable writes the output of mqbctl checkpoint show.
func CheckpointsTable(w io.Writer, v api.Checkpoints) {
	rows := make([][]string, 0, len(v.Checkpoints))
	for _, r := range v.Checkpoints {
		rows = append(rows, []string{
			r.Partition, r.Leg, r.Position, fmt.Sprint(r.Epoch), fmt.Sprint(r.Generation), r.Series,
			fmt.Sprint(r.Version), fmt.Sprint(r.Intents), r.Store,
		})
	}

	cli.WriteTable(w, "PARTITION LEG POSITION EPOCH GENERATION SERIES VERSION INTENTS STORE", rows)
	for _, r := range v.Checkpoints {
		if r.Error != "" {
			fmt.Fprintf(w, "\n%s: %s\n", cli.SafeText(r.Partition), cli.SafeText(r.Error))
		}
	}
}

func resetCommand(c *cli.App) *cobra.Command {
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
		Args: cli.ExactArgs(1),
		RunE: withPositions(c, &dir, func(cmd *cobra.Command, args []string, store positionStore) error {
			what := "route " + args[0]
			if partition != "" {
				what += " partition " + partition
			} else {
				warnBeforeReset(cmd.Context(), c, store, args[0])
			}

			if !yes && !c.Confirm("Read "+what+" again from the start and write its records again?") {
				return cli.NotConfirmed()
			}

			v, err := store.ResetCheckpoints(cmd.Context(), args[0], partition)
			if err != nil {
				return err
			}

			return c.Print(v, func(w io.Writer) {
				fmt.Fprintln(w, "reset; earlier positions:")
				rows := lists.Map(v.Checkpoints, func(r api.Checkpoint) []string { return []string{r.Partition, r.Leg, r.Position, r.Series} })
				cli.WriteTable(w, "PARTITION LEG POSITION SERIES", rows)
			})
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask for confirmation")
	cmd.Flags().StringVar(&partition, "partition", "", "only this `partition`")
	cmd.Flags().StringVar(&dir, "data-dir", "", runDirUsage)
	return cmd
}
