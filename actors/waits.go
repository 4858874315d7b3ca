package actors

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mqbridge/mqb/actors/internal/assembly"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/lease"
)

// The server is asked at lockInterval. The question may have to wait for a connection that a locked call holds.
const lockInterval, lockTimeout = 5 * time.Second, 15 * time.Second

// routePart is the input or an output.
type routePart struct {
	side cause.Side
	leg  string
}

// waitState is what a partitionView knows about calls without an answer.
type waitState struct {
	finders   map[routePart]connectors.LockFinder // nil between attempts
	throttled []throttledPart                     // nil between attempts
	// seen is the start of the call that was late at the last look, or zero.
	seen time.Time
	// lock is the last answer of a finder, to a question that was asked at askedAt.
	lock    cause.Cause
	askedAt time.Time
	nextAsk time.Time
}

// throttledPart is a part that a quota may slow down.
type throttledPart struct {
	routePart
	connectors.ThrottleReporter
}

// setWhomToAsk notes the parts that know about locks and quotas. rt is nil when the attempt has ended.
func (v *partitionView) setWhomToAsk(rt *assembly.Runtime) {
	var finders map[routePart]connectors.LockFinder
	var throttled []throttledPart
	add := func(part routePart, component any) {
		if reporter, ok := connectors.As[connectors.ThrottleReporter](component); ok {
			throttled = append(throttled, throttledPart{part, reporter})
		}

		if finder, ok := connectors.As[connectors.LockFinder](component); ok {
			if finders == nil {
				finders = map[routePart]connectors.LockFinder{}
			}

			finders[part] = finder
		}
	}

	if rt != nil {
		add(routePart{side: cause.Input}, rt.Source)
		for _, leg := range rt.Legs {
			add(routePart{cause.Output, leg.ShownName()}, leg.Sink)
		}
	}

	v.mu.Lock()
	defer v.mu.Unlock()
	v.waits.finders, v.waits.throttled = finders, throttled
}

// explainByQuota returns a cause of the kind Throttled if that explains a late call, or if there is no other
// cause. Otherwise it returns known. It needs v.mu.
func (v *partitionView) explainByQuota(known cause.Cause) cause.Cause {
	for _, part := range v.waits.throttled {
		isLate := known.Kind == cause.Waiting && part.routePart == routePart{known.Side, known.Leg}
		if (isLate || known.Kind == "") && part.IsThrottled() {
			return cause.Cause{Kind: cause.Throttled, Side: part.side, Leg: part.leg}
		}
	}

	if known.Kind == "" {
		return v.stats.HeldBackBy().Or(known)
	}

	return known
}

// explainByShortage shows a long wait for memory or a connection, unless there is another cause. But a call that is
// late because another route has the connections is not the fault of the server.
func (v *partitionView) explainByShortage(status *lease.PartitionStatus) {
	why, since := v.stats.Shortage()
	isUnexplained := status.Cause.Kind == "" || status.Cause.Kind == cause.Waiting && why.Kind == cause.NoConnection && !why.IsOwnShortage(v.key.route)
	if why.Kind != "" && isUnexplained {
		status.Cause, status.WaitingSince = why, since
	}
}

// lateCall describes the call that has been without an answer since a time, which is zero if there is none.
// It needs v.mu.
func (v *partitionView) lateCall() (late cause.Cause, since time.Time) {
	late.Side, since = v.stats.LateCall()
	for _, leg := range v.legs {
		if side, began := leg.stats.LateCall(); !began.IsZero() {
			late.Side, late.Leg, since = side, leg.name, began
			break
		}
	}

	if since.IsZero() {
		return cause.Cause{}, since
	}

	if lock := v.waits.lock; lock.Side == late.Side && lock.Leg == late.Leg && v.waits.askedAt.After(since) {
		return lock, since
	}

	late.Kind = cause.Waiting
	return late, since
}

// checkWaits asks the server for the lock if a call is late, or if retries keep meeting a lock. It needs v.mu.
func (v *partitionView) checkWaits() {
	var late cause.Cause
	if late, v.waits.seen = v.lateCall(); v.waits.seen.IsZero() {
		if late = v.failure.cause; late.Kind != cause.Locked || v.failingSince().IsZero() {
			return
		}
	}

	part := routePart{late.Side, late.Leg}
	if finder, now := v.waits.finders[part], time.Now(); finder != nil && now.After(v.waits.nextAsk) {
		v.waits.nextAsk = now.Add(lockTimeout)
		go v.askForLock(finder, part)
	}
}

func (v *partitionView) askForLock(finder connectors.LockFinder, part routePart) {
	defer panics.Recover(v.node.engine.panics.reportBackground)

	ctx, cancel := context.WithTimeout(v.node.ctx, lockTimeout)
	defer cancel()

	asked := time.Now()
	lock, err := finder.FindLock(ctx)
	if err != nil {
		v.node.cfg.Log.Debug("cannot look for locks", "route", v.key.route, "error", err)
	}

	v.mu.Lock()
	defer v.node.changed.Notify()
	defer v.mu.Unlock()

	v.waits.nextAsk = time.Now().Add(lockInterval)
	if lock.Kind == "" {
		if err == nil {
			v.waits.lock = cause.Cause{}
		}

		return
	}

	lock.Side, lock.Leg = part.side, part.leg
	v.waits.lock, v.waits.askedAt = lock, asked
	if v.failure.cause.Kind == cause.Locked {
		v.failure.cause = lock
	}
}

// lockError returns an error if a call waits for a lock. It needs v.mu.
func (v *partitionView) lockError() error {
	lock, _ := v.lateCall()
	if lock.Kind != cause.Locked {
		return nil
	}

	err := errors.New("waiting for a lock")
	if lock.Object != "" {
		err = fmt.Errorf("%w on %s", err, lock.Object)
	}

	if lock.Holder != "" {
		err = fmt.Errorf("%w, which %s holds", err, lock.Holder)
	}

	return cause.Mark(fmt.Errorf("%s: %w", lock.Side, err), lock)
}
