package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// A request that takes longer than probeInterval makes the node read from the coordinator. If that takes
// probeTimeout, the request fails. Their sum is longer than an election, and under five seconds.
const (
	probeInterval = 250 * time.Millisecond
	probeTimeout  = 3 * time.Second
)

const outageAdvice = "start etcd or a majority of the voters, or check the network to them; routes then continue by themselves"

const outageHint = outageAdvice + " (mqbctl leases shows what the nodes themselves know)"

// outageError means that the coordinator has not answered a read.
type outageError struct{ err error }

func (e *outageError) Error() string {
	return fmt.Sprintf("the coordinator does not answer: %v", e.err)
}

// probeCoordinator reads one key. It returns an *outageError if the coordinator doesn't answer in time.
func probeCoordinator(ctx context.Context, c lease.Coordinator, keys lease.Keys, timeout time.Duration) error {
	reading, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	_, _, err := c.Get(reading, keys.ClusterUID())
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}

	return &outageError{err}
}

// callWatched calls a handler, and cancels it if the coordinator stops answering. Its calls to the coordinator
// would otherwise wait for as long as the slowest request may take.
func (s *Server) callWatched(r *http.Request, handle func(*http.Request) (any, error)) (_ any, err error) {
	defer s.catchPanic(&err)

	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)

	go func() {
		for s.cfg.Coordinator != nil && wait.Sleep(ctx, probeInterval) == nil {
			began := time.Now()
			err := probeCoordinator(ctx, s.cfg.Coordinator, s.cfg.Keys, probeTimeout)
			if err != nil && time.Since(began) >= probeTimeout { // the handler sees a quick error itself
				cancel(err)
			}
		}
	}()

	answer, err := handle(r.WithContext(ctx))
	outage, ok := errors.AsType[*outageError](context.Cause(ctx))
	if !ok {
		return answer, err
	}

	failure := &Error{Message: outage.Error(), Code: CodeUnreachable, Hint: outageHint}
	if r.Method != http.MethodGet {
		failure.Details = []string{"the change may or may not have been made"}
	}

	if err != nil {
		return nil, failure
	}

	// An apply succeeds for some routes, and has an error for each of the others.
	if result, ok := answer.(ApplyResult); ok {
		for i, applied := range result.Routes {
			if applied.Error != nil && applied.Error.Code == CodeUnreachable {
				result.Routes[i].Error = failure
			}
		}
	}

	return answer, nil
}
