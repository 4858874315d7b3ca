package actors

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/flow/idle"
	"github.com/mqbridge/mqb/message"
)

// unknownStamp equals no stamp of a source.
const unknownStamp = "?"

// idleReader watches the reader of a partition that may sleep.
type idleReader struct {
	connectors.Reader
	inner     idle.Reader
	source    idle.Source[connectors.Partition]
	partition connectors.Partition
	// stamp is from before the current Read. Batches that follow each other keep the first one, which is
	// safe: if it is outdated, the partition only wakes in vain.
	stamp    string
	hasEnded bool // a Read has reached the end, in this run or an earlier one

	mu           sync.Mutex
	state        idleState
	end, settled message.Position
}

// idleState is what an idleReader has seen.
type idleState struct {
	idle.State
	// stamp is "" unless the last Read has reached the end.
	stamp string
	// isSettled means that the outputs and the middlewares have committed all that was read.
	isSettled bool
	// readAt is the time of the last record of this run, or zero. grewAt is the same for an input that had ended before.
	readAt, grewAt time.Time
	endedAt        time.Time
}

// openReader opens the input. It watches the reader if the partition may sleep.
func (a *attempt) openReader(ctx context.Context, rt *assembly.Runtime, claim connectors.Claim) (connectors.Reader, error) {
	watch := &idleReader{partition: claim.Partition, hasEnded: claim.Resumed, end: claim.Record.Position}
	if source, ok := connectors.As[idle.Source[connectors.Partition]](rt.Source); ok {
		watch.source = source
		watch.stamp = watch.takeStamp() // the reader may look at the input when it is opened
	}

	reader, err := a.node.cfg.Registry.OpenReader(ctx, rt.Spec, rt.Source, claim)
	if err != nil || watch.source == nil {
		return reader, err
	}

	inner, ok := connectors.As[idle.Reader](reader)
	if !ok {
		return reader, nil
	}

	watch.Reader, watch.inner = reader, inner
	a.view.input.Store(watch)
	a.node.startSleeping()

	return watch, nil
}

func (r *idleReader) takeStamp() string {
	stamp, err := r.source.Stamp(r.partition)
	if err != nil {
		return unknownStamp
	}

	return stamp
}

// Unwrap is for connectors.As.
func (r *idleReader) Unwrap() connectors.Reader { return r.Reader }

// Read implements connectors.Reader.
func (r *idleReader) Read(ctx context.Context) (*message.Batch, error) {
	if ended := r.state; ended.stamp != "" { // only Read changes it
		// As for a sleeper, the same stamp means that there is nothing to do. An open file may outlive its name.
		if r.stamp = r.takeStamp(); r.stamp == ended.stamp && !ended.IsBusy && r.stamp != idle.Gone && r.stamp != unknownStamp {
			return nil, connectors.ErrEndOfInput
		}
	}

	batch, err := r.Reader.Read(ctx)
	if errors.Is(err, connectors.ErrEndOfInput) {
		// A partition that may not sleep can still retire.
		if r.stamp == "" && r.takeStamp() == idle.Gone {
			r.stamp = idle.Gone
		}

		r.noteEnd(r.inner.IdleState())
	} else if err == nil {
		r.noteBatch(batch)
	}

	return batch, err
}

func (r *idleReader) noteEnd(state idle.State) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.state.stamp != r.stamp {
		r.state.endedAt = time.Now()
	}

	r.state.State, r.state.stamp, r.hasEnded = state, r.stamp, true
}

func (r *idleReader) noteBatch(batch *message.Batch) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.end, r.state.State, r.state.stamp = batch.End, idle.State{}, ""
	if batch.Read == 0 {
		return
	}

	if r.state.readAt = time.Now(); r.hasEnded {
		r.state.grewAt = r.state.readAt
	}
}

// Settle implements connectors.Reader. The pipeline calls it after the middlewares have settled.
func (r *idleReader) Settle(ctx context.Context, position message.Position) error {
	err := r.Reader.Settle(ctx, position)
	if err == nil {
		r.mu.Lock()
		r.settled = position
		r.mu.Unlock()
	}

	return err
}

// current returns the zero state for a nil reader.
func (r *idleReader) current() idleState {
	if r == nil {
		return idleState{}
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	state := r.state
	state.isSettled = r.settled.Compare(r.end) >= 0
	return state
}
