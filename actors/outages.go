package actors

import (
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/flow/outage"
	"github.com/mqbridge/mqb/internal/resume/staleread"
)

// fenceReader is a connectors.DirectWriter, which keeps its fence outside the checkpoint record.
type fenceReader interface {
	CheckFence(ctx context.Context) error
}

// watchPermit cancels the run, whatever it is doing, when it has waited too long for its lease, or has a successor.
func (a *attempt) watchPermit(cancel context.CancelCauseFunc) {
	defer panics.Recover(cancel)

	if err := a.permit.Watch(func(ctx context.Context) error { return a.checkFence(ctx) }); err != nil {
		cancel(err)
	}
}

// admitToOutages gives an open run its mode, and its pipeline the gate of that mode. The connectors keep Permit.Gate.
func (a *attempt) admitToOutages(rt *assembly.Runtime, run *pipeline.Config) {
	mode, _ := outage.ModeOf(rt.Spec, a.node.cfg.Registry)
	run.InputGate = a.permit.RunGate
	if direct, ok := run.Writer.(fenceReader); ok {
		// Its pipeline only copies the position to the coordinator.
		a.checkFence = direct.CheckFence
	} else {
		a.checkFence, run.Claim.Gate = a.newFenceCheck(rt.Store, run.Claim), a.permit.RunGate
	}

	a.permit.SetMode(mode)
}

// newFenceCheck returns a check that fails unless the record still names the run. A commit since the last check
// proves as much.
func (a *attempt) newFenceCheck(store checkpoint.Store, claim connectors.Claim) func(context.Context) error {
	key, epoch, run, commits := claim.Key, claim.Epoch, claim.Run, int64(-1)
	return func(ctx context.Context) error {
		before := commits
		if commits = a.view.stats.Commits.Load(); before >= 0 && commits > before {
			return nil
		}

		// An old record only delays the end of a run that can't commit anyway. But one from before the claim proves nothing.
		record, err := loadCommitted(staleread.Allow(ctx), store, key)
		if errors.Is(err, checkpoint.ErrNotFound) || err == nil && record.Epoch < epoch {
			record, err = loadCommitted(ctx, store, key)
		}

		switch {
		case err != nil:
			return fmt.Errorf("read the fence, since the coordinator is away: %w", err)
		case record.Epoch != epoch || record.Run != run:
			return &checkpoint.FencedError{Key: key, Epoch: epoch, Stored: record.Epoch}
		}

		return nil
	}
}

// These are the public names of the types of Config.Outages and connectors.Claim.Unfenced.
type (
	OutageMonitor = outage.Monitor
	OutagePermit  = outage.Permit
	OutageMode    = outage.Mode
	OutageState   = outage.State
	UnfencedCalls = outage.Calls
)
