package actors

import (
	"context"
	"time"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/resume/staleread"
	"github.com/mqbridge/mqb/lease"
)

// retryState is what a failed attempt leaves to the next one. Its zero value is a first try.
type retryState struct {
	isRetry bool
	// probes means that the last attempt did not get as far as a claim.
	probes bool
	// held is the last run, if this node may still have its owner key.
	held *lease.Owned
}

// nextRetry returns the state for the attempt after this one.
func (a *attempt) nextRetry(out outcome) retryState {
	if !out.isFailure() {
		return retryState{}
	}

	retry := retryState{isRetry: true, probes: !a.hasClaimed && (a.owned != nil || !a.acquireSent)}
	if out.keyKept {
		retry.held = a.owned
	}

	return retry
}

// probeTimeout limits the wait for a record, which a frozen owner may have locked.
const probeTimeout = 2 * time.Second

// probe connects to the systems of the route without acquiring the partition. So retries write nothing
// to the coordinator while a system is away, and can be frequent.
func (a *attempt) probe(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-a.drain.Done():
			cancel()
		case <-ctx.Done():
		}
	}()

	c := &claimedRun{}
	defer c.close()
	err := a.connect(ctx, c, a.route.Generation, a.route.Spec)
	if err == nil {
		err = a.probeStore(ctx, c.rt)
	}

	if ctx.Err() != nil {
		return ctx.Err()
	}

	return err
}

// probeStore only reports a store that is unreachable. A claim can deal with other problems.
func (a *attempt) probeStore(ctx context.Context, rt *assembly.Runtime) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	_, err := rt.Store.Load(staleread.Allow(ctx), a.recordKey(connectors.LegOut))
	if ctx.Err() != nil || connectors.Classify(err) != connectors.ClassConnection {
		return nil
	}

	return cause.At(rt.StoreSide(), err)
}
