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
