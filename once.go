package mqb

import (
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/checkpoint/once"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// Once runs an effect at most once for a key, such as "charge/" and the id of an order. Call it with
// the context of a [Handler].
//
// It stores "started" in the cluster, runs the effect, and stores the result. A repeat gets that
// result, on any node. The effect gets the key, for services that take an idempotency key.
//
// If the effect fails, mark its error with [Retry], [BadRecord] or [Stop] only if you know that it
// didn't happen. Any other error, such as a timeout, leaves the effect in doubt. So does a crash between
// the two writes. The partition then stops at that record and names the key, until someone runs
// mqbctl once resolve. [Ask], [Repeat] or [Skip] decide without a person.
//
// A key has at most 256 bytes, and a result 1,024. A route remembers a key until its record is
// committed, and then while it is among its latest 100,000. Resetting or deleting the route forgets nothing.
func Once(ctx context.Context, key string, effect func(ctx context.Context, key string) ([]byte, error), inDoubt ...OnceOption) ([]byte, error) {
	worker, ok := ctx.Value(workerKey{}).(*handlerWorker)
	switch {
	case !ok || worker.claim.Effects == nil:
		return nil, Stop(errors.New("mqb.Once needs the context of a handler that runs in a node"))
	case len(inDoubt) > 1:
		return nil, Stop(errors.New("mqb.Once takes only one of Ask, Repeat and Skip"))
	case key == "" || len(key) > once.MaxKeyBytes:
		return nil, BadRecord(fmt.Errorf("the key of Once has %d bytes, but needs 1 to %d", len(key), once.MaxKeyBytes))
	}

	call := once.Call{Key: key, Position: worker.view.batch.PositionAfter(worker.view.index).Sort}
	call.Effect = func(ctx context.Context) ([]byte, error) {
		result, err := effect(ctx, key)
		if err = worker.site.MaskError(err); isMarked(err) {
			// A record that was set aside must not have its effect after a crash.
			return nil, &once.Failure{Err: err, IsFinal: isBadRecord(err) && worker.site.OnError != route.OnErrorStop}
		}

		return result, err
	}

	if len(inDoubt) > 0 && inDoubt[0].resolve != nil {
		call.Resolve = func(ctx context.Context) (once.State, []byte, error) { return inDoubt[0].resolve(ctx, key) }
	}

	result, err := worker.claim.Effects.Do(ctx, call)
	if err != nil {
		return nil, worker.explainOnce(fmt.Errorf("once %q: %w", key, err), call.Resolve != nil)
	}

	return result, nil
}

// explainOnce says what an error of Once means for the route.
func (w *handlerWorker) explainOnce(err error, canResolve bool) error {
	_, isDoubt := errors.AsType[*once.DoubtError](err)
	switch {
	case errors.Is(err, once.ErrRefused):
		return BadRecord(err)
	case isDoubt && canResolve:
		return connectors.Connection(err)
	case !isDoubt && !errors.Is(err, once.ErrNoResult):
		return err
	}

	// One caller must not stop the listener for all others.
	class := connectors.ClassPermanent
	if w.site.HasCallers() {
		class = connectors.ClassData
	}

	return &connectors.Error{Class: class, Err: err, Hint: "look it up in the other system, then run mqbctl once resolve ROUTE KEY --as done, repeat or skip"}
}

// OnceOption tells [Once] what to do about an effect in doubt. Each decision is logged with its key.
type OnceOption struct {
	resolve func(ctx context.Context, key string) (once.State, []byte, error)
}

// Ask asks the other system whether the effect happened. If it did, result is stored. Otherwise the
// effect runs again.
//
// Answer false only if the effect can't happen later. A frozen node may wake up and send its request,
// so cancel the key at the service first, or pass it as an idempotency key.
func Ask(lookUp func(ctx context.Context, key string) (result []byte, happened bool, err error)) OnceOption {
	return OnceOption{func(ctx context.Context, key string) (once.State, []byte, error) {
		result, happened, err := lookUp(ctx, key)
		if err != nil || !happened {
			return once.Started, nil, err
		}

		return once.Done, result, nil
	}}
}

// Repeat runs the effect again. It happens twice, unless the service recognizes the key.
func Repeat() OnceOption { return decided(once.Started) }

// Skip never runs the effect again, so it may not have happened at all. [Once] returns [ErrSkipped].
func Skip() OnceOption { return decided(once.Skipped) }

func decided(state once.State) OnceOption {
	return OnceOption{func(context.Context, string) (once.State, []byte, error) { return state, nil, nil }}
}

// ErrSkipped matches the error of [Once] for a key that was skipped. If the handler returns it, the
// record goes to the dlq. A route without one drops it.
var ErrSkipped = once.ErrSkipped
