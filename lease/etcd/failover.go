package etcd

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// No call waits for one member while another one answers. Members are compared with each other, so a
// cluster that is slow as a whole loses no call.
//
//   - Calls go to the preferred member.
//   - A call that is cheap and safe to repeat goes to all others too, after headStart. The member that
//     answers first becomes the preferred one.
//   - Any other call, and a watch, stays at its member. Probes race on its behalf, and end it if the
//     member is still silent after gracePeriod. See monitor.
const (
	// headStart leaves most of the time of one keepalive, even with the shortest TTL.
	headStart = 100 * time.Millisecond
	// gracePeriod is longer, because ending a transaction leaves its outcome unknown, and ending a watch
	// causes a list.
	gracePeriod = 700 * time.Millisecond
	// A member without a recent read is probed after probeInterval while something waits for it, and
	// otherwise after standbyInterval.
	probeInterval   = 400 * time.Millisecond
	standbyInterval = 10 * time.Second
)

// isAnswer reports whether err is a result that any member would give.
func isAnswer(err error) bool {
	return err == nil || !errors.Is(classifyError("", err), lease.ErrUnavailable)
}

// race returns the first answer of any member. It retries until ctx ends.
func race[T any](ctx context.Context, c *Coordinator, request call[T]) (T, error) {
	result, _, err := raceFrom(ctx, c, c.preferred.Load(), request)
	return result, err
}

// raceFrom gives first the head start. It also returns the member that has answered, or nil.
func raceFrom[T any](ctx context.Context, c *Coordinator, first *member, request call[T]) (T, *member, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()

	type outcome struct {
		member *member
		result T
		err    error
	}
	outcomes := make(chan outcome, len(c.members))
	for _, m := range c.members {
		go func() {
			last := outcome{member: m}
			if m != first {
				last.err = wait.Sleep(ctx, headStart)
			}

			for isDue := last.err == nil; isDue; isDue = !isAnswer(last.err) && wait.Sleep(ctx, headStart) == nil {
				last.result, last.err = callMember(ctx, m, request)
			}

			outcomes <- last
		}()
	}

	var failure outcome
	for range c.members {
		last := <-outcomes
		if isAnswer(last.err) {
			c.preferred.CompareAndSwap(first, last.member)
			return last.result, last.member, last.err
		}

		// A server's error says more than the end of ctx.
		if failure.err == nil || !errors.Is(last.err, ctx.Err()) {
			failure = last
		}
	}

	return failure.result, nil, failure.err
}

// chooseMember returns a member that has just answered, for a request that can't be raced.
func (c *Coordinator) chooseMember(ctx context.Context) (*member, error) {
	m := c.preferred.Load()
	if len(c.members) == 1 ||
		m.health.isProvenWithin(2*probeInterval) && m.client.ActiveConnection().GetState() == connectivity.Ready {
		return m, nil
	}

	_, m, err := raceFrom(ctx, c, m, probe)
	if m == nil {
		return nil, err
	}

	return m, nil
}

// sendOnce sends a request to one member. After an error that is no answer, its outcome is unknown.
func sendOnce[T any](ctx context.Context, c *Coordinator, request call[T]) (result T, err error) {
	m, err := c.chooseMember(ctx)
	if err != nil {
		return result, err
	}

	bound, release := m.health.bindCall(ctx)
	defer release()

	result, err = callMember(bound, m, request)
	if !isAnswer(err) && bound.Err() != nil && ctx.Err() == nil {
		err = context.Cause(bound)
	}

	return result, err
}

// sendInTurn sends a request to one member at a time, until one answers or ctx ends. It is for requests
// that are safe to repeat, but too expensive to race.
func sendInTurn[T any](ctx context.Context, c *Coordinator, request call[T]) (T, error) {
	for {
		result, err := sendOnce(ctx, c, request)
		isLost := errors.Is(err, errSilent) || errors.Is(err, errNewLeader) || errorCode(err) == codes.Unavailable
		if !isLost || wait.Sleep(ctx, headStart) != nil || c.ctx.Err() != nil {
			return result, err
		}
	}
}
