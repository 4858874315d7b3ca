package positions

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/datadir"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// runDirUsage describes the flag --data-dir of the commands that move positions.
const runDirUsage = "`directory` of an mqbctl run that has ended, instead of a cluster"

// positionStore has the positions of routes. It is a cluster, or the directory of run or copy.
type positionStore interface {
	Checkpoints(ctx context.Context, route string) (api.Checkpoints, error)
	ResetCheckpoints(ctx context.Context, route, partition string) (api.Checkpoints, error)
	SetCheckpoint(ctx context.Context, route string, req api.SetRequest) (api.SetResult, error)
	AdoptCheckpoints(ctx context.Context, route string, req api.AdoptRequest) (api.AdoptResult, error)
	MoveCost(ctx context.Context, route string, req api.CostRequest) (api.CostResult, error)
}

// withPositions is like withClient, but uses the directory of a flag if that is set.
func withPositions(c *cli.App, dir *string, run func(*cobra.Command, []string, positionStore) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if *dir != "" {
			return withLocalPositions(*dir, func(store positionStore) error { return run(cmd, args, store) })
		}

		cl, err := c.Connect()
		if err != nil {
			return err
		}
		defer cl.Close()

		err = run(cmd, args, cl)
		if e := api.AsError(err); err != nil && e.Code == api.CodeUnreachable && datadir.HasState(datadir.Default) {
			e.Hint = strings.TrimPrefix(fmt.Sprintf("%s; for a route of mqbctl run, use mqbctl checkpoint %s %s --data-dir %s",
				e.Hint, cmd.Name(), strings.Join(args, " "), datadir.Default), "; ")
			return e
		}

		return err
	}
}

// withLocalPositions opens the positions that run or copy left in dir. It fails while a run uses dir.
func withLocalPositions(dir string, use func(positionStore) error) error {
	if err := datadir.CheckState(dir); err != nil {
		return err
	}

	cat, closeState, err := datadir.Open(dir)
	if err != nil {
		return err
	}
	defer closeState()

	return datadir.RewriteAdvice(use(api.Positions{Catalog: cat}), remedy.LocalRun{DataDir: dir, File: "FILE"})
}

// describeCost returns a sentence on what a move costs. Older nodes can't tell, and the move may work although its input is down.
func describeCost(ctx context.Context, store positionStore, route string, req api.CostRequest) string {
	result, err := store.MoveCost(ctx, route, req)
	if err != nil {
		return "mqb can't tell which records this skips or repeats."
	}

	return result.Cost
}

// warnBeforeReset warns if a route would stop after all its partitions have moved. Errors are left to the move,
// which may work although the old positions can't be read.
func warnBeforeReset(ctx context.Context, c *cli.App, store positionStore, route string) {
	if positions, _ := store.Checkpoints(ctx, route); positions.ResetWarning != "" {
		c.Warn([]string{cli.SafeText(positions.ResetWarning)})
	}
}
